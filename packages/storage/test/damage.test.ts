import { type CassioError, cellKey, cellSize } from '@cassiopeia/protocol'
import { PROVEN_ALONE, Visit } from '../src'
import { segmentName } from '../src/file-names'
import {
  answersOf,
  type DamageWorld,
  damageWorld,
  MANIFEST,
  openDamaged,
  type TableParts,
  tablesOf,
} from './damage-world'
import type { MemoryDisk } from './memory-disk'
import { makeCell, type TestClient } from './support'

/** Size of a zeroed area, such as a lost sector. */
const ZEROED_BYTES = 512

let world: DamageWorld
let tables: TableParts[]

beforeAll(async () => {
  world = await damageWorld('close')
  tables = await tablesOf(world.disk)
})

async function withStore<Result>(
  disk: MemoryDisk,
  use: (client: TestClient) => Promise<Result>,
  lines: string[] = [],
): Promise<Result> {
  const client = await openDamaged(disk, {}, lines)
  try {
    return await use(client)
  } finally {
    await client.store.close()
  }
}

/** Checks that opening fails, names the damaged file, and changes no file. */
async function expectRefused(disk: MemoryDisk, what: string | RegExp): Promise<void> {
  const before = new Map(disk.files)
  const error = await withStore(disk, async () => undefined).catch((refusal: unknown) => refusal)
  expect(error).toMatchObject({ code: 'CASSIO_CORRUPT' })
  expect((error as CassioError).message).toMatch(what)
  expect([...disk.files.keys()].sort()).toEqual([...before.keys()].sort())
  for (const [path, bytes] of before) expect(disk.find(path).equals(bytes)).toBe(true)
}

/** Checks that only the keys named by `hides` cannot be read, and that the damage is reported. */
async function expectQuarantined(
  disk: MemoryDisk,
  hides: (key: string) => boolean,
  damaged: readonly TableParts[],
  what?: string,
): Promise<void> {
  const lines: string[] = []
  const numbers = damaged.map(({ entry }) => entry.info.number).sort()
  await withStore(
    disk,
    async (client) => {
      const { failed } = await answersOf(client, world, {})
      for (const key of failed) expect([key, hides(key)]).toEqual([key, true])
      const { damages } = await client.store.verify()
      expect([...new Set(damages.map(({ table }) => table))].sort()).toEqual(numbers)
      const told = client.store.stats().damages
      expect([...new Set(told.map(({ table }) => table))].sort()).toEqual(numbers)
      if (what !== undefined) for (const damage of told) expect(damage.what).toContain(what)
    },
    lines,
  )
  for (const number of numbers) {
    const told = lines.filter((line) => line.includes(`"table":${number},`))
    expect(told.some((line) => line.startsWith('error: damaged block quarantined'))).toBe(true)
  }
}

function hiddenBy(damaged: readonly TableParts[]): (key: string) => boolean {
  return (key) => damaged.some(({ parts }) => parts.at(-1)!.hides(key))
}

function segments(disk: MemoryDisk): string[] {
  return [...disk.files.keys()].filter((path) => path.endsWith('.log')).sort()
}

