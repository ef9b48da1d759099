import { makeCell, openClient, simulate } from '../../support'

const MIB = 1024 * 1024

test('memory budget: a replayed log was larger than the budget: the cache gets its memory', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const keys = Array.from({ length: 3_000 }, (_, i) => `key ${i}`)
    const large = await openClient(node.ports, { memoryBytesMax: 64 * MIB })
    const cellOf = (key: string) => makeCell({ key, ms: 1, value: Buffer.alloc(1_000) })
    await Promise.all(keys.map((key) => large.write(cellOf(key))))
    await large.store.close()

    const small = await openClient(node.ports, { memoryBytesMax: 4 * MIB })
    await small.store.flush()
    for (const key of keys) await small.read(key)
    expect(small.store.stats().memory.blocks).toBeGreaterThan(MIB / 4)
    await small.store.close()
  })
})
