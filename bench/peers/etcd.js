const { join } = require('node:path')
const { freePorts } = require('../common/processes')
const { launch, outputOf, running } = require('./launch')

/** etcd with default settings, each write synced by a majority before it is acknowledged. */
module.exports = {
  name: 'etcd',

  async unavailable() {
    const version = await outputOf('etcd', ['--version'])
    return version === undefined ? 'apt-get install etcd-server' : undefined
  },

  /** `publicPort` resolves with the port at which others reach a port, as through a proxy. */
  async start({ nodes, directory, cpus, publicPort = async (port) => port }) {
    const version = /Version: (\S+)/.exec(await outputOf('etcd', ['--version']))[1]
    const ports = await freePorts(2 * nodes)
    const urlOf = (port) => `http://127.0.0.1:${port}`
    const urls = []
    for (const port of ports) urls.push(urlOf(await publicPort(port)))
    const [clientUrls, peerUrls] = [urls.slice(0, nodes), urls.slice(nodes)]
    const children = clientUrls.map((clientUrl, i) => {
      const options = {
        ...{ name: `node${i}`, 'data-dir': join(directory, String(i)) },
        ...{ 'listen-client-urls': urlOf(ports[i]), 'advertise-client-urls': clientUrl },
        'listen-peer-urls': urlOf(ports[nodes + i]),
        'initial-advertise-peer-urls': peerUrls[i],
        'initial-cluster': peerUrls.map((url, j) => `node${j}=${url}`).join(','),
        'log-level': 'error',
      }
      const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`)
      return launch(`etcd-${i}`, 'etcd', flags, { cpus, directory })
    })
    // Healthy: it has answered a linearizable read of its own.
    const healthy = async () => {
      const health = await (await fetch(`${clientUrls[0]}/health`)).json()
      if (health.health !== 'true') throw new Error('not healthy')
    }
    return running(children, healthy, {
      version,
      settings: 'defaults: each write is synced by a majority',
      addresses: clientUrls.map((url) => url.slice('http://'.length)),
    })
  },

  /** @returns the index of the leader among the addresses that `start` has returned. */
  async leaderOf(addresses) {
    for (const [i, address] of addresses.entries()) {
      const request = { method: 'POST', body: '{}' }
      const answer = await fetch(`http://${address}/v3/maintenance/status`, request)
      const { header, leader } = await answer.json()
      if (header.member_id === leader) return i
    }
    throw new Error('etcd has no leader')
  },
}