describe('damage: files', () => {
  test('damage: a table is missing: its keys have no answer, all others do', async () => {
    for (const table of tables) {
      const disk = world.disk.copy()
      disk.files.delete(table.path)
      await expectQuarantined(disk, hiddenBy([table]), [table], 'the file is missing')
    }
  })

  test('damage: two tables are exchanged: neither is taken for the other', async () => {
    for (const [a, b] of [
      [0, 1],
      [0, 2],
      [1, 2],
    ] as const) {
      const disk = world.disk.copy()
      disk.files.set(tables[a]!.path, world.disk.find(tables[b]!.path))
      disk.files.set(tables[b]!.path, world.disk.find(tables[a]!.path))
      const both = [tables[a]!, tables[b]!]
      await expectQuarantined(disk, hiddenBy(both), both)
    }
  })

  test('damage: a table is cut short or longer: all of it is quarantined', async () => {
    for (const table of tables) {
      const whole = world.disk.find(table.path)
      const lengths = [0, 1, 23, 24, 100, whole.length - 97, whole.length - 1]
      const cases = lengths.map((length) => whole.subarray(0, length))
      for (const bytes of [...cases, Buffer.concat([whole, Buffer.alloc(1)])]) {
        const disk = world.disk.copy()
        disk.files.set(table.path, Buffer.from(bytes))
        await expectQuarantined(disk, hiddenBy([table]), [table])
      }
    }
  })

  test('damage: a page of a table is zeros: only what lies there is hidden', async () => {
    for (const table of tables) {
      for (let at = 0; at < table.entry.info.bytes; at += ZEROED_BYTES) {
        const disk = world.disk.copy()
        zero(disk, table.path, at)
        const hit = table.parts.filter(({ from, to }) => from < at + ZEROED_BYTES && at < to)
        const hides = (key: string) => hit.some((part) => part.hides(key))
        await expectQuarantined(disk, hides, [table])
      }
    }
  })

  test('damage: any part of a table: a scan that skips damage has all other keys', async () => {
    const range = { partitions: Array.from({ length: 16 }, (_, i) => i), skipsDamage: true }
    for (const table of tables) {
      for (const { from, hides } of table.parts) {
        const disk = world.disk.copy()
        disk.flipBit(table.path, 8 * (from + 8))
        const found = new Map<string, Buffer>()
        await withStore(disk, ({ store }) =>
          store.scanRange(range, (cell, at) => {
            found.set(
              `${cellKey(cell, at)}`,
              Buffer.from(cell.subarray(at, at + cellSize(cell, at))),
            )
            return Visit.next
          }),
        )
        for (const key of [...world.model.cells.keys()].filter((each) => !hides(each))) {
          expect([key, found.get(key)]).toEqual([key, world.model.read(key)])
        }
      }
    }
  })

  test('damage: the manifest is missing, cut short or zeros: refused', async () => {
    const whole = world.disk.find(MANIFEST)
    for (let length = 0; length < whole.length; length += 1) {
      const disk = world.disk.copy()
      disk.files.set(MANIFEST, whole.subarray(0, length))
      await expectRefused(disk, MANIFEST)
    }
    for (const edit of [
      (disk: MemoryDisk) => disk.files.delete(MANIFEST),
      (disk: MemoryDisk) => zero(disk, MANIFEST, 0),
      (disk: MemoryDisk) => disk.files.set(MANIFEST, Buffer.concat([whole, Buffer.alloc(1)])),
    ]) {
      const disk = world.disk.copy()
      edit(disk)
      await expectRefused(disk, MANIFEST)
    }
  })

  test('damage: a log segment is missing: refused, except for the last, whose loss is undetectable', async () => {
    const paths = segments(world.disk)
    for (const path of paths.slice(0, -1)) {
      const disk = world.disk.copy()
      disk.files.delete(path)
      await expectRefused(disk, /is damaged at byte 0: the file is missing|is missing/)
    }
    const disk = world.disk.copy()
    disk.files.delete(paths.at(-1)!)
    await withStore(disk, async (client) => {
      for (const key of world.lastBatch) expect(() => client.read(key)).not.toThrow()
      expect(client.read('key-20')).toEqual(world.model.read('key-20'))
    })
  })

  test('damage: segments of the log are exchanged, cut short, or zeros in part: refused', async () => {
    const paths = segments(world.disk)
    const exchanged = world.disk.copy()
    exchanged.files.set(paths[0]!, world.disk.find(paths[1]!))
    exchanged.files.set(paths[1]!, world.disk.find(paths[0]!))
    await expectRefused(exchanged, /its header says that it is segment/)
    for (const path of paths.slice(0, -1)) {
      const whole = world.disk.find(path)
      for (let length = 0; length < whole.length; length += 29) {
        const disk = world.disk.copy()
        disk.files.set(path, whole.subarray(0, length))
        await expectRefused(disk, path)
      }
      for (let at = 0; at < whole.length; at += ZEROED_BYTES) {
        const disk = world.disk.copy()
        zero(disk, path, at)
        await expectRefused(disk, path)
      }
    }
  })
})

describe('damage: an older manifest is put back', () => {
  test('damage: older manifest, newer segments: refused, no file is removed', async () => {
    const disk = world.disk.copy()
    const client = await openDamaged(disk)
    const older = disk.find(MANIFEST)
    await client.store.flush()
    await client.write(makeCell({ key: 'newer', ms: 99_999 }))
    await client.store.close()
    disk.files.set(MANIFEST, older)
    await expectRefused(disk, /the manifest is older/)
  })

  test('damage: older manifest, older segments gone: refused, no file is removed', async () => {
    const disk = world.disk.copy()
    const older = disk.find(MANIFEST)
    const client = await openDamaged(disk)
    await client.store.flush()
    await client.write(makeCell({ key: 'newer', ms: 99_999 }))
    const kept = segments(disk).at(-1)!
    await client.store.close()
    disk.files.set(MANIFEST, older)
    // Either the header of the kept segment shows that the manifest is older, or the earlier
    // segments are missing.
    const number = Number(kept.slice(-20, -4))
    expect(kept).toContain(segmentName(number))
    await expectRefused(disk, /is missing|is older/)
  })

  test('damage: older manifest, tables merged since: quarantined, no file is removed', async () => {
    const disk = world.disk.copy()
    const older = disk.find(MANIFEST)
    const merging = await openDamaged(disk, { proof: PROVEN_ALONE })
    await merging.store.compact()
    await merging.store.close()
    const compacted = disk.find(MANIFEST)
    const logless = disk.copy()
    for (const path of segments(logless)) logless.files.delete(path)
    logless.files.set(MANIFEST, older)
    const before = [...logless.files.keys()].sort()
    await withStore(logless, async (client) => {
      // The missing log cannot be detected, but every read of a key in the tables fails.
      expect(client.store.stats().damages.map(({ what }) => what)).toEqual(
        tables.map(() => 'the file is missing'),
      )
      for (const { entry } of tables) {
        expect(() => client.read(entry.info.first.key)).toThrow(/is damaged/)
      }
      await client.write(makeCell({ key: 'written meanwhile', ms: 99_999 }))
      await client.store.flush()
      expect(client.read('written meanwhile')).toBeDefined()
    })
    for (const path of before) expect(logless.files.has(path)).toBe(true)
    // The right manifest can still be restored.
    logless.files.set(MANIFEST, compacted)
    await withStore(logless, async (client) => {
      await answersOf(client, world, { mayPurge: true })
    })
  })
})

