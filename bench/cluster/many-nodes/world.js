const { existsSync } = require('node:fs')
const { resolve } = require('node:path')

/** A node closes idle links after this time instead of ten minutes, which are slow to simulate. */
const IDLE_MS = 4_000

/** Loads a built repository, and counts what its nodes send to each other. */
function openRepository(repository) {
  const load = (path) => require(resolve(repository, 'packages', path))
  const protocol = load('protocol')
  const { SimulatedCluster } = load('server/dist/testing/simulated-cluster')
  // Earlier releases have no package `kv`.
  const core = existsSync(resolve(repository, 'packages/kv')) ? 'kv' : 'server'
  const { Link } = load(`${core}/dist/base/transport/link`)
  const names = new Map(Object.entries(protocol.MessageType).map(([name, type]) => [type, name]))
  let traffic = newTraffic()

  const { begin } = protocol.FrameWriter.prototype
  protocol.FrameWriter.prototype.begin = function (type, bytes) {
    increase(traffic.messages, names.get(type), 1)
    return begin.call(this, type, bytes)
  }
  const { push } = Link.prototype
  Link.prototype.push = function () {
    // All links of a node share its `time`.
    increase(traffic.bytes, this.time, this.writer.pendingBytes)
    push.call(this)
  }

  return {
    protocol,
    CassioClient: load('client').CassioClient,
    found: (nodes, options, seed = 1) =>
      SimulatedCluster.start(nodes, options, { seed, tuning: { 'links.idle-ms': IDLE_MS } }),
    /** @returns messages by type and bytes by node, frames included, since the last call. */
    takeTraffic() {
      const taken = traffic
      traffic = newTraffic()
      return taken
    },
  }
}

function newTraffic() {
  return { messages: new Map(), bytes: new Map() }
}

function increase(counts, key, amount) {
  counts.set(key, (counts.get(key) ?? 0) + amount)
}

/** Whether one node sends requests to another. */
function sees(cluster, observer, index) {
  return cluster.node(observer).membership.view.isLive(seatOf(cluster, index))
}

function seatOf(cluster, index) {
  return cluster.node(index).membership.view.ownIndex
}

const sum = (numbers) => [...numbers].reduce((total, each) => total + each, 0)

module.exports = { IDLE_MS, openRepository, sees, sum }
