import { connectClient, withCluster } from '../../node/support'

const node = { partitionBits: 10 }

describe('members that move to other addresses', () => {
  it.each([
    ['all at once', [0, 1, 2]],
    ['most of them, and nobody is told', [1, 2]],
  ])(
    'moved members: %s: they find each other, and the map says where they are',
    async (_, moved) => {
      await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
        for (const index of moved) cluster.kill(index)
        for (const index of moved) cluster.readdress(index, 9100 + index)
        await cluster.run(Promise.all(moved.map((index) => cluster.restart(index))))
        await cluster.advance(60_000)
        for (let index = 0; index < 3; index += 1) {
          expect(cluster.node(index).sees(cluster.contactPoints)).toBe(true)
        }
        const client = await connectClient(cluster)
        const { members } = await cluster.run(client.status())
        expect(members.map(({ address }) => address).sort()).toEqual(
          [...cluster.contactPoints].sort(),
        )
        await cluster.run(client.set('key', 'value', { consistency: 'ALL' }))
      })
    },
  )

  /** @param places For each node that moves, whose address it gets. */
  it.each([
    ['two exchange theirs', { 0: 1, 1: 0 }, []],
    ['three rotate theirs', { 0: 1, 1: 2, 2: 0 }, []],
    ['one has that of a node that is gone', { 0: 1 }, [1]],
  ] as const)(
    'moved members: %s: each is known by its id, and the cluster serves',
    async (_, places: Readonly<Record<number, number>>, gone: readonly number[]) => {
      await withCluster({ nodes: 3, seed: 2, node }, async (cluster) => {
        const before = [...cluster.contactPoints]
        const writer = await connectClient(cluster)
        const keys = Array.from({ length: 50 }, (_each, i) => `key-${i}`)
        await cluster.run(Promise.all(keys.map((key) => writer.set(key, key))))
        const moved = Object.keys(places).map(Number)
        for (const index of [...moved, ...gone]) if (cluster.isRunning(index)) cluster.kill(index)
        for (const index of moved) cluster.readdress(index, before[places[index]!]!)
        await cluster.run(Promise.all(moved.map((index) => cluster.restart(index))))
        await cluster.advance(30_000)

        const client = await connectClient(cluster, { name: 'later' })
        for (const key of keys) expect(await cluster.run(client.get(key))).toBe(key)
        await cluster.run(client.increment('count'))
        await cluster.run(
          client.set('key', 'value', { consistency: gone.length > 0 ? 'QUORUM' : 'ALL' }),
        )
        const { votes } = await cluster.run(client.explain('key'))
        const silent = votes.filter(({ verdict }) => verdict === 'silent')
        expect(silent).toHaveLength(gone.length)
        const { members } = await cluster.run(client.status())
        for (let index = 0; index < 3; index += 1) {
          if (gone.includes(index)) continue
          const { nodeId } = cluster.node(index)
          const member = members.find(({ id }) => id === nodeId)
          expect([index, member?.address]).toEqual([index, cluster.contactPoints[index]])
          expect([index, member?.state]).toEqual([index, 'alive'])
        }
      })
    },
  )
})
