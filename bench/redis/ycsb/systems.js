/**
 * The systems that YCSB runs against, three processes each. `start` has them serve the data in its
 * directory, and loads that first if `records` is given. It returns `{ version, port, pids, stop }`,
 * and for our nodes also their `addresses`.
 */
const { mkdirSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { NodeProcess } = require('../../common/node-process')
const { stop } = require('../../common/processes')
const { until } = require('../../cluster/members/cluster')
const { launch, outputOf, respRequest } = require('../../peers/launch')
const { loadByRedis, loadBySdk } = require('./records')

/** The nodes find their limit by themselves. They sync once a second, which is more than Kvrocks. */
async function startCassio({ directory, ports, limits, records }) {
  const nodes = await NodeProcess.plan(3, directory, { ports, flags: ['--sync', 'periodic'] })
  const stopAll = () => Promise.all(nodes.map((node) => node.stop()))
  const addresses = nodes.map(({ address }) => address)
  try {
    await Promise.all(nodes.map((node) => node.start({ through: limits.add() })))
    await until('the nodes see each other', () => respRequest(ports[0], 'GET', 'first'))
    if (records !== undefined) await loadBySdk(addresses, records)
  } catch (error) {
    await stopAll()
    throw error
  }
  const { version } = require('../../../packages/cli/package.json')
  const pids = nodes.map(({ child }) => child.pid)
  return { version, port: ports[0], pids, addresses, stop: stopAll }
}

/** A primary with two replicas. Its caches and buffers are sized to fit the limit. */
async function startKvrocks({ directory, ports, limits, records }) {
  const version = /version (\S+)/.exec((await outputOf('kvrocks', ['--version'])) ?? '')?.[1]
  if (version === undefined) return undefined
  const mib = limits.bytes / 2 ** 20
  const children = []
  const startOne = async (at) => {
    const dir = join(directory, String(at))
    mkdirSync(dir, { recursive: true })
    const settings = {
      ...{ bind: '127.0.0.1', port: ports[at], dir, workers: 2 },
      'rocksdb.block_cache_size': Math.floor(mib / 4),
      'rocksdb.write_buffer_size': Math.floor(mib / 32),
      'rocksdb.max_write_buffer_number': 2,
      'rocksdb.wal_size_limit_mb': 256,
      ...(at > 0 && { slaveof: `127.0.0.1 ${ports[0]}` }),
    }
    const path = join(dir, 'kvrocks.conf')
    const lines = Object.entries(settings).map((each) => `${each.join(' ')}\n`)
    writeFileSync(path, lines.join(''))
    const [command, ...args] = [...limits.add(), 'kvrocks', '-c', path]
    children.push(launch(`kvrocks-${at}`, command, args, { directory }))
    await until('Kvrocks answers', () => respRequest(ports[at], 'PING'), { withinMs: 60_000 })
  }
  const stopAll = () => Promise.all(children.map((child) => stop(child)))
  try {
    await startOne(0)
    if (records !== undefined) await loadByRedis(ports[0], records)
    for (const at of [1, 2]) await startOne(at)
    await until('the replicas have all data', () => areInStep(ports))
  } catch (error) {
    await stopAll()
    throw error
  }
  return { version, port: ports[0], pids: children.map(({ pid }) => pid), stop: stopAll }
}

async function areInStep(ports) {
  const infos = await Promise.all(ports.map((port) => respRequest(port, 'INFO', 'replication')))
  const offsets = infos.map((info) => /(?:slave|master)_repl_offset:(\d+)/.exec(info)[1])
  return new Set(offsets).size === 1
}

module.exports = { SYSTEMS: { cassio: startCassio, kvrocks: startKvrocks } }
