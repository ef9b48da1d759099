import { KeyedRandom } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKey,
  isTombstone,
  writeStamp,
} from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import {
  allocateCell,
  type CellContent,
  contentOfCell,
  type Entry,
  encodeHeader,
  headerKeyOf,
  hides,
  isLiveEntry,
  SweepRule,
  type WriteTarget,
} from '../../src/rows'
import {
  DELETE,
  element,
  GRACE_MS,
  keyOf,
  numberOf,
  PARTITION_KEY,
  Replicas,
  range,
  row,
  type Sweep,
  set,
  TABLE,
} from './replicas'

const entriesOf = (cells: readonly Buffer[]) => cells.map((cell) => contentOfCell(cell).entries)
const clear = (isReplaced: boolean): Entry => ({ kind: 'clear', column: numberOf('m'), isReplaced })

/**
 * Sweeps under new proofs until a sweep finds nothing. @returns the number of sweeps before that.
 */
function settle(world: Replicas, options?: Parameters<Replicas['sweep']>[0]): number {
  for (let sweeps = 0; sweeps < 30; sweeps += 1) {
    world.prove(GRACE_MS)
    const { written, dueMs } = world.sweep(options)
    if (written.length === 0 && dueMs === Number.POSITIVE_INFINITY) return sweeps
  }
  throw new Error('the sweep does not end')
}

async function history(seed: number): Promise<void> {
  const random = new KeyedRandom(seed, 'sweep')
  const below = (end: number) => random.below(end)
  const pick = <Item>(items: readonly Item[]) => items[below(items.length)]!
  const world = new Replicas()
  const rows = pick([1, 1, 3])
  const limits = pick([{}, { rowBytes: 200, hashes: 8, rivalBytes: 400, rangeBytes: 300 }])
  const options = { pageCells: pick([1, 3, 100]), limits }
  const messages: (() => void)[] = []
  const sweeps: [Sweep, (typeof world.all)[number]][] = []
  const timestamps: bigint[] = []

  function randomWrite(): [WriteTarget, Entry[]] {
    const expiry = below(4) === 0 ? Math.ceil(world.nowMs / 1_000) + below(100) : 0
    const value = () => pick([1, 2, null])
    const marker: Entry = { kind: 'marker', expiry }
    const [a, b] = [set('a', value(), expiry), set('b', value(), expiry)]
    const [x, y] = [element(below(2), value(), expiry), element(2, value(), expiry)]
    const [c, d] = [below(rows), below(Math.min(2, rows))]
    const inRow = [[marker, a, b], [marker], [a], [b], [a, b], [x], [x, y], [clear(true), x]]
    return pick<[WriteTarget, Entry[]]>([
      ...[...inRow, [clear(false)], [DELETE]].map((each): [WriteTarget, Entry[]] => [
        row(c, d),
        each,
      ]),
      [{ kind: 'static' }, [set('s', value(), expiry)]],
      [pick([range([], [c]), range([c], []), range([c], [c + 1]), range([c, d], [c])]), [DELETE]],
      [pick([{ kind: 'partition' }, range([c], [c])]), [DELETE]],
    ])
  }

  /** Each replica gets the message now, later or never. */
  function spread(send: (replica: (typeof world.all)[number]) => void): void {
    for (const replica of world.all) {
      const fate = below(4)
      if (fate < 2) send(replica)
      else if (fate === 2) messages.push(() => send(replica))
    }
  }

  function write(): void {
    // Explicit timestamps lie well within the grace period. Some equal earlier ones.
    const oldest = BigInt(world.nowMs - GRACE_MS / 3) * 1_000n
    const explicit = [
      oldest + BigInt(below(40)) * 1_000_000n,
      ...timestamps.filter((t) => t > oldest),
    ]
    const { timestamp, send } = world.prepare(
      ...randomWrite(),
      below(3) ? undefined : pick(explicit),
    )
    timestamps.push(timestamp)
    spread(send)
  }

  function proceed(): void {
    if (sweeps.length < 2) {
      const leader = pick(world.all)
      sweeps.push([world.begin(leader, options, true), leader])
    }
    const at = below(sweeps.length)
    const [sweep, leader] = sweeps[at]!
    let hasMore = true
    for (let steps = pick([1, 5, 1_000]); hasMore && steps > 0; steps -= 1) hasMore = sweep.step()
    if (hasMore && below(2) === 0) return
    for (const change of world.commit(sweep, leader)) spread((replica) => replica.store(change))
    if (!hasMore) sweeps.splice(at, 1)
  }

  const actions = [
    ...[write, write, write, proceed, proceed, proceed],
    () => messages.splice(below(messages.length), 1)[0]?.(),
    () =>
      world.prove(
        pick([0, 0, GRACE_MS]),
        () => below(8) > 0,
        () => below(2) > 0,
      ),
  ]
  for (let step = 0; step < 100; step += 1) {
    const action = pick(actions)
    action()
    if (action === proceed) await world.expectUnchanged(world.all.toSpliced(below(3), 1 + below(2)))
  }

  settle(world, options)
  await world.expectUnchanged([world.leader])
  const left = world.leader.live.flatMap((cell) => {
    const { entries, timestamp } = contentOfCell(cell)
    return entries.map((entry) => ({ entry, timestamp, key: cell }))
  })
  const isLasting = (entry: Entry) => isLiveEntry(entry, Number.POSITIVE_INFINITY)
  expect(entriesOf(world.leader.live).filter((entries) => !entries.some(isLasting))).toEqual([])
  const statics = (each: (typeof left)[number]) =>
    'column' in each.entry && each.entry.column === numberOf('s')
  if (rows === 1)
    expect(left.filter((y) => left.some((x) => !statics(x) && hides(x, y, TABLE)))).toEqual([])
  world.write({ kind: 'partition' }, [DELETE])
  settle(world, options)
  expect(world.all.map(({ cells }) => cells.size)).toEqual([0, 0, 0])
}

