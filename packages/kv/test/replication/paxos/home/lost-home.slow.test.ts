import { numbered } from '../../../services/collections/support'
import { withScene } from './home-scene'

test('a lost home: a large collection was busy: it is whole, as it was at some moment', async () => {
  await withScene(
    async (scene, cluster) => {
      const [east, west] = [await scene.dial('east'), await scene.redis('west')]
      const items = numbered(300).map((item) => item.padEnd(50))
      await cluster.run(east.ask('SADD', 'set', ...items))
      await cluster.advance(500)
      const work = async () => {
        for (const item of items) await east.ask('SREM', 'set', item)
      }
      work().catch(() => {})
      await cluster.advance(100)
      for (const node of cluster.nodesIn('east')) cluster.kill(node)
      await cluster.advance(5_000)
      const lost = cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true })
      await cluster.run(lost, 600_000)
      // Until it has stored the last map, the survivor takes the east for the home.
      const { epoch } = await cluster.run(cluster.members.ask('progress'))
      const survivor = cluster.node(cluster.nodesIn('west')[0]!).context
      await cluster.simulation.runUntil(() => survivor.epoch >= epoch, 1_000)

      const count = Number(await west('SCARD', 'set'))
      expect(count).toBeLessThan(300)
      const members = await west('SMEMBERS', 'set')
      expect(members).toHaveLength(count)
      expect(members).toEqual(expect.arrayContaining(items.slice(300 - count)))
    },
    { datacenters: { east: 2, west: 1 } },
  )
})
