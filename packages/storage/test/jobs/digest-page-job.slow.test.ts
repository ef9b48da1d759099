import { KeyedRandom } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { deepTest } from '../../../../test/tiers'
import type { DigestPageRequest } from '../../src'
import type { DigestPageResult, TableDamage, TableRef } from '../../src/jobs/job'
import { BlockReader } from '../../src/table/block'
import { OpenedBlock, openTableFile, readIndex } from '../../src/table/table-file'
import { digestsIn, leavesOver, request } from '../digest/digest-support'
import { makeCell } from '../support'
import {
  DIRECTORY,
  type Entry,
  entry,
  JobWorld,
  newestOf,
  SETTINGS,
  TableKind,
  tablePath,
} from './job-world'

const CUTOFF_MS = 1_000

/** Runs a job for each page of a full digest. */
async function digest(
  world: JobWorld,
  tables: readonly TableRef[],
  partitions: number[],
  bytesPerSecondMax = 0,
) {
  const memory = { bytes: new Uint8Array(0), partitions: new Uint32Array(0) }
  const job = {
    type: 'digest-page',
    directory: DIRECTORY,
    tables,
    memory,
    bytesPerSecondMax,
  } as const
  const damages: TableDamage[] = []
  const digestPage = async (asked: DigestPageRequest) => {
    const result = await world.run<DigestPageResult>({ ...asked, ...job })
    damages.push(...result.damages)
    return result.page
  }
  return { digests: await digestsIn({ digestPage }, request(CUTOFF_MS, 0, partitions)), damages }
}

function expected(lists: readonly (readonly Entry[])[], partitions: readonly number[]) {
  const newest = [...newestOf(lists).values()]
  return partitions.map((partition) => {
    const cells = newest.filter((each) => each.partition === partition).map(({ cell }) => cell)
    return { partition, leaves: leavesOver(cells, CUTOFF_MS, 0), damaged: false }
  })
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, i) => from + i)
}

function values(partition: number, count: number, bytes: number, ms = 1): Entry[] {
  return range(0, count).map((i) => {
    const value = Buffer.alloc(bytes, i)
    return entry(makeCell({ key: `k${partition}-${1_000 + i}`, ms, value }), partition)
  })
}

interface Block {
  readonly at: number
  readonly bytes: number
  /** Partitions that have cells in the block. */
  readonly partitions: ReadonlySet<number>
}

async function blocksOf(world: JobWorld, { info }: TableRef): Promise<Block[]> {
  const { disk } = world.node.ports
  const path = tablePath(info.number)
  const { file, layout } = await openTableFile(disk, path, info)
  const index = await readIndex(file!, layout!)
  if (typeof index === 'string') throw new Error(index)
  await file!.close()
  const whole = await disk.readFile(path)
  return range(0, index.blocks).map((block) => {
    const at = index.offset(block)
    const bytes = index.frameBytes(block)
    const opened = new OpenedBlock()
    expect(opened.open(whole, at, at + bytes, layout!.seed, at)).toBeUndefined()
    const reader = new BlockReader()
    reader.open(opened.bytes, opened.base, opened.length)
    const partitions = new Set<number>()
    do partitions.add(reader.partition)
    while (reader.next())
    return { at, bytes, partitions }
  })
}