testSeeds(
  'sweep: random writes, lost changes and two leaders: reads do not change, and no cell stays',
  byTier(15, 1_000),
  history,
)

function writeHeader(
  world: Replicas,
  timestamp: bigint,
  cells: Buffer[] = [],
  replacedLowest?: bigint,
): Buffer {
  const key = headerKeyOf(TABLE, PARTITION_KEY)
  const value = encodeHeader({ timestamp, cells, replacedLowest })
  const cell = allocateCell(key.length, value.length)
  cell.set(Buffer.concat([key, value]), CELL_HEADER_BYTES)
  writeStamp(cell, CELL_STAMP_AT, world.nowMs, 1, Buffer.alloc(8, 1))
  for (const replica of world.all) replica.store(cell)
  return cell
}

/** An old value, and a proven null that hides it, whose grace period has ended. */
function hideValue(world: Replicas, hider: Entry = set('a', null)): void {
  world.write(row(1), [set('a', 1), set('b', 1)])
  world.write(row(1), [hider])
  world.prove(GRACE_MS)
}

const isOfOneEntry = (world: Replicas) => {
  const keys = world.leader.live
    .filter((cell) => contentOfCell(cell).entries.length === 1)
    .map(keyOf)
  return (change: Buffer) => keys.includes(keyOf(change))
}

/** Each bug, the methods that plant it, and a schedule after which a read shows it. */
const BUGS: [string, Partial<SweepRule>, (world: Replicas) => void][] = [
  [
    'changes get new stamps',
    {
      stamp: (cell, proofMs) =>
        writeStamp(cell, CELL_STAMP_AT, proofMs + 11_000, 0, Buffer.alloc(8)),
    },
    (world) => {
      hideValue(world, DELETE)
      world.write(row(1), [set('a', 2), set('b', 2)], world.all.slice(1))
      world.sweep()
    },
  ],
  [
    'cells above the proof are trusted',
    { isProven: () => true },
    (world) => {
      world.write(row(1), [set('a', 1)])
      world.prove()
      world.write(row(1), [DELETE], [world.leader])
      world.sweep()
    },
  ],
  [
    'a delete goes together with what it hides',
    { deletesNothing: () => true },
    (world) => {
      hideValue(world, DELETE)
      world.sweep({}, isOfOneEntry(world))
    },
  ],
  [
    'a null goes together with what it hides',
    { hasNoRival: () => true },
    (world) => {
      hideValue(world)
      world.sweep({}, isOfOneEntry(world))
    },
  ],
  [
    'a delete goes as soon as it is proven',
    { graceEndMs: (writtenMs) => writtenMs },
    (world) => {
      const timestamp = world.write(range([], [5]), [DELETE])
      world.prove()
      world.sweep()
      world.write(row(1), [set('a', 1)], world.all, timestamp - 1n)
    },
  ],
  [
    'a write above the proof does not keep a null',
    { reachOf: (content?: CellContent) => (content?.isSwept === false ? 'nothing' : 'row') },
    (world) => {
      hideValue(world)
      world.write(row(1), [set('a', 2), set('b', 2)], [world.leader])
      world.sweep()
    },
  ],
  [
    'an earlier sweep that is not proven does not keep a null',
    { reachOf: (content?: CellContent) => (content === undefined ? 'nothing' : 'entries') },
    (world) => {
      hideValue(world)
      world.sweep({}, () => false)
      world.sweep()
    },
  ],
  [
    'a later proof is used without reading the cell again',
    { isUnchanged: () => true },
    (world) => {
      hideValue(world, DELETE)
      const sweep = world.begin()
      while (sweep.step());
      world.write(row(1), [set('a', 2), set('b', 2)])
      world.prove()
      for (const change of world.commit(sweep)) for (const each of world.all) each.store(change)
    },
  ],
  [
    'hidden values stay in cells that are kept',
    { isRewritten: () => false },
    (world) => {
      hideValue(world)
      settle(world)
      if (entriesOf(world.leader.live).flat().length > 1) throw new Error('a read saw no bug')
    },
  ],
  [
    'a header goes before it is proven',
    { isHeaderSpent: () => true },
    (world) => {
      world.prove()
      writeHeader(world, 0n)
      const sweep = world.begin()
      while (sweep.step());
      if (sweep.changes.length > 0) throw new Error('a read saw no header')
    },
  ],
]

