import { testSeeds } from '../../../../test/seed'
import type { JobResult, PurgeJob, TableRef } from '../../src/jobs/job'
import { comparePositions } from '../../src/table/position'
import { OpenedBlock, openTableFile } from '../../src/table/table-file'
import {
  described,
  type Entry,
  entry,
  JobWorld,
  newestOf,
  SETTINGS,
  TableKind,
  tablePath,
} from '../jobs/job-world'
import { makeCell } from '../support'

function stamp(ms: number, counter = 0): Buffer {
  return makeCell({ key: 'k', ms, counter }).subarray(8, 24)
}

function tombstone(key: string | Buffer, ms: number, partition?: number): Entry {
  return entry(makeCell({ key, ms, tombstone: true }), partition)
}

function value(key: string | Buffer, ms: number, partition?: number): Entry {
  return entry(makeCell({ key, ms, value: 'v' }), partition)
}

interface Case {
  readonly name: string
  readonly goes: boolean
  readonly proofs?: PurgeJob['proofs']
  readonly memory?: Buffer
  /** Cells of a data table, and the position from which on they are valid. */
  readonly data?: readonly Entry[]
  readonly after?: Entry
  readonly filter?: false
  /** Whether a block of the table is damaged. */
  readonly isDamaged?: true
  readonly isExact?: true
}

const APPLIED_STAYS = { isExact: true, goes: false } as const

/** The conditions that decide on the tombstone of key 'm' with stamp 10 in partition 1. */
const CASES: readonly Case[] = [
  { name: 'no data, all proven', goes: true },
  { name: 'none proven', proofs: 'none', goes: false },
  { name: 'proof reaches its stamp', proofs: Buffer.concat([stamp(0), stamp(10)]), goes: true },
  { name: 'proof is just older', proofs: Buffer.concat([stamp(99), stamp(9, 9)]), goes: false },
  { name: 'no proof of its partition', proofs: stamp(99), goes: false },
  { name: 'memory is newer', memory: stamp(10, 1), goes: true },
  { name: 'memory has its stamp', memory: stamp(10), goes: false },
  { name: 'memory is older', memory: stamp(9), goes: false },
  { name: 'older cell of the key', data: [value('m', 9, 1)], goes: false },
  { name: 'cell with its stamp', data: [value('m', 10, 1)], goes: false },
  { name: 'newer cell of the key only', data: [value('m', 11, 1)], goes: true },
  {
    name: 'newer cell of the key, older ones of others',
    data: [value('a', 1, 1), value('m', 11, 1), value('z', 1, 1)],
    goes: false,
  },
  { name: 'older cells before it', data: [value('a', 1, 1), value('l', 1, 1)], goes: true },
  { name: 'older cells behind it', data: [value('n', 1, 1), value('z', 1, 1)], goes: true },
  { name: 'the key in another partition', data: [value('m', 1, 2)], goes: true },
  { name: 'older cells around it', data: [value('a', 1, 1), value('z', 1, 1)], goes: true },
  {
    name: 'older cells around it, no filter',
    data: [value('a', 1, 1), value('z', 1, 1)],
    filter: false,
    goes: false,
  },
  {
    name: 'applied, and the filter errs',
    data: [value('a', 1, 1), value('l\u00ff', 1, 1), value('m\0', 1, 1)],
    filter: false,
    isExact: true,
    goes: true,
  },
  {
    name: 'applied, and a newer cell of the key among older ones',
    data: [value('a', 1, 1), value('m', 11, 1), value('z', 1, 1)],
    isExact: true,
    goes: true,
  },
  { name: 'applied, and a cell with its stamp', data: [value('m', 10, 1)], ...APPLIED_STAYS },
  {
    name: 'applied, the filter errs, and the block is damaged',
    data: [value('a', 1, 1), value('z', 1, 1)],
    filter: false,
    isDamaged: true,
    ...APPLIED_STAYS,
  },
  {
    name: 'older cell, dead already',
    data: [value('a', 1, 1), value('m', 1, 1), value('z', 1, 1)],
    after: value('m', 1, 1),
    goes: true,
  },
  {
    name: 'older cell, alive behind a dead part',
    data: [value('a', 1, 1), value('m', 1, 1), value('z', 1, 1)],
    after: value('l', 1, 1),
    goes: false,
  },
]

