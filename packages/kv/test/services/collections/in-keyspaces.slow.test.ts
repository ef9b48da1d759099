import { keyspaceIdOfKey, keyspaceNumber } from '@cassiopeia/protocol'
import { connectClient, withCluster } from '../../node/support'
import { askerOf, colocatedKeysOf, expectCells, numbered, QUICK } from './support'

test.each([
  [1, false],
  [3, true],
])(
  'collections in a keyspace: %i nodes, hash tags %s: they stay in it, and go',
  (nodes, hashTags) =>
    withCluster({ nodes, seed: 1, node: QUICK }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.keyspaces.create('shop', { hashTags }))
      await cluster.run(client.disconnect())
      await cluster.advance(1_000)
      let ask = await askerOf(cluster)
      const numbers = async () => {
        await cluster.advance(1_000)
        const keys = await colocatedKeysOf(cluster, 0)
        return [...new Set(keys.map((key) => keyspaceNumber(keyspaceIdOfKey(key))))]
      }
      await ask('SELECT', 'shop')
      // More members than one page has, so that copies are staged.
      await ask('SADD', '{a}set', ...numbered(1_200))
      expect(await ask('RENAME', '{a}set', 'renamed')).toBe('OK')
      expect(await ask('EXPIRE', 'renamed', 1_000)).toBe(1)
      expect(await ask('SADD', 'renamed', 'item 7', 'new')).toBe(1)
      expect(await ask('COPY', 'renamed', 'copy')).toBe(1)
      expect(await ask('SMEMBERS', 'copy')).toHaveLength(1_201)
      expect(await numbers()).toEqual([1])
      await ask('SADD', 'moved', ...numbered(10))
      expect(await ask('MOVE', 'moved', 0)).toBe(1)
      await ask('SADD', 'kept', ...numbered(5))
      await ask('DEL', 'renamed', 'copy')

      // After a restart only the search finds them.
      for (let node = 0; node < nodes; node += 1) await cluster.run(cluster.restart(node))
      await expectCells(cluster, 11 + 6)
      ask = await askerOf(cluster)
      expect(await ask('SMEMBERS', 'moved')).toHaveLength(10)
      await ask('SELECT', 'shop')
      expect(await ask('SMEMBERS', 'kept')).toHaveLength(5)
    }),
)