test.each(BUGS)('sweep: planted bug: %s', async (_name, methods, schedule) => {
  const run = async (Rule: typeof SweepRule) => {
    const world = new Replicas(Rule)
    schedule(world)
    await world.expectUnchanged(world.all.slice(1))
  }
  await run(SweepRule)
  class Planted extends SweepRule {}
  Object.assign(Planted.prototype, methods)
  await expect(run(Planted)).rejects.toThrow('a read saw')
})

test('sweep: a dead column: its entries go at once, and the others stay', () => {
  const world = new Replicas()
  world.write(row(1), [set('a', 1), set('b', 2)])
  world.write(row(2), [set('a', 3)])
  world.prove()
  world.sweep({ terms: { isDead: (column) => column === numberOf('a') } })
  expect(entriesOf(world.leader.live)).toEqual([[set('b', 2)]])
})

test('sweep: a long grace period: an expired value loses its bytes, and goes at its end', () => {
  const world = new Replicas()
  const [writtenMs, graceMs] = [world.nowMs, 864_000_000]
  const options = { terms: { graceMs } }
  world.write(row(1), [set('a', 1, writtenMs / 1_000 + 100)])
  world.prove()
  expect(world.sweep(options)).toMatchObject({ written: [], dueMs: writtenMs + 100_000 })
  world.prove(100_000)
  const stripped = { ...set('a', 1, 1), value: Buffer.alloc(0) }
  expect(entriesOf(world.sweep(options).written)).toEqual([[stripped]])
  world.prove()
  expect(world.sweep(options)).toMatchObject({ written: [], dueMs: writtenMs + graceMs })
  world.prove(writtenMs + graceMs - world.nowMs)
  world.sweep(options)
  expect(world.leader.live).toEqual([])
})

test('sweep: an expired marker: it is rewritten once, and wins and loses as before', async () => {
  const world = new Replicas()
  const options = { terms: { graceMs: 864_000_000 } }
  const [marker, timestamp] = [(expiry: number): Entry => ({ kind: 'marker', expiry }), 7n]
  const nowSeconds = world.nowMs / 1_000
  for (const c of [1, 2]) world.write(row(c), [marker(nowSeconds + 1)], world.all, timestamp)
  world.prove()
  expect(entriesOf(world.sweep(options).written)).toEqual([[marker(1)], [marker(1)]])
  world.prove()
  expect(world.sweep(options).written).toEqual([])
  world.write(row(1), [marker(0)], world.all, timestamp)
  world.write(row(2), [marker(nowSeconds + 9_000)], world.all, timestamp)
  await world.expectUnchanged(world.all)
})

test('sweep: live rows with nulls: no later sweep is due', () => {
  const world = new Replicas()
  world.write(row(1), [set('a', null), set('b', 1), clear(true), element(1, 1)])
  world.prove()
  expect(world.sweep()).toMatchObject({ written: [], dueMs: Number.POSITIVE_INFINITY })
})

test('sweep: a restored table: deletes wait until all its cells are proven', () => {
  const world = new Replicas()
  world.write(row(1), [DELETE])
  world.prove(GRACE_MS)
  const completeMs = world.nowMs
  expect(world.sweep({ terms: { completeMs } })).toMatchObject({ written: [], dueMs: completeMs })
})