describe('digest job', () => {
  testSeeds('digest job: random tables and partitions: as one by one', 60, async (seed) => {
    const world = new JobWorld(seed)
    const random = new KeyedRandom(seed, 'digest job')
    await world.sim.run(async () => {
      const lists: Entry[][] = []
      const tables: TableRef[] = []
      const partitions = 1 + random.below(40)
      const valueBytes = [10, 200, 6_000][random.below(3)]!
      for (let table = 0; table < 1 + random.below(6); table += 1) {
        const tombstone = random.chance(0.3)
        const made = range(0, 1 + random.below(120)).map(() => {
          const key = `k${random.below(200)}`
          const value = tombstone ? '' : Buffer.alloc(random.below(valueBytes), 1)
          const ms = 1 + random.below(1_100)
          const cell = makeCell({ key, ms, counter: table, value, tombstone })
          return entry(cell, keyHash(Buffer.from(key), 0, key.length) % partitions)
        })
        const list = [...newestOf([made]).values()]
        lists.push(list)
        const kind = tombstone ? TableKind.tombstones : TableKind.data
        const ref = await world.writeTable(kind, list)
        const dead = random.chance(0.2) ? list[random.below(list.length)] : undefined
        tables.push({ ...ref, after: dead })
        if (dead !== undefined) lists[table] = list.filter((each) => isAbove(each, dead))
      }
      const share = random.below(101) / 100
      const asked = range(0, partitions + 3).filter(() => random.chance(share))
      const { digests, damages } = await digest(world, tables, asked)
      expect(digests).toEqual(expected(lists, asked))
      expect(damages).toEqual([])
    })
  })

  test('digest job: 1,024 partitions, 3 with cells: reads no more than for these', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const cells = [3, 700, 1_000].flatMap((partition) => values(partition, 5, 20))
      const table = await world.writeTable(TableKind.data, cells)
      const before = world.node.disk.ioCalls
      await digest(world, [table], [3, 700, 1_000])
      const callsOfThree = world.node.disk.ioCalls - before
      const { digests } = await digest(world, [table], range(0, 1_024))
      expect(world.node.disk.ioCalls - before).toBe(2 * callsOfThree)
      expect(digests).toEqual(expected([cells], range(0, 1_024)))
      await digest(world, [table], range(4, 700))
      await digest(world, [], range(4, 700))
    })
  })

  test('digest job: some of many partitions: what lies between is not read', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const cells = range(0, 40).flatMap((partition) => values(partition, 100, 500))
      const table = await world.writeTable(TableKind.data, cells)
      const asked = [2, 20, 37]
      const { digests } = await digest(world, [table], asked)
      expect(digests).toEqual(expected([cells], asked))
      // With a limit of bytes per second, the time shows how much the job reads.
      const beganMs = world.sim.nowMs
      await digest(world, [table], asked, 1_000_000)
      expect(world.sim.nowMs - beganMs).toBeGreaterThan(150)
      expect(world.sim.nowMs - beganMs).toBeLessThan(600)
      expect(table.info.bytes).toBeGreaterThan(2_000_000)
    })
  })

  deepTest(
    'digest job: each block of a table damaged in turn: reports the partitions with cells in it',
    async () => {
      const world = new JobWorld(1)
      await world.sim.run(async () => {
        // Some partitions share a block, some fill several, and one ends exactly at the end of a
        // block.
        const sizes = [3, 30, 2, 1, 4, 9, 1, 1, 40, 2]
        const cells = sizes.flatMap((count, i) => values(i * 3, count, 90))
        const others = range(0, 30).flatMap((partition) => values(partition, 2, 10, 2))
        const other = await world.writeTable(TableKind.data, others)
        const asked = range(0, 30)
        const right = expected([cells, others], asked)
        // `blocksOf` reads the index of format 1.
        const table = await world.writeTable(TableKind.data, cells, { ...SETTINGS, format: 1 })
        const blocks = await blocksOf(world, table)
        expect(blocks.length).toBeGreaterThan(10)
        // Checks that one partition really ends at the end of a block.
        expect(
          blocks.some(
            ({ partitions }, i) => i > 0 && isDisjoint(partitions, blocks[i - 1]!.partitions),
          ),
        ).toBe(true)
        for (const { at, bytes, partitions } of blocks) {
          await world.flipByte(table.info.number, at + 40)
          const { digests, damages } = await digest(world, [table, other], asked)
          expect(damages).toMatchObject([{ table: table.info.number, at, bytes }])
          for (const [i, found] of digests.entries()) {
            const { partition, damaged, leaves } = found
            if (partitions.has(partition)) expect([partition, damaged]).toEqual([partition, true])
            // A partition without cells in the table may be reported as damaged or not.
            else if (sizes[partition / 3] !== undefined) expect(damaged).toBe(false)
            if (damaged) expect(leaves.some(Boolean)).toBe(false)
            else expect(found).toEqual(right[i])
          }
          await world.flipByte(table.info.number, at + 40)
        }
        const sound = await digest(world, [table, other], asked)
        expect(sound).toEqual({ digests: right, damages: [] })
      })
    },
  )

  test('digest job: a table is lost: all partitions between its ends, no others', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const cells = range(5, 9).flatMap((partition) => values(partition, 9, 90))
      const others = range(0, 20).flatMap((partition) => values(partition, 2, 10))
      const lost = await world.writeTable(TableKind.data, cells)
      const other = await world.writeTable(TableKind.data, others)
      await world.node.ports.disk.unlink(tablePath(lost.info.number))
      const { digests, damages } = await digest(world, [lost, other], range(0, 20))
      const right = expected([others], range(0, 20))
      for (const found of digests) {
        const isBetween = found.partition >= 5 && found.partition < 9
        if (isBetween) expect(found.damaged).toBe(true)
        else expect(found).toEqual(right[found.partition])
      }
      const what = expect.stringContaining('missing')
      expect(damages).toMatchObject([{ table: lost.info.number, at: 0, what }])
    })
  })

  test('digest job: cancelled, or the disk fails: says so, and leaves no file open', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const table = await world.writeTable(TableKind.data, values(1, 200, 100))
      const running = digest(world, [table], [1])
      world.worker.cancel()
      await expect(running).rejects.toMatchObject({ code: 'ECANCELED' })
      world.node.disk.faults.failCall(world.node.disk.ioCalls + 3, 'EIO', { permanent: true })
      await expect(digest(world, [table], [1])).rejects.toMatchObject({ code: 'EIO' })
    })
  })
})

function isAbove(a: Entry, b: Entry): boolean {
  return a.partition - b.partition > 0 || (a.partition === b.partition && a.key.compare(b.key) > 0)
}

function isDisjoint(a: ReadonlySet<number>, b: ReadonlySet<number>): boolean {
  return [...a].every((each) => !b.has(each))
}