async function damageFilter(world: JobWorld, { info }: TableRef): Promise<void> {
  const opening = await openTableFile(world.node.ports.disk, tablePath(info.number), info)
  const { filterAt, filterBytes } = opening.layout!
  await opening.file!.close()
  await world.flipByte(info.number, filterAt + filterBytes - 1)
}

/** An applied job whose 600 keys were all written again, so no filter excludes any of them. */
async function rewrittenJob(world: JobWorld): Promise<PurgeJob> {
  const keys = Array.from({ length: 600 }, (_, i) => `key-${i}`)
  const tombstones = keys.map((key) => tombstone(key, 5))
  const values = [value('old', 1), ...keys.map((key) => value(key, 6))]
  const inputs = [await world.writeTable(TableKind.tombstones, tombstones)]
  const data = [await world.writeTable(TableKind.data, values)]
  return appliedJob(world, inputs, data)
}

function appliedJob(world: JobWorld, inputs: TableRef[], data: TableRef[]): PurgeJob {
  const conditions = { data, proofs: 'all', memtableMinStamp: undefined } as const
  return { ...world.writing, ...conditions, type: 'purge', inputs, isExact: true }
}

/** Calls `onRead` before each read of a table. @returns the handles of it that are open. */
function watchTable(world: JobWorld, { info }: TableRef, onRead: (offset: number) => void) {
  const { disk } = world.node.ports
  const open = disk.open.bind(disk)
  const handles = new Set<object>()
  jest.spyOn(disk, 'open').mockImplementation(async (path, mode) => {
    const file = await open(path, mode)
    if (path !== tablePath(info.number)) return file
    const [read, close] = [file.read.bind(file), file.close.bind(file)]
    handles.add(file)
    file.read = async (target, offset) => {
      onRead(offset)
      return read(target, offset)
    }
    file.close = () => {
      handles.delete(file)
      return close()
    }
    return file
  })
  return handles
}

