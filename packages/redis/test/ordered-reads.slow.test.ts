import { withCluster } from '../../kv/test/node/support'
import { encodeRequest, RespClient } from './resp-client'

const ROUNDS = 30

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

test('ordered reads: the first key is far away and changes meanwhile: the second is read again', () =>
  withCluster({ nodes: 5, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
    const keyOn = async (nodes: readonly number[]) => {
      for (let key = 0; ; key += 1) {
        const place = String(await cluster.run(reader.ask('CASSIO.WHERE', key)))
        if (nodes.every((node) => place.includes(cluster.contactPoints[node]!))) return key
      }
    }
    const [far, near] = [await keyOn([2, 3, 4]), await keyOn([0, 1, 2])]
    await cluster.run(writer.ask('MSET', far, 'old', near, 'old'))
    for (const node of [3, 4]) {
      cluster.simulation.setDistance(cluster.machine(0), cluster.machine(node), 200)
    }
    reader.write(Buffer.concat([far, near].map((key) => encodeRequest(['GET', key]))))
    await cluster.advance(20)
    for (const key of [near, far]) await cluster.run(writer.ask('SET', key, 'new'))
    expect(await cluster.run(Promise.all([reader.next(), reader.next()]))).toEqual(['new', 'new'])
  }))
