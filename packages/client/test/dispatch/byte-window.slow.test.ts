import { deepTest } from '../../../../test/tiers'
import { ByteWindow } from '../../src/dispatch/byte-window'
import { World } from '../world'

const MB = 1_000_000

function keysOf(count: number): string[] {
  return Array.from({ length: count }, (_, n) => `k${n}`)
}

function entriesOf(count: number): [string, Buffer][] {
  return keysOf(count).map((key, n) => [key, Buffer.alloc(MB, n)])
}

describe('client: large values', () => {
  deepTest('client: 64 values of 1 MB, set and read concurrently: all of them arrive', async () => {
    const world = await World.make({ nodes: ['n1'], replicationFactor: 1 })
    const client = await world.connected()
    const entries = entriesOf(64)
    await world.run(client.setMany(entries))
    const values = await world.run(client.getMany<Buffer>(keysOf(64)))
    expect(values.every((value, n) => value?.equals(entries[n]![1]))).toBe(true)
    await world.run(Promise.all(entries.map(([key, value]) => client.set(key, value))))
    await world.run(Promise.all(entries.map(([key]) => client.get(key))))
  })

  it("client: setMany and getMany: an entry's timeout starts when it fits the byte window", async () => {
    const world = await World.make({ nodes: ['n1'], replicationFactor: 1 })
    const client = await world.connected({ timeoutMs: 3_000 })
    // 4 MB a second, so that each of the two takes twice as long as one call may.
    world.simulation.setLink({ bytesPerMs: 4_000 })
    const startMs = world.nowMs
    await world.run(client.setMany(entriesOf(30)))
    await world.run(client.getMany(keysOf(30)))
    expect(world.nowMs - startMs).toBeGreaterThan(12_000)
  })

  it('client: small reads that wait before the first answer enter by their real size', () => {
    const admitted: object[] = []
    const window = new ByteWindow(
      4 * MB,
      (call) => admitted.push(call),
      () => true,
    )
    const reads = keysOf(100).map(() => ({ weight: 0 }))
    for (const read of reads) window.enter(read, window.usualAnswerBytes)
    const { backlog } = window
    window.observeAnswer(100)
    window.leave(reads[0]!)
    expect([admitted.length, window.backlog]).toEqual([backlog, 0])
  })

  it('client: a value takes half of its timeout to reach a node: it is written', async () => {
    const world = await World.make()
    const client = await world.connected()
    world.simulation.setLink({ bytesPerMs: 400 })
    await world.run(client.set('large', Buffer.alloc(MB), { timeoutMs: 5_000 }))
  })

  it('client: a call does not fit the byte window in time: OVERLOADED, not applied', async () => {
    const world = await World.make({ nodes: ['n1'], replicationFactor: 1 })
    const client = await world.connected({ timeoutMs: 1_000 })
    world.simulation.setLink({ bytesPerMs: 1_000 })
    const first = Promise.allSettled(entriesOf(4).map(([key, value]) => client.set(key, value)))
    const error = await world.failure(client.set('late', Buffer.alloc(MB)))
    expect(error).toMatchObject({ code: 'CASSIO_OVERLOADED', applied: 'none' })
    expect(error.message).toContain('inFlightBytesMax')
    await world.run(first)
    await world.run(client.disconnect())
    expect(world.node('n1').options.cluster.cells.has(Buffer.from('late').toString('hex'))).toBe(
      false,
    )
  })
})

describe('client: byte window', () => {
  const call = (name: string) => ({ name, weight: 0 })

  it('byte window: calls wait in order, also small ones behind a large one; one alone always fits', () => {
    const admitted: string[] = []
    const window = new ByteWindow<ReturnType<typeof call>>(100, ({ name }) => admitted.push(name))
    const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(call) as [never, never, never, never]
    expect(window.enter(a, 1_000)).toBe(true)
    expect([window.enter(b, 90), window.enter(c, 20), window.enter(d, 5)]).toEqual([
      false,
      false,
      false,
    ])
    expect(window.enter(call('control'), 0)).toBe(true)
    window.leave(a)
    expect(admitted).toEqual(['b'])
    window.leave(c)
    expect(admitted).toEqual(['b', 'd'])
    window.leave(b)
    window.leave(d)
    expect(window.isFull).toBe(false)
    expect(window.enter(a, 100)).toBe(true)
    expect(window.isFull).toBe(true)
  })

  it('byte window: a thousand calls that finish on admission: all run, without recursion', () => {
    let count = 0
    const window = new ByteWindow<ReturnType<typeof call>>(10, (each) => {
      count += 1
      window.leave(each)
    })
    const first = call('first')
    window.enter(first, 10)
    for (let i = 0; i < 20_000; i += 1) window.enter(call(`${i}`), 10)
    window.leave(first)
    expect(count).toBe(20_000)
    expect(window.isFull).toBe(false)
  })

  it('byte window: the expected size of answers follows the actual sizes', () => {
    const window = new ByteWindow(10, () => {})
    expect(window.usualAnswerBytes).toBeGreaterThanOrEqual(MB)
    window.observeAnswer(100)
    expect(window.usualAnswerBytes).toBe(100)
    for (let i = 0; i < 20; i += 1) window.observeAnswer(MB)
    expect(window.usualAnswerBytes).toBeGreaterThan(0.9 * MB)
  })
})
