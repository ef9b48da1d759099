/** Two of four replicas are removed, and Paxos rounds go on while their partitions move. */

import { CELL_STAMP_AT, ConsistencyLevel, STAMP_BYTES } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { Membership } from '../../../src/cluster/topology/membership'
import { type Step, StepKind } from '../../../src/replication/paxos/steps/step'
import { PartitionComparer } from '../../../src/replication/streaming/partition-comparer'
import { WatchedReplicas } from '../../../src/replication/watch/watched-replicas'
import { withCluster } from '../../node/support'
import { cellOf, Door, keysOf } from '../coordinator/two-sites'
import { acceptIn, cellsIn } from '../paxos/home/home-scene'
import { type Internal, partsOf } from '../transactions/internals'
import { holdersOf, nodesOf, PARTITION_BITS, partitionOf, proposedAt, rowOf } from './lost-holders'

const LAYOUT = { nodes: 7, seed: 1, node: { partitionBits: PARTITION_BITS, replicationFactor: 4 } }
const STAYING = [0, 1, 2, 3, 4]
const REMOVED = [5, 6]

afterEach(() => jest.restoreAllMocks())

/** Delays the Paxos steps that `isHeld` chooses, until `release`. */
class HeldSteps {
  isHeld: (node: number, isAccept: boolean) => boolean = () => false
  private readonly held: (() => void)[] = []

  constructor(cluster: SimulatedCluster) {
    for (const node of [...STAYING, ...REMOVED]) {
      const { steps } = partsOf(cluster, node).serial
      for (const method of ['serve', 'send']) {
        const run = steps[method].bind(steps)
        steps[method] = (step: Step, ...rest: unknown[]) => {
          const isAccept = step.kind !== StepKind.prepare && step.kind !== StepKind.look
          if (!this.isHeld(node, isAccept)) return run(step, ...rest)
          this.held.push(() => run(step, ...rest))
        }
      }
    }
  }

  release(): void {
    for (const run of this.held.splice(0)) run()
  }
}

/** Keeps the keys' moves in the stage 'joining'. @returns a function that lets them go on. */
function holdJoining(keys: readonly string[]): () => void {
  const held = new Set(keys.map(partitionOf))
  const comparer = PartitionComparer.prototype as Internal
  const { othersOf } = comparer
  jest.spyOn(comparer, 'othersOf').mockImplementation(function (this: unknown, ...all: Internal) {
    return held.has(all[1].partition) ? undefined : othersOf.apply(this, all)
  })
  return () => held.clear()
}

function keysOn(cluster: SimulatedCluster, nodes: readonly number[]): string[] {
  return keysOf(400).filter((key) => nodes.every((node) => holdersOf(cluster, key).includes(node)))
}

function removalOf({ contactPoints }: SimulatedCluster): { remove: string[] } {
  return { remove: REMOVED.map((node) => contactPoints[node]!) }
}

function isVoter(cluster: SimulatedCluster, node: number): boolean {
  const { membership, context } = insideOf(cluster.node(node)) as Internal
  const { map, ownIndex } = context.view
  return membership.changes.authority.voters.includes(map.seats[ownIndex])
}

deepTest('half removed: the result of the round comes later as a hint: it is void', () =>
  withCluster(LAYOUT, async (cluster) => {
    const key = keysOn(cluster, [...REMOVED, 0, 4])[0]!
    const [promising, ahead] = holdersOf(cluster, key).filter((node) => STAYING.includes(node))
    await cluster.advance(3_000)
    const late = [3, 1, 2].find((node) => !isVoter(cluster, node))!
    const early = await RespClient.dial(cluster, REMOVED[0], 'early')
    const viaLate = await RespClient.dial(cluster, late, 'late')
    await cluster.run(early.ask('INCRBY', key, 1))
    await cluster.advance(2_000)

    // One replica accepts 11. The others promise a round that proposes 101, and none accepts it.
    const steps = new HeldSteps(cluster)
    steps.isHeld = (node, isAccept) => isAccept && node !== ahead
    early.ask('INCRBY', key, 10).catch(() => {})
    await cluster.advance(30)
    steps.isHeld = (node, isAccept) => isAccept || node === ahead
    viaLate.ask('INCRBY', key, 100).catch(() => {})
    await cluster.advance(40)
    for (const node of REMOVED) cluster.kill(node)
    cluster.partition([[late], STAYING.filter((node) => node !== late)])
    steps.isHeld = () => false
    await cluster.advance(8_000)
    await cluster.run(cluster.members.begin({ ...removalOf(cluster), acceptLoss: true }), 60_000)

    const seen = new Set<string>()
    const read = async () => {
      const { value } = await cluster.run(new Door(cluster, promising!).get(key, 'QUORUM'))
      if (value !== undefined) seen.add(value)
      await cluster.advance(50)
    }
    for (let i = 0; i < 600 && seen.size === 0; i += 1) await read()
    cluster.heal()
    for (let i = 0; i < 100; i += 1) await read()
    expect([...seen]).toEqual(['11'])
  }),
)

