import { withCluster } from '../../kv/test/node/support'
import { encodeRequest, RespClient } from './resp-client'

const ROUNDS = 60

test.each([3, 5])('ordered reads: %d nodes, two keys rise in turn: no read goes back', (nodes) =>
  withCluster({ nodes, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
    let isOver = false
    const write = async () => {
      for (let n = 1; !isOver; n += 1) for (const key of 'ab') await writer.ask('SET', key, n)
    }
    const read = async () => {
      const keys = [...'abxbayab']
      for (let round = 0; round < ROUNDS; round += 1) {
        reader.write(Buffer.concat(keys.map((key) => encodeRequest(['GET', key]))))
        const answers = await Promise.all(keys.map(() => reader.next()))
        // The state (a, b) goes (1, 0), (1, 1), (2, 1) and so on. Its sum is the number of writes.
        let writes = 0
        for (const [i, key] of keys.entries()) {
          if (key > 'b') continue
          const first = 2 * Number(answers[i]) - Number(key === 'a')
          expect(first + 1).toBeGreaterThanOrEqual(writes)
          writes = Math.max(writes, first)
        }
        const [a, b] = (await reader.ask('MGET', 'a', 'b')) as string[]
        expect([0, 1]).toContain(Number(a) - Number(b))
      }
      isOver = true
    }
    await cluster.run(Promise.all([write(), read()]))
  }),
)