test('sweep: a header: it keeps only later deletes, until its own tombstone is proven', () => {
  const world = new Replicas()
  world.write(row(1), [DELETE])
  const header = writeHeader(world, world.write(row(2), [set('a', null)]))
  world.prove(GRACE_MS)
  expect(world.sweep().written.map(keyOf)).toEqual([keyOf(header), expect.any(String)])
  expect(world.sweep().written).toEqual([])
  expect(entriesOf(world.leader.live)).toEqual([[set('a', null)]])
  expect(settle(world)).toBe(1)
  expect(world.leader.cells.size).toBe(0)
})

test.each<[string, WriteTarget, Entry]>([
  ['a delete of its row', row(1), DELETE],
  ['a delete of a range', range([1], [1]), DELETE],
  ['a delete of its partition', { kind: 'partition' }, DELETE],
  ['a null', row(1), set('a', null)],
])(
  'sweep: a header lists two changes, and %s hides the first: it stays',
  async (_, where, what) => {
    const world = new Replicas()
    world.write(row(1), [{ kind: 'marker', expiry: 1 }, set('a', 1)])
    const listed = world.leader.live
    world.write(where, [what])
    const timestamp = world.write(row(2), [set('a', 2)])
    listed.push(world.leader.live.at(-1)!)
    for (let round = 0; round < 4; round += 1) {
      world.prove(GRACE_MS)
      // A SERIAL read writes the header again, so no proof covers it.
      writeHeader(world, timestamp, listed)
      world.sweep()
    }
    const { live } = world.leader
    expect(live.map((cell) => cellKey(cell, 0))).toContainEqual(cellKey(listed[0]!, 0))
    // A restore adds the listed cells that are missing.
    expect(await world.read([...live, listed[0]!])).toBe(await world.read(live))
  },
)

test('sweep: a header that may be ruled out: the deletes for the replaced one stay', async () => {
  const world = new Replicas()
  const replacedLowest = world.write(row(1), [{ kind: 'marker', expiry: 1 }, set('a', 1)])
  const [listed] = world.leader.live
  world.write(row(1), [DELETE])
  for (let round = 0; round < 4; round += 1) {
    world.prove(GRACE_MS)
    writeHeader(world, BigInt(world.nowMs) * 1_000n, [], replacedLowest)
    world.sweep()
  }
  const { live } = world.leader
  expect(live).not.toContain(listed)
  expect(await world.read([...live, listed!])).toBe(await world.read(live))
})

test('sweep: a busy row: the nulls of its other elements go', () => {
  const world = new Replicas()
  world.write(row(1), [element(1, null)])
  world.prove(GRACE_MS)
  world.write(row(1), [element(2, 1), set('a', 1)])
  expect(world.sweep().written.map((cell) => isTombstone(cell, 0))).toEqual([true])
})

describe('sweep: large CQL partitions', () => {
  const COUNT = byTier(500, 100_000)
  const limits = { rowBytes: 4_096, rangeBytes: 4_096, rivalBytes: COUNT * 50 }
  const fill = (write: (world: Replicas, i: number) => void) => {
    const world = new Replicas()
    world.all.length = 1
    for (let i = 0; i < COUNT; i += 1) write(world, i)
    world.prove(GRACE_MS)
    return world
  }

  test('a row with many elements is read three times', () => {
    const world = fill((world, i) => {
      world.write(row(1), [element(i, i % 2 === 0 ? 1 : null)])
      if (i % 100 === 0) world.write(row(1), [element(i, 2), element(-1 - i, 2)])
    })
    const { size } = world.leader.cells
    expect(world.sweep({ limits, pageCells: 50 }).cellsRead).toBeLessThan(3 * size + 200)
    expect(world.leader.live).toHaveLength(COUNT / 2)
  })

  test.each([
    ['nested', (i: number) => range([], [i]), 1],
    ['nested in descending order', (i: number) => range([COUNT - i], []), 1],
    ['disjoint', (i: number) => range([i], [i]), COUNT],
    ['disjoint within a prefix', (i: number) => range([i, 0], [i, 5]), COUNT],
  ])('deletes of ranges that are %s cost two readings at most', (name, rangeOf, left) => {
    const world = fill((world, i) => {
      world.write(row(name.includes('descending') ? COUNT - i : i), [set('a', 1)])
      world.write(rangeOf(i), [DELETE])
    })
    expect(world.sweep({ limits }).cellsRead).toBeLessThanOrEqual(3 * COUNT)
    expect(world.leader.live.length).toBeLessThanOrEqual(left)
    expect(settle(world, { limits })).toBe(1)
    expect(world.leader.cells.size).toBe(0)
  })
})