deepTest('half removed: they still serve a member with an old map: its round is not bypassed', () =>
  withCluster(LAYOUT, async (cluster) => {
    const [gone, drained] = REMOVED as [number, number]
    const late = 4
    const keys = keysOn(cluster, REMOVED)
    holdJoining(keys)
    const viaLate = await RespClient.dial(cluster, late, 'late')
    const first = await RespClient.dial(cluster, 0, 'first')
    await cluster.run(Promise.all(keys.map((key) => first.ask('INCRBY', key, 1))))
    cluster.members.change({ drain: [cluster.contactPoints[drained]!] }).catch(() => {})
    await cluster.advance(4_000)
    const key = keys.find((each) => {
      const { move, targets } = rowOf(cluster, each)
      return move?.stage === 'joining' && !nodesOf(cluster, targets).includes(late)
    })!

    cluster.partition([REMOVED, STAYING])
    await cluster.advance(6_000)
    const { membership } = insideOf(cluster.node(late)) as Internal
    const { onMap } = Membership.prototype
    jest.spyOn(Membership.prototype, 'onMap').mockImplementation(function (this: Membership, map) {
      if (this !== membership) onMap.call(this, map)
    })
    // The removed nodes go on as if they had not learned of their removal.
    for (const node of REMOVED) {
      const { membership: removed } = insideOf(cluster.node(node)) as Internal
      jest.spyOn(removed.owner, 'onFatal').mockReturnValue(null)
    }
    cluster.members.change(removalOf(cluster)).catch(() => {})
    await cluster.advance(1_500)
    cluster.heal()
    cluster.partition([REMOVED, STAYING.filter((node) => node !== late)])
    await cluster.advance(6_000)

    // A plain write of 11 has reached only a replica that the round does not hear from.
    const [old] = await cellsIn(cluster, key, [drained])
    const plain = cellOf(key, '11')
    const stamped = proposedAt(old!, cluster.node(drained).context.wallMs() - 5)
    stamped.copy(plain, CELL_STAMP_AT, CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    await cluster.run(acceptIn(cluster, drained, plain))
    const steps = new HeldSteps(cluster)
    steps.isHeld = (node, isAccept) => isAccept || node === drained
    const incrementing = viaLate.ask('INCRBY', key, 100)
    await cluster.advance(40)
    cluster.kill(gone)
    await cluster.advance(5)
    steps.isHeld = () => false
    const reading = new Door(cluster, late).get(key, 'QUORUM')
    await cluster.advance(60)
    steps.release()

    const [{ value }, sum] = await cluster.run(Promise.all([reading, incrementing]))
    expect([value, sum]).toEqual(['101', 101])
  }),
)

deepTest('half removed: counters are busy: the moves end, and no increment is lost', () =>
  withCluster(LAYOUT, async (cluster) => {
    const keys = keysOn(cluster, REMOVED).slice(0, 3)
    const redis = await RespClient.dial(cluster, 0)
    for (const node of REMOVED) cluster.kill(node)
    await cluster.advance(5_000)
    const release = holdJoining(keys)
    await cluster.run(cluster.members.begin(removalOf(cluster)), 60_000)
    while (!keys.every((key) => rowOf(cluster, key).move?.stage === 'joining')) {
      await cluster.advance(50)
    }
    const clients: RespClient[] = []
    for (const key of keys) clients.push(await RespClient.dial(cluster, 0, key))
    let isOver = false
    const count = async (key: string, at: number) => {
      let sum = 0
      while (!isOver) expect(await clients[at]!.ask('INCR', key)).toBe(++sum)
      return String(sum)
    }
    const counting = Promise.all(keys.map(count))
    await cluster.advance(500)
    release()
    await cluster.advance(3_000)
    const isHalved = (key: string) =>
      REMOVED.every((node) => holdersOf(cluster, key).includes(node))
    const halved = keys.filter(isHalved)
    isOver = true

    const sums = await cluster.run(counting)
    expect(halved).toEqual([])
    expect(await cluster.run(redis.ask('MGET', ...keys))).toEqual(sums)
  }),
)

deepTest('half removed: a watch that has missed the move counts the others as former holders', () =>
  withCluster(LAYOUT, async (cluster) => {
    const key = keysOn(cluster, REMOVED)[0]!
    holdJoining([key])
    await cluster.advance(3_000)
    for (const node of REMOVED) cluster.kill(node)
    await cluster.advance(5_000)
    await cluster.run(cluster.members.begin(removalOf(cluster)), 60_000)
    while (rowOf(cluster, key).move?.stage !== 'joining') await cluster.advance(50)

    const { view } = cluster.node(0).context
    const watched = WatchedReplicas.of(view, { key: Buffer.from(key) }, ConsistencyLevel.QUORUM)
    const row = view.map.rows.get(partitionOf(key))!
    const sets = watched.holdersSince(view.map.epoch, () => [[partitionOf(key), row]])
    expect(sets!.map(({ ids }) => ids.length)).toEqual([2])
  }),
)