describe('damage: compaction', () => {
  /** Writes four runs of similar size, which compaction merges at once. */
  async function overwrite(client: TestClient, from: number): Promise<void> {
    for (let round = from; round < from + 4; round += 1) {
      for (let i = 0; i < 12; i += 1) {
        const value = `round ${round} `.repeat(6)
        await client.write(makeCell({ key: `more-${i}`, ms: 20_000 + round * 100 + i, value }))
      }
      await client.store.flush()
    }
  }

  test('damage: a damaged table is reported and left alone, and the others are merged', async () => {
    for (const table of tables) {
      const disk = world.disk.copy()
      // Damages the first block, which every merge of this table reads.
      disk.flipBit(table.path, 8 * (table.parts[1]!.from + 30))
      const lines: string[] = []
      const client = await openDamaged(disk, { proof: PROVEN_ALONE }, lines)
      await overwrite(client, 0)
      // The first merge finds the damage. The next one leaves the table out.
      await client.store.compact().catch((error: CassioError) => {
        expect(error.code).toBe('CASSIO_CORRUPT')
      })
      await client.store.compact()
      const { compactions, damages, runs } = client.store.stats()
      expect(compactions).toBeGreaterThan(0)
      expect(damages).toHaveLength(1)
      expect(damages[0]).toMatchObject({ table: table.entry.info.number, at: table.parts[1]!.from })
      expect(runs).toBeLessThan(5)
      expect(lines.filter((line) => line.includes('damaged block quarantined'))).toHaveLength(1)
      // The file stays, because an operator may have another copy of the block.
      expect(disk.files.has(table.path)).toBe(true)
      for (let i = 0; i < 12; i += 1) {
        expect(client.read(`more-${i}`)?.toString('latin1')).toContain('round 3')
      }
      const { failed } = await answersOf(client, world, { asyncFirst: true, mayPurge: true })
      for (const key of failed) expect([key, table.parts[1]!.hides(key)]).toEqual([key, true])
      expect(failed.size).toBeGreaterThan(0)
      await client.store.close()
    }
  })

  test('damage: in a table of tombstones: what they covered never comes back', async () => {
    const deletes = tables.find(({ entry }) => entry.info.kind === 2)!
    const covered = [...world.model.cells.keys()].filter(
      (key) => deletes.parts[1]!.hides(key) && world.model.read(key)![6] === 1,
    )
    expect(covered.length).toBeGreaterThan(0)
    const disk = world.disk.copy()
    disk.flipBit(deletes.path, 8 * (deletes.parts[1]!.from + 30))
    const client = await openDamaged(disk, { proof: PROVEN_ALONE })
    await overwrite(client, 0)
    for (let i = 0; i < 3; i += 1) await client.store.compact().catch(() => {})
    await client.store.close()
    // They stay deleted after a restart too, when the store has to find the damage again.
    await withStore(disk, async (again) => {
      for (const key of covered) {
        let found: Buffer | undefined
        try {
          found = again.read(key)
        } catch (error) {
          expect(error).toMatchObject({ code: 'CASSIO_CORRUPT' })
          continue
        }
        expect(found === undefined || found[6] === 1).toBe(true)
      }
    })
  })

  test('damage: found by a scan: quarantined and reported, as by a read', async () => {
    const [table] = tables
    const disk = world.disk.copy()
    disk.flipBit(table!.path, 8 * (table!.parts[2]!.from + 30))
    const lines: string[] = []
    await withStore(
      disk,
      async (client) => {
        await expect(client.all()).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
        expect(client.store.stats().damages).toMatchObject([
          { table: table!.entry.info.number, at: table!.parts[2]!.from },
        ])
      },
      lines,
    )
    expect(lines.filter((line) => line.includes('damaged block quarantined'))).toHaveLength(1)
  })
})

function zero(disk: MemoryDisk, path: string, at: number): void {
  const bytes = Buffer.from(disk.find(path))
  bytes.fill(0, at, Math.min(bytes.length, at + ZEROED_BYTES))
  disk.files.set(path, bytes)
}
