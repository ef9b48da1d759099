const { balance, PlacementTable } = require('../../../packages/placement/dist')
const { encodeClusterMap } = require('../../../packages/protocol/dist')
const { Rebalancer } = require('../../../packages/kv/dist/cluster/members/rebalance/rebalancer')
const { workerOf } = require('../../../packages/kv/dist/cluster/members/rebalance/handover')
const { planChange } = require('../../../packages/kv/dist/cluster/members/plan/plan')
const { foundCluster } = require('../../../packages/kv/dist/cluster/topology/found-cluster')
const { FEATURE_LEVEL_MAX } = require('@cassiopeia/protocol')
const { encodeFounder } = require('../../../packages/kv/dist/cluster/topology/founding-core')
const { applyChange } = require('../../../packages/kv/dist/cluster/topology/map-change')
const {
  MapUpdates,
  decodeMapUpdate,
} = require('../../../packages/kv/dist/cluster/topology/map-updates')
const { nodeId } = require('./node-id')

const EVERYBODY_ANSWERS = { isLive: () => true, silentMs: () => 0 }
const PLAN_FACTS = { ...EVERYBODY_ANSWERS, load: () => undefined, bytesPerSecondMax: 1 }

function found(count, partitionBits) {
  const founders = Array.from({ length: count }, (_, index) => {
    const { address, id, rack, datacenter, weight } = memberOf(index)
    return [
      address,
      encodeFounder({ id, rack, datacenter, weight, featureLevel: FEATURE_LEVEL_MAX }),
    ]
  })
  return foundCluster(Object.fromEntries(founders), { replicationFactor: 3, partitionBits })
}

/** So many nodes join, are added in one change, and get all their data. */
function grow(start, count) {
  const newcomers = Array.from({ length: count }, (_, at) => memberOf(start.seats.length + at))
  const figures = { nodes: start.members.length + count, moved: 0, changeBytes: [], changeMs: [] }
  let map = start
  let mostBytes = 0
  const commit = (change) => {
    map = spread(map, change, figures)
    mostBytes = Math.max(mostBytes, encodeClusterMap(map).length)
  }
  for (const member of newcomers) {
    commit({ epoch: map.epoch, members: [...map.members, { ...member, phase: 'joined' }] })
  }
  const wish = { add: newcomers.map(({ address }) => address) }
  const { change, plan } = planChange(map, wish, PLAN_FACTS)
  commit(change)
  const rebalancer = new Rebalancer()
  while (map.before !== undefined) {
    const next = rebalancer.next(map, EVERYBODY_ANSWERS)
    if (next === undefined) {
      report(rebalancer, map)
      continue
    }
    for (const [, { move }] of next.rows ?? []) if (move?.stage === 'copying') figures.moved += 1
    commit(next)
  }
  const { fullest, emptiest } = balance(PlacementTable.fromBytes(map.placement), map.members)
  const restBytes = encodeClusterMap(map).length
  return {
    map,
    figures: { ...figures, fullest, emptiest, least: plan.leastReplicas, restBytes, mostBytes },
  }
}

/** As one member gets a change from another: read, applied, and encoded for its disk. */
function spread(map, change, { changeBytes, changeMs }) {
  const history = new MapUpdates()
  history.add(change)
  const [message] = history.since(map.epoch, applyChange(map, change))
  const startedMs = performance.now()
  const news = decodeMapUpdate(message, map)
  encodeClusterMap(news.map)
  changeMs.push(performance.now() - startedMs)
  changeBytes.push(message.length)
  return news.map
}

/** Every node is ready with all that it has been asked for. */
function report(rebalancer, map) {
  const reports = new Map()
  for (const [partition, row] of [...map.rows].sort(([a], [b]) => a - b)) {
    const seat = workerOf(row, EVERYBODY_ANSWERS.isLive)
    if (seat < 0) continue
    const { partitions, versions } = reports.get(seat) ?? { partitions: [], versions: [] }
    partitions.push(partition)
    versions.push(map.versions[partition])
    reports.set(seat, { partitions, versions })
  }
  if (reports.size === 0) throw new Error('nothing moves any more, and the change has not ended')
  for (const [seat, each] of reports) rebalancer.onReport(seat, each)
}

function memberOf(index) {
  return {
    id: nodeId(index),
    address: `10.0.${index >> 8}.${index & 255}:9000`,
    rack: `rack-${index}`,
    datacenter: 'dc1',
    weight: 1,
    state: 'normal',
  }
}

module.exports = { found, grow }
