import { CELL_STAMP_AT, keyHash, STAMP_BYTES } from '@cassiopeia/protocol'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { connectClient } from '../../node/support'
import { keysOf } from '../coordinator/two-sites'
import { acceptIn, cellsIn, losePlain, withScene } from '../paxos/home/home-scene'
import { partsOf } from '../transactions/internals'
import { holdersOf, partitionOf, proposedAt } from './lost-holders'

/** A name, the cluster, the nodes that are lost, and the change that gives them up. */
type Loss = [string, object, number[], (addresses: string[]) => object]

const LOSSES: Loss[] = [
  [
    'half of the home',
    { datacenters: { east: 2, west: 2 }, node: { home: 'east,west' } },
    [0, 1],
    () => ({ lost: ['east'], home: ['west'] }),
  ],
  ...deepOnly<Loss>(
    [
      'most of the home',
      { datacenters: { east: 2, north: 1, west: 1 }, node: { home: 'east,west' } },
      [0, 1],
      () => ({ lost: ['east'], home: ['north'] }),
    ],
    [
      'two of four replicas',
      { datacenters: undefined, nodes: 6, node: { replicationFactor: 4 } },
      [4, 5],
      (addresses: string[]) => ({ remove: addresses }),
    ],
  ),
]

test.each(LOSSES)('lost: %s: an open promise does not stop the move', (_, layout, lost, changeOf) =>
  withScene(async (_scene, cluster) => {
    const name = keysOf(100).find((each) =>
      lost.every((node) => holdersOf(cluster, each).includes(node)),
    )!
    const left = holdersOf(cluster, name).filter((node) => !lost.includes(node))
    const [ahead, promising] = left.sort() as [number, number]
    const client = await connectClient(cluster)
    await cluster.run(client.increment(name))
    await cluster.advance(500)
    for (const node of lost) cluster.kill(node)

    const [cell] = await cellsIn(cluster, name, [ahead])
    const nowMs = cluster.node(ahead).context.wallMs()
    await cluster.run(acceptIn(cluster, ahead, proposedAt(cell!, nowMs - 20)))
    const key = Buffer.from(name)
    const ballot = proposedAt(cell!, nowMs).subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    const hash = keyHash(key, 0, key.length)
    const { promises } = partsOf(cluster, promising).local
    promises.add({ partition: partitionOf(name), hash, key, ballot, madeMs: 0 })
    await cluster.advance(5_000)

    const change = changeOf(lost.map((node) => cluster.contactPoints[node]!))
    await cluster.run(cluster.members.change({ ...change, acceptLoss: true }), 20_000)
    const survivor = await connectClient(cluster, {
      name: 'survivor',
      contactPoints: [cluster.contactPoints[ahead]!],
    })
    expect(await cluster.run(survivor.increment(name))).toBe(2)
  }, layout),
)

deepTest('lost: half of the home: the next home keeps a plain write that a round has missed', () =>
  withScene(
    async (scene, cluster) => {
      const north = await scene.sdk('north')
      await cluster.run(north.increment('k'))
      await cluster.advance(500)
      const [west] = cluster.nodesIn('west')
      const [cell] = await cellsIn(cluster, 'k', [west!])
      for (const node of cluster.nodesIn('east')) cluster.kill(node)
      // A replica that has the write would refuse the round's cell.
      losePlain(cluster, 'west')
      await cluster.run(north.set('k', 'plain', { consistency: 'LOCAL_QUORUM' }))
      await cluster.advance(500)
      const nowMs = cluster.node(west!).context.wallMs()
      await cluster.run(acceptIn(cluster, west!, proposedAt(cell!, nowMs)))
      await cluster.advance(5_000)

      const change = { lost: ['east'], home: ['north'], acceptLoss: true }
      await cluster.run(cluster.members.change(change), 120_000)
      expect(await cluster.run(north.get('k'))).toBe('plain')
    },
    { datacenters: { east: 1, west: 1, north: 1 }, node: { home: 'east,west' } },
  ),
)

deepTest('lost: half of the home, while a datacenter begins to count: the home heals first', () =>
  withScene(
    async (_scene, cluster) => {
      const { members, contactPoints } = cluster
      const client = await connectClient(cluster, { contactPoints: [contactPoints[1]!] })
      const incrementAll = () => Promise.all(keysOf(60).map((key) => client.increment(key)))
      await cluster.run(members.change({ factors: { west: 0 }, acceptLoss: true }), 120_000)
      await cluster.run(incrementAll())
      members.change({ factors: { west: 1 } }).catch(() => {})
      const rows = () => [...cluster.node(1).context.view.map.rows.values()]
      while (!rows().some(({ move }) => move?.joiner === -1)) await cluster.advance(10)
      cluster.kill(0)
      await cluster.advance(5_000)

      await cluster.run(members.change({ remove: [contactPoints[0]!], acceptLoss: true }), 120_000)
      expect(new Set(await cluster.run(incrementAll()))).toEqual(new Set([2]))
    },
    { datacenters: { east: 3, west: 1 }, node: { home: 'east', replicationFactor: 2 } },
  ),
)
