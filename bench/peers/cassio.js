const { existsSync } = require('node:fs')
const { join, resolve } = require('node:path')
const { freePorts } = require('../common/processes')
const { launch, respRequestTo, running } = require('./launch')

const ROOT = resolve(__dirname, '../..')
const LAUNCHER = 'packages/cli/bin/cassio.js'
const SYNC = { group: 'sync group', periodic: 'sync periodic, each 1,000 ms' }

/** Our own nodes, `cassio node`, with default settings but for `sync` and the largest value. */
module.exports = {
  name: 'cassio',

  async unavailable() {
    return existsSync(join(ROOT, 'packages/cli/dist')) ? undefined : 'npm run build'
  },

  /**
   * `checkout` is the folder of another version that was built, to compare with. Callers may give
   * `hosts` with a common `port`, further flags as `settings`, and `nodeFlags` for Node itself.
   * `publicPort` resolves with the port at which others reach a node's port, as through a proxy.
   */
  async start({ nodes, directory, cpus, sync = 'group', maxValue, checkout = ROOT, ...given }) {
    const { hosts = Array(nodes).fill('127.0.0.1'), port, settings, nodeFlags = [] } = given
    const ports = port === undefined ? await freePorts(nodes) : hosts.map(() => port)
    const members = []
    for (const [i, each] of ports.entries()) {
      members.push(`${hosts[i]}:${(await given.publicPort?.(each)) ?? each}`)
    }
    const launcher = join(checkout, LAUNCHER)
    const children = members.map((advertise, i) => {
      const listen = `${hosts[i]}:${ports[i]}`
      const options = {
        ...{ listen, members: members.join(','), data: join(directory, String(i)) },
        ...(advertise !== listen && { advertise }),
        ...{ sync, 'sync-interval-ms': '1000', 'log-level': 'error' },
        ...(maxValue !== undefined && { 'value-bytes-max': maxValue }),
        ...settings,
      }
      const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, value])
      return launch(`cassio-${i}`, process.execPath, [...nodeFlags, launcher, 'node', ...flags], {
        cpus,
        directory,
      })
    })
    const firstGet = (each, i) => respRequestTo(hosts[i], each, 'GET', 'first')
    const firstGets = () => Promise.all(ports.map(firstGet))
    const largest = maxValue === undefined ? '' : `, values up to ${maxValue}`
    const memory = settings?.['memory-bytes-max']
    const store = memory === undefined ? '' : `, ${memory} for the store`
    return running(children, firstGets, {
      version: require(join(checkout, 'packages/cli/package.json')).version,
      settings: `${SYNC[sync]}, RF ${Math.min(nodes, 3)}${largest}${store}, otherwise defaults`,
      addresses: members,
    })
  },
}