describe('purge job', () => {
  test.each(CASES)('purge job: $name: purges $goes', async (given) => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const subject = tombstone('m', 10, 1)
      const inputs = [await world.writeTable(TableKind.tombstones, [subject])]
      const data: TableRef[] = []
      if (given.data !== undefined) {
        const ref = await world.writeTable(TableKind.data, given.data)
        const { after } = given
        data.push({ ...ref, after: after && { partition: after.partition, key: after.key } })
        if (given.filter === false) await damageFilter(world, ref)
        if (given.isDamaged) await world.flipByte(ref.info.number, 50)
      }
      const job: PurgeJob = {
        ...world.writing,
        type: 'purge',
        inputs,
        data,
        proofs: given.proofs ?? 'all',
        memtableMinStamp: given.memory,
        isExact: given.isExact === true,
      }
      const result = await world.run<JobResult>(job)
      expect(result.purged).toBe(given.goes ? 1 : 0)
      const { purgedMaxStamp } = result
      expect(purgedMaxStamp && Buffer.from(purgedMaxStamp)).toEqual(
        given.goes ? stamp(10) : undefined,
      )
      const kept = await world.readAll(result.tables, TableKind.tombstones)
      expect(described(kept)).toEqual(given.goes ? [] : described([subject]))
    })
  })

  testSeeds(
    'purge job: any tables: keeps what covers, purges most of the rest',
    40,
    async (seed) => {
      const world = new JobWorld(seed)
      const random = world.sim.random('tables')
      await world.sim.run(async () => {
        const keys = 20 + random.below(400)
        const lists = Array.from({ length: 1 + random.below(4) }, () =>
          Array.from({ length: 1 + random.below(300) }, () =>
            tombstone(`key-${random.below(keys)}`, 1 + random.below(50)),
          ),
        ).map((list) => [...newestOf([list]).values()])
        const inputs: TableRef[] = []
        for (const list of lists) inputs.push(await world.writeTable(TableKind.tombstones, list))
        const data: TableRef[] = []
        const values: Entry[] = []
        for (let i = random.below(6); i > 0; i -= 1) {
          const floor = random.below(60)
          const made = Array.from({ length: 1 + random.below(100) }, () =>
            value(`key-${random.below(keys)}`, 1 + floor + random.below(20)),
          )
          const list = [...newestOf([made]).values()]
          values.push(...list)
          data.push(await world.writeTable(TableKind.data, list))
        }
        const job: PurgeJob = {
          ...world.writing,
          type: 'purge',
          inputs,
          data,
          proofs: 'all',
          memtableMinStamp: undefined,
          isExact: seed % 2 === 0,
        }
        const result = await world.run<JobResult>(job)
        const kept = await world.readAll(result.tables, TableKind.tombstones)
        const all = [...newestOf(lists).values()]
        const covers = ({ partition, key, cell }: Entry) =>
          values.some(
            (each) =>
              each.partition === partition &&
              each.key.equals(key) &&
              each.cell.readUIntBE(8, 6) <= cell.readUIntBE(8, 6),
          )
        const needed = all.filter(covers)
        const keptNow = new Set(described(kept))
        expect(described(needed).filter((each) => !keptNow.has(each))).toEqual([])
        expect(result.purged).toBe(all.length - kept.length)
        if (job.isExact) expect(kept.length).toBe(needed.length)
        // Another job may keep more tombstones than necessary: those of keys with a newer cell in a
        // table that also has older cells, and those that a filter reports wrongly.
        const excusable = all.filter(({ partition, key }) =>
          values.some((each) => each.partition === partition && each.key.equals(key)),
        )
        expect(kept.length).toBeLessThanOrEqual(excusable.length + 4 + all.length * 0.1)
      })
    },
  )

  testSeeds('purge job: applied, tables of any kind: keeps just what covers', 12, async (seed) => {
    const world = new JobWorld(seed)
    const random = world.sim.random('tables')
    // Many keys lie between another key and the one that a probe seeks in its place.
    const parts = ['00', '01', 'fe', 'ff', 'ff'.repeat(8)].map((hex) => Buffer.from(hex, 'hex'))
    const draw = (make: typeof value, count: number) => {
      const made = Array.from({ length: count }, () => {
        const key = Array.from({ length: 1 + random.below(3) }, () => parts[random.below(5)]!)
        return make(Buffer.concat(key), 1 + random.below(9), random.below(4))
      })
      return [...newestOf([made]).values()].sort(comparePositions)
    }
    await world.sim.run(async () => {
      const tombstones = draw(tombstone, 1 + random.below(300))
      const data: TableRef[] = []
      const visible: Entry[] = []
      for (let i = 0; i < 3; i += 1) {
        const values = draw(value, 1 + random.below(400))
        const ref = await world.writeTable(TableKind.data, values, {
          ...SETTINGS,
          filterBitsPerKey: random.below(3),
          compression: random.below(2) === 0 ? 'none' : 'deflate',
          ...(random.below(2) === 0 ? { pieceBytes: 128 } : { format: 1 }),
        })
        const dead = random.below(2) * random.below(values.length)
        const hidden = Uint32Array.from([0, 1, 2, 3].filter(() => random.below(4) === 0))
        data.push({ ...ref, after: values[dead - 1], hidden })
        visible.push(...values.slice(dead).filter(({ partition }) => !hidden.includes(partition)))
      }
      const inputs = [await world.writeTable(TableKind.tombstones, tombstones)]
      const { tables } = await world.run<JobResult>(appliedJob(world, inputs, data))
      const msOf = ({ cell }: Entry) => cell.readUIntBE(8, 6)
      const needed = tombstones.filter((dead) =>
        visible.some((each) => comparePositions(each, dead) === 0 && msOf(each) <= msOf(dead)),
      )
      const kept = await world.readAll(tables, TableKind.tombstones)
      expect(described(kept)).toEqual(described(needed))
    })
  })

  test('purge job: all keys were written again: few blocks are verified twice', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const job = await rewrittenJob(world)
      const opened = jest.spyOn(OpenedBlock.prototype, 'open')
      expect((await world.run<JobResult>(job)).purged).toBe(600)
      const blocks = job.inputs[0]!.info.blocks + job.data[0]!.info.blocks
      expect(opened.mock.calls.length).toBeLessThan(2 * blocks)
      opened.mockRestore()
    })
  })

  test('purge job: bytes per second are limited: so are its reads of data', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const job = await rewrittenJob(world)
      const { clock } = world.node.ports
      const startedMs = clock.monotonicMs()
      await world.run({ ...job, bytesPerSecondMax: job.data[0]!.info.bytes / 10 })
      expect(clock.monotonicMs() - startedMs).toBeGreaterThan(9_000)
    })
  })

  test('purge job: cancelled while it reads data: stops, and closes the table', async () => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const job = await rewrittenJob(world)
      let reads = 0
      const handles = watchTable(world, job.data[0]!, () => {
        reads += 1
        if (reads === 10) world.worker.cancel()
      })
      await expect(world.run(job)).rejects.toMatchObject({ code: 'ECANCELED' })
      expect(reads).toBeLessThan(13)
      expect(handles.size).toBe(0)
    })
  })

  test.each(['a bad sector', 'a damaged index'])(
    'purge job: data with %s: keeps the tombstones, and does not read it again',
    async (fault) => {
      const world = new JobWorld(1)
      await world.sim.run(async () => {
        const job = await rewrittenJob(world)
        const { info } = job.data[0]!
        const opening = await openTableFile(world.node.ports.disk, tablePath(info.number), info)
        await opening.file!.close()
        const { indexAt } = opening.layout!
        if (fault === 'a damaged index') await world.flipByte(info.number, indexAt)
        let reads = 0
        const handles = watchTable(world, job.data[0]!, (offset) => {
          const isBadSector = offset < SETTINGS.blockBytes
          if (fault === 'a bad sector' ? isBadSector : offset === indexAt) reads += 1
          if (isBadSector) throw Object.assign(new Error('bad sector'), { code: 'EIO' })
        })
        expect((await world.run<JobResult>(job)).purged).toBe(0)
        expect(reads).toBeLessThanOrEqual(2)
        expect(handles.size).toBe(0)
      })
    },
  )

  test('purge job: each I/O call fails: nothing is reported, nothing left', async () => {
    for (let call = 1; ; call += 1) {
      const world = new JobWorld(call)
      const { sim, node } = world
      const job = await sim.run(async (): Promise<PurgeJob> => {
        const some = Array.from({ length: 80 }, (_, i) => tombstone(`k${i}`, 5))
        const inputs = [await world.writeTable(TableKind.tombstones, some)]
        const data = [
          await world.writeTable(
            TableKind.data,
            some.map(({ key }) => value(`${key}`, 4)),
          ),
        ]
        const proofs = 'all'
        return {
          ...world.writing,
          type: 'purge',
          inputs,
          data,
          proofs,
          memtableMinStamp: undefined,
          isExact: true,
        }
      })
      const before = world.tableFiles()
      const last = node.disk.ioCalls + call
      node.disk.faults.failCall(last, 'EIO')
      const result = await sim.run(world.run<JobResult>(job).catch(() => undefined))
      const reported = (result?.tables ?? []).map(({ number }) => tablePath(number))
      expect(world.tableFiles().sort()).toEqual([...before, ...reported].sort())
      if (node.disk.ioCalls < last) {
        expect(reported.length).toBeGreaterThan(1)
        break
      }
    }
  })
})
