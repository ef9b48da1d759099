import { cellKey, isTombstone, keyHash } from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import { openDamaged, type TableParts, tablesOf } from '../damage-world'
import { digestsIn, request } from '../digest/digest-support'
import { MemoryDisk } from '../memory-disk'
import { makeStoreOld } from '../old-formats'
import { expectSame, Model, makeCell, PARTITIONS, partitionOf, type TestClient } from '../support'

const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition)

const ALL_KEYS = Array.from({ length: 160 }, (_, i) => keyOf(i))

function keyOf(i: number): string {
  return `${i}-key-${i}`
}

function partitionOfCell(cell: Buffer): number {
  const key = cellKey(cell, 0)
  return partitionOf(keyHash(key, 0, key.length))
}

/**
 * Creates two tables of values and one of tombstones. Each has several blocks and cells of all
 * partitions.
 */
async function makeWorld(
  format = 1,
): Promise<{ disk: MemoryDisk; model: Model; tables: TableParts[] }> {
  const disk = new MemoryDisk()
  const model = new Model()
  const client = await openDamaged(disk)
  let ms = 1_000
  const write = async (i: number, value: string | undefined) => {
    ms += 1
    const fields = { key: keyOf(i), ms }
    const cell = makeCell(
      value === undefined ? { ...fields, tombstone: true } : { ...fields, value },
    )
    await client.write(cell)
    model.write(cell)
  }
  for (let i = 0; i < 160; i += 1) await write(i, `first ${i} `.repeat(5))
  await client.store.flush()
  for (let i = 0; i < 30; i += 1) await write(i, `second ${i} `.repeat(5))
  for (let i = 30; i < 70; i += 1) await write(i, undefined)
  await client.store.flush()
  await client.store.close()
  if (format === 1) {
    await makeStoreOld(disk)
    await (await openDamaged(disk)).store.close()
  }
  const tables = await tablesOf(disk)
  expect(tables).toHaveLength(3)
  return { disk, model, tables }
}

async function damagedDigests(client: TestClient): Promise<number[]> {
  const digests = await digestsIn(client.store, request(2_000_000, 0))
  return digests.filter(({ damaged }) => damaged).map(({ partition }) => partition)
}

/** Checks that all cells can be read and that no damage is known. */
async function expectWhole(client: TestClient, model: Model): Promise<void> {
  await expectSame(client, model)
  for (const cell of model.cells.values()) {
    expect(client.read(cellKey(cell, 0))).toEqual(cell)
    expect(await client.readLater(cellKey(cell, 0))).toEqual(cell)
  }
  const seen: Buffer[] = []
  // One scan over all partitions, so that cursors pass the dropped ones.
  await client.store.scan(0, PARTITIONS - 1, undefined, (cell, at) => {
    seen.push(cellKey(cell, at))
    return true
  })
  expect(seen).toHaveLength(model.cells.size)
  expect(await damagedDigests(client)).toEqual([])
  expect((await client.store.verify()).damages).toEqual([])
  expect(client.store.stats().damages).toEqual([])
  expect(await client.store.damagedPartitions()).toEqual([])
}

/** Damages a copy of the disk, and repairs it from the model as from another replica. */
async function expectRepaired(
  disk: MemoryDisk,
  whole: Model,
  hides: (cell: Buffer) => boolean,
): Promise<number> {
  const model = whole.copy()
  let told = 0
  const client = await openDamaged(disk, { onDamage: () => (told += 1) })
  const knownAtOpening = (await client.store.damagedPartitions()).length > 0
  await client.store.verify()
  const damaged = await client.store.damagedPartitions()
  expect(told > 0 || knownAtOpening).toBe(damaged.length > 0)
  const missing = new Set([...model.cells.values()].filter(hides).map(partitionOfCell))
  expect(damaged).toEqual(expect.arrayContaining([...missing]))
  expect(await damagedDigests(client)).toEqual(damaged)
  await client.store.drop(damaged)
  const lost = [...model.cells.values()].filter((cell) => damaged.includes(partitionOfCell(cell)))
  model.drop(damaged)
  if (damaged.length > 0) await expectWhole(client, model)
  for (const cell of lost) {
    // Tombstones that all replicas have are not copied.
    if (isTombstone(cell, 0)) continue
    await client.write(cell)
    model.write(cell)
  }
  if (damaged.length > 0) await expectWhole(client, model)
  await client.store.close()
  const again = await openDamaged(disk)
  if (damaged.length > 0) await expectWhole(again, model)
  await again.store.compact()
  await expectWhole(again, model)
  // Compaction merged the damaged table with the others.
  const { tables, runs } = again.store.stats()
  expect([tables, runs]).toEqual([1, model.tombstones > 0 ? 2 : 1])
  await again.store.close()
  return damaged.length
}

describe('damaged partitions', () => {
  deepTest.each([1, 2])(
    'damaged partitions: damage anywhere in a table: is reported, and gone after a drop (format %d)',
    async (format) => {
      const world = await makeWorld(format)
      const counts: number[] = []
      for (const { path, parts } of world.tables) {
        expect(parts.length).toBeGreaterThan(5)
        // The header, the filter, the index, and some of the blocks. In format 2 each piece of the
        // index stands before a part that hides nothing.
        const isHarmless = (i: number) => !ALL_KEYS.some((key) => parts[i]?.hides(key) ?? true)
        const some = parts.filter(
          (_, i) => i % 4 === 0 || i >= parts.length - 2 || (format === 2 && isHarmless(i + 1)),
        )
        for (const { from, to, hides } of some) {
          const disk = world.disk.copy()
          disk.flipBit(path, 8 * Math.floor((from + to) / 2))
          const hidesCell = (cell: Buffer) => hides(cellKey(cell, 0).toString())
          counts.push(await expectRepaired(disk, world.model, hidesCell))
        }
      }
      // Damage to a header or a filter hides no keys. Damage to the index hides all keys.
      expect(Math.min(...counts)).toBe(0)
      expect(Math.max(...counts)).toBe(PARTITIONS)
      expect(counts.filter((count) => count > 0 && count < 5).length).toBeGreaterThan(5)
    },
  )

  test('damaged partitions: a table is missing: its whole range is damaged, and a merge removes its entry', async () => {
    const world = await makeWorld()
    for (const { path, parts } of world.tables) {
      const disk = world.disk.copy()
      disk.files.delete(path)
      const hides = (cell: Buffer) => parts.at(-1)!.hides(cellKey(cell, 0).toString())
      expect(await expectRepaired(disk, world.model, hides)).toBeGreaterThan(10)
    }
  })

  test('damaged partitions: only some are dropped: the others stay damaged', async () => {
    const world = await makeWorld()
    const disk = world.disk.copy()
    disk.files.delete(world.tables[0]!.path)
    const client = await openDamaged(disk)
    const damaged = await client.store.damagedPartitions()
    await client.store.drop(damaged.slice(0, 3))
    expect(await client.store.damagedPartitions()).toEqual(damaged.slice(3))
    expect(client.store.stats().damages).toHaveLength(1)
    for (const partition of ALL) {
      const scanned = client.scan(partition)
      if (damaged.indexOf(partition) < 3) expect(await scanned).toBeDefined()
      else await expect(scanned).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
    }
    await client.store.close()
  })
})
