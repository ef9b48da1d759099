const { encodeClusterMap, FEATURE_LEVEL_MAX, pack } = require('../../../packages/protocol/dist')
const { partnersOf } = require('../../../packages/kv/dist/cluster/gossip/partners')
const { ClusterView } = require('../../../packages/kv/dist/cluster/topology/cluster-view')
const { found } = require('./cluster')

/** The defaults of a node: five heartbeats a second to three peers, one of them with its state. */
const FANOUT = 3
const BEATS = 5
const PING_SECONDS = 5
/** The headers of a frame and of the message in it. */
const HEADER_BYTES = 12 + 5
const PING_AND_PONG_BYTES = 8 + 24 + 2 * HEADER_BYTES
/** The partners of this many nodes are counted. */
const SAMPLE = 20

/** Numbers as long as those of a node that is in use. */
const LOAD = {
  keys: 10_000_000,
  cellBytes: 12_000_000_000,
  memoryBytes: 200_000_000,
  logBytes: 100_000_000,
  requests: 1_000_000_000,
  hintBytes: 0,
  unverifiedMs: 600_000,
  movedBytes: 12_000_000_000,
  diskMark: 100_000,
  freeBytes: 500_000_000_000,
}

/** Calculates the connections and the traffic of an idle node, from a real map of this size. */
function idleCosts(nodes, partitionBits) {
  const map = { ...found(nodes, partitionBits), featureLevel: FEATURE_LEVEL_MAX }
  const counts = map.seats
    .slice(0, SAMPLE)
    .map((id) => partnersOf(new ClusterView(map, id, new Map())).size)
  const partners = counts.reduce((sum, count) => sum + count, 0) / counts.length
  const clocks = { wallMs: 1_800_000_000_000, monotonicMs: 0.5 }
  const heartbeat = { counters: Buffer.alloc(2 * nodes), ...clocks, epoch: 70_000 }
  const states = [{ id: map.seats[0], generation: 3, version: 1_000_000, load: LOAD }]
  const sizeOf = (message) => HEADER_BYTES + pack(message).length
  const gossipBytes = FANOUT * ((BEATS - 1) * sizeOf(heartbeat) + sizeOf({ ...heartbeat, states }))
  const bytesWith = (links) => gossipBytes + (links * PING_AND_PONG_BYTES) / PING_SECONDS
  return {
    nodes,
    mapBytes: encodeClusterMap(map).length,
    connections: 2 * partners,
    bytes: bytesWith(partners),
    allOpenBytes: bytesWith(nodes - 1),
  }
}

module.exports = { idleCosts }
