import { KeyedRandom } from '@cassiopeia/env'
import { cellKey } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import {
  BloatedRows,
  CellList,
  type CellRange,
  type CellSource,
  PAGE_LIMITS,
  type PartitionRead,
  type PartitionSnapshot,
  RowTrimmer,
  type RowWrite,
  readPartitionPage,
  tombstoneOfKey,
  trimmedPrefixBytes,
} from '../../src/rows'
import { CassandraModel, isInRange } from '../cassandra-model'
import { TINY_PAGES } from '../memory-tables'
import { ALL_ROWS, int, linesOf, readPages } from './random-writes'
import { cellOf, deletion, drawWrite, rowsFrom, update, WIDE, WIDE_KEY } from './wide-writes'

const ALL: PartitionRead = {
  table: WIDE,
  partitionKey: WIDE_KEY,
  ranges: [ALL_ROWS],
  isReverse: false,
  after: undefined,
  rowsMax: 1,
}

function times<T>(length: number, make: (i: number) => T): T[] {
  return Array.from({ length }, (_, i) => make(i))
}

function element(c: number, time: number, key: number): RowWrite {
  const column = WIDE.columnsByName.get('m')!.number
  const entry = { kind: 'element', column, path: int(key), value: int(time), expiry: 0 } as const
  return { ...update(c, time), entries: [entry] }
}

function rowDeletion(c: number, time: number): RowWrite {
  return { ...update(c, time), entries: [{ kind: 'delete' }] }
}

function listOf(writes: readonly RowWrite[]): CellList {
  return new CellList(writes.map(cellOf))
}

function expected(writes: readonly RowWrite[], read: PartitionRead, count?: number): string[] {
  const model = new CassandraModel()
  model.apply(writes)
  const found = model.partition(WIDE, WIDE_KEY, 0)
  const rows = found.rows.filter(({ clustering }) => isInRange(WIDE, clustering, read.ranges[0]!))
  return linesOf([{ ...found, rows: (read.isReverse ? rows.reverse() : rows).slice(0, count) }])
}

/** Asks `pick` which replica answers each request. */
function sourceOf(pick: (ranges: readonly CellRange[]) => CellList): CellSource {
  return { takesFilters: true, read: (ranges, bytesMax) => pick(ranges).read(ranges, bytesMax) }
}

/** Makes a reader take every long row for bloated, and trims the rows that it asks for. */
function trimmingSource(source: CellSource): CellSource {
  const read: CellSource['read'] = async (ranges, bytesMax) => {
    const { pages } = await source.read(ranges, bytesMax)
    const trimmed = pages.map((page, i) => {
      const prefixBytes = trimmedPrefixBytes(ranges[i]!.rankBelow)
      if (prefixBytes === 0 || !page.isComplete) return page
      const trimmer = new RowTrimmer(0)
      for (const cell of page.cells) trimmer.add(cell)
      trimmer.compact(0)
      return trimmer.page(ranges[i]!, prefixBytes, Number.POSITIVE_INFINITY)
    })
    return { pages: trimmed }
  }
  const bloatedRows = Object.assign(new BloatedRows(0), { has: () => true })
  return { takesFilters: true, bloatedRows, read }
}

