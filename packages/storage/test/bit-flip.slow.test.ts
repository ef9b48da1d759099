import type { CassioError } from '@cassiopeia/protocol'
import { IS_EXHAUSTIVE } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import {
  answersOf,
  type DamageWorld,
  damageWorld,
  type Leniency,
  MANIFEST,
  openDamaged,
  tablesOf,
} from './damage-world'
import { eachBit } from './each-bit'
import type { MemoryDisk } from './memory-disk'
import type { TestClient } from './support'

const TIMEOUT_MS = 3_600_000

async function withStore<Result>(
  disk: MemoryDisk,
  use: (client: TestClient) => Promise<Result>,
): Promise<Result> {
  const client = await openDamaged(disk)
  try {
    return await use(client)
  } finally {
    await client.store.close()
  }
}

async function expectRefused(disk: MemoryDisk, path: string): Promise<void> {
  const error = await withStore(disk, async () => undefined).catch((refusal: unknown) => refusal)
  expect(error).toMatchObject({ code: 'CASSIO_CORRUPT' })
  expect((error as CassioError).message).toContain(path)
}

/** Opens the store and checks that reads fail only for keys that `hides` names. */
async function expectAnswers(
  world: DamageWorld,
  disk: MemoryDisk,
  hides: (key: string) => boolean,
  leniency: Leniency = {},
): Promise<void> {
  await withStore(disk, async (client) => {
    const { failed } = await answersOf(client, world, leniency)
    for (const key of failed) if (!hides(key)) throw new Error(`${key} was sound, but not answered`)
    if (failed.size > 0) expect(client.store.stats().damages).not.toEqual([])
  })
}

function logPaths(disk: MemoryDisk): string[] {
  return [...disk.files.keys()].filter((path) => path.endsWith('.log')).sort()
}

function report(what: string, tried: number): void {
  if (IS_EXHAUSTIVE) process.stderr.write(`${what}: ${tried} bits\n`)
}

describe('bit flips', () => {
  test("bit flips: the test's store: has a file of every kind", async () => {
    const world = await damageWorld('crash')
    const tables = await tablesOf(world.disk)
    expect(tables.map(({ entry }) => entry.info.kind)).toEqual([1, 1, 2])
    expect(tables.every(({ parts }) => parts.length > 3)).toBe(true)
    expect(logPaths(world.disk).length).toBeGreaterThan(2)
    expect(world.disk.files.has(MANIFEST)).toBe(true)
    await expectAnswers(world, world.disk, () => false)
  })

  test.each([1, 2])(
    'bit flips: a table: the damaged part is quarantined, all else is answered, verify finds it (format %d)',
    async (format) => {
      const world = await damageWorld('close', format)
      const tables = await tablesOf(world.disk)
      expect(tables.map(({ entry }) => entry.info.format ?? 1)).toEqual([1, format, format])
      for (const { path, parts, entry } of format === 2 ? tables.slice(1) : tables) {
        const tried = await eachBit(entry.info.bytes, byTier(211, 17), async (bit) => {
          const disk = world.disk.copy()
          disk.flipBit(path, bit)
          const part = parts.find(({ from, to }) => from <= bit >>> 3 && bit >>> 3 < to)!
          await expectAnswers(world, disk, part.hides, { asyncFirst: bit % 2 === 1 })
          const { damages } = await withStore(disk, (client) => client.store.verify())
          expect(damages.map(({ table }) => table)).toContain(entry.info.number)
        })
        report(`table ${entry.info.number} of kind ${entry.info.kind}`, tried)
      }
    },
    TIMEOUT_MS,
  )

  for (const end of ['close', 'crash'] as const) {
    test(
      `bit flips: the commit log: refused, except for a tail that a crash may have torn (${end})`,
      async () => {
        const world = await damageWorld(end)
        const paths = logPaths(world.disk)
        for (const path of paths) {
          const { length } = world.disk.find(path)
          let cut = 0
          const tried = await eachBit(length, byTier(29, 5), async (bit) => {
            const disk = world.disk.copy()
            disk.flipBit(path, bit)
            const inTail = path === paths.at(-1) && bit >>> 3 >= tailAt(world.disk.find(path), end)
            if (!inTail) {
              await expectRefused(disk, path)
              return
            }
            cut += 1
            const lastMayBeLost = end === 'crash'
            await expectAnswers(world, disk, () => false, { lastMayBeLost })
          })
          expect(cut > 0).toBe(path === paths.at(-1))
          report(`${path} (${end})`, tried)
        }
      },
      TIMEOUT_MS,
    )
  }

  test('bit flips: the manifest: refused', async () => {
    const world = await damageWorld('close')
    const tried = await eachBit(world.disk.find(MANIFEST).length, byTier(7, 1), async (bit) => {
      const disk = world.disk.copy()
      disk.flipBit(MANIFEST, bit)
      await expectRefused(disk, MANIFEST)
    })
    report(MANIFEST, tried)
  })
})

/** Offset of the last batch of a segment. After a clean close that is the empty one. */
function tailAt(segment: Buffer, end: 'close' | 'crash'): number {
  return end === 'close' ? segment.length - 24 : segment.lastIndexOf('CLBT')
}
