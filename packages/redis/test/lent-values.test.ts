import type { SimulatedCluster } from '@cassiopeia/server'
import { LentMemory } from '../../kv/src/base/transport/lent-memory'
import { withCluster } from '../../kv/test/node/support'
import { encodeRequest, RespClient } from './resp-client'

const VALUE_BYTES = 300_000
const GETS = 4
const textOf = (letter: string) => letter.repeat(VALUE_BYTES)

/** Fills memtables again and again, and with them the memory that those before had. */
async function overwrite(cluster: SimulatedCluster, client: RespClient): Promise<void> {
  for (let i = 0; i < 60; i += 1) {
    await cluster.run(client.ask('SET', i % 2 === 0 ? 'large' : `other ${i}`, textOf('b')))
  }
}

describe("values sent from the store's memory without a copy", () => {
  // The simulated network also throws when a buffer changes that it has not sent yet.
  test('resp: large values for a late reader: intact, although their memtable is gone', async () => {
    const hold = jest.spyOn(LentMemory.prototype, 'hold')
    const node = { memoryBytesMax: 16 * 1024 * 1024, memtableBytes: 1024 * 1024 }
    await withCluster({ nodes: 1, seed: 31, node }, async (cluster) => {
      const writer = await RespClient.dial(cluster)
      const reader = await RespClient.dial(cluster, 0, 'late')
      await cluster.run(writer.ask('SET', 'large', textOf('a')))
      reader.pause()
      reader.write(Buffer.concat(Array<Buffer>(GETS).fill(encodeRequest(['GET', 'large']))))
      await cluster.advance(100)
      expect(hold.mock.results.map(({ value }) => value)).toEqual(Array(GETS).fill(true))
      const lent = hold.mock.contexts[0] as LentMemory
      expect(lent.bytes).toBeGreaterThanOrEqual(VALUE_BYTES)
      await overwrite(cluster, writer)
      reader.resume()
      const answers = Promise.all(Array.from({ length: GETS }, () => reader.next()))
      for (const answer of await cluster.run(answers)) expect(answer === textOf('a')).toBe(true)
      // Of the last bytes nobody hears that they were taken, until the client asks again or leaves.
      reader.destroy()
      await cluster.advance(100)
      expect(lent.bytes).toBe(0)
    })
    hold.mockRestore()
  })
})

describe('lent memory', () => {
  const piece = (bytes: number) => Buffer.from(new ArrayBuffer(bytes))
  const makeStore = () => ({ lend: jest.fn(() => true), takeBack: jest.fn() })

  test('lent memory: a buffer counts once for all its readers, until the last has sent it', () => {
    const lent = new LentMemory(250)
    const store = makeStore()
    const [first, second] = [{ outputBytes: 1 }, { outputBytes: 1 }]
    const [a, b, c] = [piece(100), piece(100), piece(100)]
    expect([first, first, second].map((each) => lent.hold(each, a, store))).toEqual([
      true,
      true,
      true,
    ])
    expect([lent.hold(second, b, store), lent.hold(second, c, store)]).toEqual([true, false])
    expect([lent.bytes, store.lend.mock.calls.length]).toEqual([200, 2])
    lent.settle(second, store)
    expect([lent.bytes, store.takeBack.mock.calls]).toEqual([100, [[b.buffer]]])
    lent.settle(first, store)
    lent.settle(first, store)
    expect([lent.bytes, store.takeBack.mock.calls.length]).toEqual([0, 2])
  })

  test('lent memory: the budget is full: readers that have finished release theirs', () => {
    const lent = new LentMemory(100)
    const store = makeStore()
    const [first, second] = [{ outputBytes: 1 }, { outputBytes: 1 }]
    expect(lent.hold(first, piece(100), store)).toBe(true)
    expect(lent.hold(second, piece(100), store)).toBe(false)
    first.outputBytes = 0
    expect(lent.hold(second, piece(100), store)).toBe(true)
    expect(lent.bytes).toBe(100)
  })

  test('lent memory: what the store does not lend: is not held', () => {
    const lent = new LentMemory(100)
    const store = { lend: () => false, takeBack: jest.fn() }
    expect(lent.hold({ outputBytes: 1 }, piece(100), store)).toBe(false)
    expect(lent.bytes).toBe(0)
  })
})
