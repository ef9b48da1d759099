import { cellKey, keyHash } from '@cassiopeia/protocol'
import { makeCell, openClient, simulate, type TestClient } from '../../support'

/** Writes a cell to the given partition, whatever the hash of its key. */
function writeTo(client: TestClient, partition: number, cell: Buffer): Promise<void> {
  const key = cellKey(cell, 0)
  return new Promise((resolve, reject) => {
    const sink = { onWritten: () => resolve(), onWriteFailed: (_: number, e: Error) => reject(e) }
    client.store.write(cell, 0, partition, keyHash(key, 0, key.length), sink, 0)
  })
}

function has(client: TestClient, partition: number, name: string): boolean {
  const key = Buffer.from(name)
  let found = false
  client.store.readSync(
    key,
    0,
    key.length,
    partition,
    keyHash(key, 0, key.length),
    {
      onRead: (_token, cell) => {
        found = cell !== undefined
      },
      onReadFailed: (_token, error) => {
        throw error
      },
    },
    0,
  )
  return found
}

describe('expired tables', () => {
  test('expired tables: before and behind others of their run: merged, every other cell is found', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const options = { tableBytes: 4_096, blockBytes: 1_024, compressBottomRun: false }
      const client = await openClient(node.ports, options)
      const expiryMs = Math.floor(node.ports.clock.wallMs()) + 60_000
      const kept: { partition: number; key: string }[] = []
      const writes: Promise<void>[] = []
      for (const partition of [0, 5, 10]) {
        for (let i = 0; i < 28; i += 1) {
          // More than half of the first and of the last partition will expire, and nothing of the
          // middle one.
          const expires = partition !== 5 && i % 4 !== 0
          const key = `key-${partition}-${100 + i}`
          const fields = { key, ms: 1, value: Buffer.alloc(1_000, i) }
          const cell = makeCell(expires ? { ...fields, expiryMs } : fields)
          writes.push(writeTo(client, partition, cell))
          if (!expires) kept.push({ partition, key })
        }
      }
      await Promise.all(writes)
      await client.store.compact()
      const tables = client.store.stats().tables
      expect(tables).toBeGreaterThan(6)
      node.skewClock(120_000)
      // A flush makes compaction look for work again.
      await writeTo(client, 15, makeCell({ key: 'late', ms: 2 }))
      await client.store.flush()
      const lost = new Set<string>()
      for (let i = 0; i < 2_000; i += 1) {
        for (const { partition, key } of kept) if (!has(client, partition, key)) lost.add(key)
        await sim.sleep(0.1)
      }
      expect([...lost]).toEqual([])
      expect(client.store.stats().tables).toBeLessThan(tables)
    })
  })

  test('expired tables: a few large values among many small ones that stay: their space returns', async () => {
    const { sim, node } = simulate(3)
    await sim.run(async () => {
      const client = await openClient(node.ports, { memtableBytes: 32_768 })
      const expiryMs = Math.floor(node.ports.clock.wallMs()) + 60_000
      const large = { value: sim.random('values').bytes(50_000), expiryMs }
      for (let i = 0; i < 200; i += 1) {
        const fields = { key: `key-${i}`, ms: 1, ...(i % 10 === 0 && large) }
        await writeTo(client, i % 16, makeCell(fields))
      }
      await client.store.flush()
      await sim.sleep(120_000)
      const { disk } = node
      const bytes = disk.paths().reduce((sum, path) => sum + disk.peek(path).length, 0)
      expect(bytes).toBeLessThan(400_000)
      expect(client.store.stats().cells).toBe(180)
      await client.store.close()
    })
  })

  test('expired tables: the clock has jumped ahead: values expire only by the confirmed time', async () => {
    const { sim, node } = simulate(2)
    await sim.run(async () => {
      const startMs = node.ports.clock.wallMs()
      let passedMs = startMs
      const proof = { proofs: () => 'all' as const, passedMs: () => passedMs }
      const client = await openClient(node.ports, { proof })
      const cell = makeCell({ key: 'key', ms: 1, value: 'value', expiryMs: startMs + 60_000 })
      await writeTo(client, 0, cell)
      node.skewClock(365 * 24 * 3_600_000)
      await client.store.compact()
      expect([has(client, 0, 'key'), client.store.stats().tombstones]).toEqual([true, 0])
      passedMs = startMs + 60_000
      await client.store.compact()
      expect(client.store.stats()).toMatchObject({ cells: 0, tombstones: 0 })
      await client.store.close()
    })
  })
})
