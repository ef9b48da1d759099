/** A replica finishes abandoned Paxos rounds while a removed replica is being replaced. */
import { CELL_STAMP_AT, keyHash, STAMP_BYTES } from '@cassiopeia/protocol'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { PartitionComparer } from '../../../src/replication/streaming/partition-comparer'
import { withCluster } from '../../node/support'
import { keysOf } from '../coordinator/two-sites'
import { cellsIn } from '../paxos/home/home-scene'
import { type Internal, partsOf } from '../transactions/internals'
import { holdersOf, PARTITION_BITS, partitionOf, proposedAt, rowOf } from './lost-holders'

const LAYOUT = { nodes: 6, seed: 1, node: { partitionBits: PARTITION_BITS, replicationFactor: 3 } }
const [SILENT, REMOVED] = [4, 5]

afterEach(() => jest.restoreAllMocks())

/** Keeps the moves of these keys' partitions in the stage `joining`. */
function holdMoves(keys: readonly string[]): void {
  const held = new Set(keys.map(partitionOf))
  const comparer = PartitionComparer.prototype as Internal
  const { othersOf } = comparer
  jest.spyOn(comparer, 'othersOf').mockImplementation(function (this: unknown, ...args: Internal) {
    return held.has(args[1].partition) ? undefined : othersOf.apply(this, args)
  })
}

deepTest('abandoned rounds: a hundred cannot end: a later one is still finished', () =>
  withCluster(LAYOUT, async (cluster) => {
    const keysOn = (...nodes: number[]) =>
      keysOf(5_000).filter((key) => nodes.every((node) => holdersOf(cluster, key).includes(node)))
    const stuck = keysOn(0, SILENT, REMOVED).slice(0, 100)
    const healthy = keysOn(0, 1, 2)[0]!
    expect(stuck).toHaveLength(100)
    const redis = await RespClient.dial(cluster, 0)
    await cluster.run(redis.ask('SET', healthy, 1))
    await cluster.advance(100)
    const [cell] = await cellsIn(cluster, healthy, [0])

    holdMoves(stuck)
    cluster.kill(REMOVED)
    await cluster.advance(5_000)
    await cluster.run(cluster.members.begin({ remove: [cluster.contactPoints[REMOVED]!] }), 60_000)
    const areJoining = () => stuck.every((key) => rowOf(cluster, key).move?.stage === 'joining')
    for (let i = 0; i < 400 && !areJoining(); i += 1) await cluster.advance(50)
    expect(areJoining()).toBe(true)
    partsOf(cluster, SILENT).serial.steps.serve = () => {}

    const { local, time } = partsOf(cluster, 0)
    const proposal = proposedAt(cell!, cluster.node(0).context.wallMs())
    const ballot = proposal.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    for (const name of [...stuck, healthy]) {
      const key = Buffer.from(name)
      const hash = keyHash(key, 0, key.length)
      const partition = partitionOf(name)
      local.promises.add({ partition, hash, key, ballot, madeMs: time.refresh() })
    }
    const isOpen = (name: string) =>
      local.promises.of(keyHash(Buffer.from(name), 0, name.length), Buffer.from(name)) !== undefined
    for (let second = 0; second < 60 && isOpen(healthy); second += 1) await cluster.advance(1_000)
    expect([isOpen(healthy), isOpen(stuck[0]!)]).toEqual([false, true])
  }),
)