describe('filters: against the model of Cassandra', () => {
  const ROWS = 60

  function sceneOf(seed: number) {
    const random = new KeyedRandom(seed, 'filters')
    const draw = (count: number) => random.u32() % count
    const writes = times(draw(200), () => drawWrite(draw, ROWS, draw(30) - 5))
    for (const c of [0, ROWS - 1].filter(() => draw(2) === 0)) {
      writes.push(...times(draw(80), (key) => element(c, draw(30), key)), rowDeletion(c, draw(32)))
    }
    const drawRead = (): PartitionRead => {
      const c = draw(ROWS)
      const range = [ALL_ROWS, ALL_ROWS, rowsFrom(c, c), rowsFrom(c, c + draw(ROWS))][draw(4)]!
      return { ...ALL, ranges: [range], isReverse: draw(2) === 0, rowsMax: 1 + draw(1 + draw(20)) }
    }
    return { draw, writes, drawRead }
  }

  testSeeds('pages of any size have the same rows', byTier(20, 1_000), async (seed) => {
    const { draw, writes, drawRead } = sceneOf(seed)
    const source = draw(2) === 0 ? listOf(writes) : trimmingSource(listOf(writes))
    for (const read of times(5, drawRead)) {
      const snapshotBytesMax = 300 * 4 ** draw(6)
      const limits = { ...(draw(2) === 0 ? TINY_PAGES : PAGE_LIMITS), snapshotBytesMax }
      let snapshot: PartitionSnapshot | undefined
      const found = await readPages(async (after) => {
        const options = { wallMs: 0, limits }
        const page = await readPartitionPage(source, { ...read, after, snapshot }, options)
        snapshot = draw(3) === 0 ? undefined : page.snapshot
        return page
      })
      expect(linesOf(found)).toEqual(expected(writes, read))
    }
  })

  testSeeds('replicas differ: a page shows the last answer', byTier(20, 1_000), async (seed) => {
    const { draw, writes, drawRead } = sceneOf(seed)
    const versions = times(3, () => writes.filter(() => draw(5) > 0))
    const replicas = versions.map(listOf)
    for (const read of times(5, drawRead)) {
      let last = 0
      const plain = sourceOf(() => {
        last = draw(replicas.length)
        return replicas[last]!
      })
      const source = draw(2) === 0 ? plain : trimmingSource(plain)
      const limits = { ...PAGE_LIMITS, cellsMin: 2 + draw(draw(2) === 0 ? 60 : 3) }
      const page = await readPartitionPage(source, read, { wallMs: 0, limits })
      expect(linesOf(page.partitions)).toEqual(expected(versions[last]!, read, read.rowsMax))
    }
  })
})

describe('filters: the cells change between two requests', () => {
  /** Switches to the second version at each request in turn. */
  async function check(versions: RowWrite[][], read: PartitionRead): Promise<void> {
    const replicas = versions.map(listOf)
    const limits = { ...PAGE_LIMITS, cellsMin: 2 }
    for (let switchAt = 1; switchAt < 8; switchAt += 1) {
      let requests = 0
      const source = sourceOf(() => replicas[Number(++requests > switchAt)]!)
      const page = await readPartitionPage(source, read, { wallMs: 0, limits })
      const last = versions[Number(requests > switchAt)]!
      expect(linesOf(page.partitions)).toEqual(expected(last, read, read.rowsMax))
    }
  }

  test('a row is deleted and written again, behind many other deletes: it is found', async () => {
    const others = times(100, (c) => deletion(2, rowsFrom(3 * c + 1, 3 * c + 2)))
    const before = [...others, deletion(1), update(1_000, 1), update(0, 2)]
    await check([before, [...before, deletion(4, rowsFrom(0, 500)), update(0, 5)]], ALL)
  })

  test('large rows behind the page fill the answer: the deletes are of the same moment', async () => {
    const others = times(20, (c) => deletion(2, rowsFrom(-99, c - 50)))
    const large = times(3, (c) => update(10 + c, 1, 'a', Buffer.alloc(1_500_000)))
    const before = [...others, update(0, 2), ...large]
    const after = [...before, deletion(4, rowsFrom(0, 5)), update(0, 5)]
    await check([before, after], { ...ALL, rowsAhead: 5 })
  })

  test('a delete is swept while a full snapshot holds its rows: they stay deleted', async () => {
    const live = [...times(3, (c) => deletion(1, rowsFrom(-9, c - 5))), update(0, 1)]
    const swept = [...times(50, (c) => update(1 + c, 1)), deletion(2, rowsFrom(1, 50))]
    const options = { wallMs: 0, limits: { ...PAGE_LIMITS, cellsMin: 2, snapshotBytesMax: 2_000 } }
    const first = listOf([...live, ...swept])
    const { next, snapshot } = await readPartitionPage(first, { ...ALL, rowsAhead: 50 }, options)
    Object.assign(first, { isLate: true })
    const page = await readPartitionPage(listOf(live), { ...ALL, after: next, snapshot }, options)
    expect(page.partitions).toEqual([])
  })

  test('the next replica lacks the delete of a row: it shows the whole row', async () => {
    const elements = times(400, (key) => element(0, 1 + key, key))
    await check([[...elements, rowDeletion(0, 380)], elements], ALL)
  })
})

describe('filters: what a read costs', () => {
  const COUNT = 2_000
  const rows = times(COUNT, (c) => cellOf(update(c, 1)))
  const unrelated = times(COUNT, (c) => cellOf(deletion(2, rowsFrom(3 * c + 1, 3 * c + 2))))

  /** Reads up to the first page that has rows. */
  async function costOf(cells: Buffer[], changes: Partial<PartitionRead>, limits = PAGE_LIMITS) {
    const replica = new CellList(cells)
    const cost = { requests: 0, cells: 0 }
    const source = sourceOf((ranges) => {
      cost.requests += 1
      for (const range of ranges) cost.cells += replica.page(range).cells.length
      return replica
    })
    for (let read = { ...ALL, ...changes }; ; ) {
      const page = await readPartitionPage(source, read, { wallMs: 0, limits })
      const found = page.partitions[0]?.rows.map(({ clustering }) => clustering[0]!.readInt32BE())
      if (found !== undefined || page.next === undefined) return { ...cost, found }
      read = { ...read, after: page.next, snapshot: page.snapshot }
    }
  }

  const tenths = times(10, (i) => cellOf(deletion(4 + i, rowsFrom(200 * i, 200 * i + 199))))
  test.each([
    ['a deleted partition', [...rows, cellOf(deletion(4))]],
    ['a deleted range', [...rows, cellOf(deletion(4, rowsFrom(0, COUNT)))]],
    ['ten deleted ranges', [...rows, ...tenths]],
    ['swept rows', rows.map((cell) => tombstoneOfKey(cellKey(cell, 0)))],
  ])('a later row within %s takes two requests', async (_, cells) => {
    for (const isReverse of [false, true]) {
      const cost = await costOf([...cells, cellOf(update(900, 30))], { isReverse })
      expect(cost).toMatchObject({ requests: 2, found: [900] })
      expect(cost.cells).toBeLessThan(40)
    }
  })

  const elements = times(COUNT, (key) => cellOf(element(0, 1, key)))
  test.each([
    ['the row', rowDeletion(0, 4)],
    ['a range', deletion(4, rowsFrom(0, 5))],
    ['the partition', deletion(4)],
  ])('most elements under a delete of %s are not fetched', async (_, hiding) => {
    const cells = [...elements, cellOf(hiding), cellOf(update(0, 5))]
    for (const isReverse of [false, true]) {
      const cost = await costOf(cells, { ranges: [rowsFrom(0, 0)], isReverse })
      expect(cost.found).toEqual([0])
      expect(cost.cells).toBeLessThan(1_500)
    }
  })

  test('a row with 100 piles of dated cells takes few requests', async () => {
    const cells = times(5_000, (i) => cellOf(element(0, 3 * i, i % 100)))
    const cost = await costOf(cells, { ranges: [rowsFrom(0, 0)] })
    expect(cost.requests).toBeLessThanOrEqual(16)
  })

  test('deleted rows fill the first answer: the second one passes all others', async () => {
    const cells = [...rows, cellOf(deletion(4)), cellOf(update(1_900, 5))]
    const limits = { ...PAGE_LIMITS, bytesMax: 1_000, cellsMax: 20, snapshotBytesMax: 4_000 }
    const cost = await costOf(cells, { rowsMax: 500 }, limits)
    expect(cost).toMatchObject({ requests: 2, found: [1_900] })
  })

  test.each([0, 3_000])('row %i is read without unrelated deletes', async (c) => {
    const cells = [...unrelated, cellOf(update(c, 1))]
    for (const range of [rowsFrom(c, c), ALL_ROWS]) {
      const cost = await costOf(cells, { ranges: [range] })
      expect(cost.found).toEqual([c])
      expect(cost.requests).toBeLessThanOrEqual(3)
      expect(cost.cells).toBeLessThan(100)
    }
    const covering = cellOf(deletion(2, rowsFrom(-1, 5_000)))
    expect((await costOf([...cells, covering], {})).found).toBeUndefined()
  })

  test('each request finds a new last row: the read still ends', async () => {
    const replica = new CellList(unrelated)
    let requests = 0
    const source = sourceOf(() => {
      requests += 1
      if (requests > 12) throw new Error('the read starves')
      replica.add(cellOf(update(requests - 100, 4)))
      return replica
    })
    const page = await readPartitionPage(source, { ...ALL, isReverse: true }, { wallMs: 0 })
    expect(page.partitions[0]!.rows[0]!.clustering[0]!.readInt32BE()).toBe(requests - 100)
    // The margins alone would need a further request to reach all deletes.
    expect(requests).toBeLessThanOrEqual(5)
  })
})
