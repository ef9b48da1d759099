import type { MemoryLimit } from '@cassiopeia/env'
import { formatBytes, invariant, sumOf } from '@cassiopeia/protocol'

/**
 * Divides a node's memory among its budgets, so that all of them can be full at the same time. A
 * budget is the memory limit of one part of the node; it has a least size, a full size and a
 * weight.
 *
 * 1. The total is given by an option, or follows from the container's or the machine's memory.
 * 2. Some of the total stays outside the budgets, for the program, its threads and garbage.
 * 3. A budget whose size is given by an option is fixed. All others start at their least size.
 * 4. Those others grow in proportion to their weights, until each has its full size.
 * 5. The store gets the rest, up to half of the total. The operating system's file cache can use
 *    what remains.
 *
 * If the fixed budgets are too large for the plan to fit, the other budgets get the sizes that they
 * would have if no budget were fixed. Shrinking them would not make the plan fit, and a fixed
 * budget with a high limit often never fills.
 *
 * Only the store grows with a large machine. Longer queues would serve no more requests, and
 * several budgets lie in V8's heap, which has its own limit and whose garbage collection pauses the
 * node.
 *
 * Rejected: one pool from which all parts take. Subscriptions that last for days could then starve
 * requests, and a refusal would depend on what other clients do.
 *
 * Pure.
 */

const MIB = 1024 * 1024

/** The options that concern memory. Those that are optional are undefined unless given. */
export interface MemoryOptions {
  readonly totalMemoryBytes?: number | undefined
  readonly nodesOnMachine: number
  readonly valueBytesMax: number
  readonly memtableBytes: number
  readonly memoryBytesMax?: number | undefined
  readonly operationBytesMax?: number | undefined
  readonly answerBytesMax?: number | undefined
  readonly outputBytesMax?: number | undefined
  readonly sqlBytesMax?: number | undefined
  /** Whether the node has the option `files`, and so moves files to a bucket. */
  readonly movesFiles?: boolean | undefined
}

interface Budget {
  readonly least: number
  readonly full: number
  readonly weight: number
  /** The node may really use this multiple of the size, so the plan counts that. Default 1. */
  readonly copies?: number
  /** The option that sets it. */
  readonly option?: Exclude<keyof MemoryOptions, 'movesFiles'>
}

/**
 * The full size of the store's budget, unless the total is large. The full sizes of several other
 * budgets derive from it.
 */
export const STORE_BYTES: number = 256 * MIB
/** The memtable's size if the store exceeds `STORE_BYTES`. More would prolong log replay. */
export const MEMTABLE_BYTES: number = STORE_BYTES / 8

/** Memory for moving files to a bucket: 1.25 times an object's size, plus the chunks read. */
export const BUCKET_MOVER_BYTES: number = 22 * MIB
/**
 * The least memory for chunks being read from a bucket. Without the option `files` there is no
 * budget for them, and they count as part of the program.
 */
export const BUCKET_READS_BYTES_MIN: number = 4 * MIB

/** Defines all budgets. docs/reference/limits.md says what happens when each of them is full. */
function budgetsFor(options: MemoryOptions, storeBytes: number) {
  const { memoryBytesMax = STORE_BYTES, operationBytesMax = 256 * MIB, memtableBytes } = options
  /** The largest value with its key. */
  const cell = options.valueBytesMax + MIB / 4
  const requests = Math.max(operationBytesMax, 64 * MIB)
  const answers = options.answerBytesMax ?? Math.max(memoryBytesMax / 2, 32 * MIB)
  const kept = Math.max(Math.floor(memoryBytesMax / 2), 64 * MIB)
  const budget = (least: number, full: number, weight: number, more: Partial<Budget> = {}) =>
    ({ least, full: Math.max(least, full), weight, ...more }) as Budget
  return {
    store: budget(Math.max(32 * MIB, 8 * memtableBytes), storeBytes, 58, {
      option: 'memoryBytesMax',
    }),
    /** Counts twice: once for requests in flight, and once for those that wait. */
    operations: budget(Math.max(6 * MIB, cell), operationBytesMax, 6, {
      copies: 2,
      option: 'operationBytesMax',
    }),
    /** Large requests that are arriving. */
    input: budget(4 * MIB, requests, 3),
    /** Calls of the SDK. One client may take half. A call counts encoded plus decoded size. */
    calls: budget(Math.max(18 * MIB, 4 * cell), requests, 2),
    httpBodies: budget(2 * MIB, 64 * MIB, 1),
    /** Some answers are counted after they were made, and may fill the budget a second time. */
    answers: budget(6 * MIB, answers, 6, { copies: 2, option: 'answerBytesMax' }),
    /** One connection's output. Counts twice: a key's two other replicas may both fall behind. */
    output: budget(Math.max(10 * MIB, Math.ceil(1.25 * cell)), 64 * MIB, 2, {
      copies: 2,
      option: 'outputBytesMax',
    }),
    hints: budget(2 * MIB, 32 * MIB, 1),
    /** Transactions, subscriptions and blocked commands. One client may take half. */
    redisState: budget(Math.max(8 * MIB, 2 * cell), kept, 4),
    /** Published messages that subscribers have not read. */
    messages: budget(Math.max(4 * MIB, cell + MIB), Math.max(answers, 32 * MIB), 1),
    /** Lua's memory, and a quarter as much for the cached scripts. */
    scripts: budget(8 * MIB, 64 * MIB, 3, { copies: 1.25 }),
    watchers: budget(2 * MIB, kept, 2),
    watchBacklogs: budget(2 * MIB, 128 * MIB, 1),
    /** Recorded changes, and six times as much for the names of their filters. */
    watchJournal: budget(MIB, 16 * MIB, 1, { copies: 7 }),
    watchExpiries: budget(MIB, 32 * MIB, 0.5),
    /** The current values of the keys that are watched over HTTP. */
    watchValues: budget(2 * MIB, 256 * MIB, 3),
    uploads: budget(5 * MIB, 160 * MIB, 2),
    downloads: budget(8 * MIB, 512 * MIB, 3),
    ...(options.movesFiles === true && {
      bucket: budget(
        BUCKET_MOVER_BYTES + BUCKET_READS_BYTES_MIN,
        BUCKET_MOVER_BYTES + 128 * MIB,
        3,
      ),
    }),
    sqlTables: budget(8 * MIB, 512 * MIB, 46, { option: 'sqlBytesMax' }),
    sqlRequests: budget(MIB, 64 * MIB, 0.5),
    sqlResults: budget(2 * MIB, 256 * MIB, 1),
  }
}

export type BudgetName = keyof ReturnType<typeof budgetsFor>
type Sizes = Record<BudgetName, number>

/**
 * The budgets for reads of CQL tables. They divide the program's allowance for garbage. Shares of
 * their own would shrink the other budgets on every node, also on those without tables.
 */
export interface RowBudgets {
  /** The cells and results of the `SELECT`s that the node coordinates. */
  readonly selects: number
  /** The cells that conditions and SERIAL reads fetch at their leader. */
  readonly rounds: number
  /** The values of long `IN` lists, between pages. */
  readonly lists: number
  /** The trimmed rows of a replica. */
  readonly trimmed: number
}

export interface MemoryPlan {
  readonly totalBytes: number
  readonly source: 'option' | MemoryLimit['source']
  /** The limit of each budget. Only a node that moves files has `bucket`. */
  readonly limits: Readonly<Omit<Sizes, 'bucket'> & Partial<Sizes>>
  /** The bytes that each budget takes of the total, with its `copies`, and the program's. */
  readonly shares: Readonly<Sizes & { program: number }>
  readonly rows: RowBudgets
  /** The budgets that are below their full size. Only a higher total would raise them. */
  readonly reduced: readonly BudgetName[]
  /** Set if the shares exceed the memory: says by how much, and what to change. */
  readonly problem: string | undefined
}

/** The memory of an idle process, plus that of its threads while they work. */
const PROGRAM_BYTES = 160 * MIB
/** The allowance for garbage and for freed memory that the allocator keeps. */
const GARBAGE_SHARE = 1 / 8
const GARBAGE_BYTES_MAX = 512 * MIB
/** The largest share of a machine that a node takes. The rest is for the operating system. */
const MACHINE_SHARE_MAX = 3 / 4
/** The share of a large machine that a node takes. The file cache serves reads nearly as well. */
const MACHINE_SHARE = 1 / 4
/** With a large total, the store's full size is this share of the total. */
const STORE_SHARE = 1 / 4
/** With memory that no other budget needs, the store may grow to this share of the total. */
const STORE_SHARE_MAX = 1 / 2
/** The highest `memoryBytesMax`. */
const STORE_BYTES_MAX = 65_536 * MIB
/** The kernel of vector search has addresses of 32 bits. */
const VECTOR_BYTES_MAX = 2_048 * MIB

export function planMemory(options: MemoryOptions, limit: MemoryLimit): MemoryPlan {
  const source = options.totalMemoryBytes === undefined ? limit.source : 'option'
  // An embedded node shares the memory with its host program, so its store does not grow.
  const storeGrows = source === 'option' || limit.isDedicated
  const totalBytes = options.totalMemoryBytes ?? defaultTotal(options, limit)
  const storeBytes = (share: number) =>
    Math.min(STORE_BYTES_MAX, Math.max(STORE_BYTES, storeGrows ? wholeMib(totalBytes * share) : 0))
  const budgets = entriesOf(options, storeBytes(STORE_SHARE))
  const program = programBytes(totalBytes)
  const sizes = sizesOf(budgets, ({ least }) => least)
  const leastBytes = countedBytes(budgets, sizes)
  const spareBytes = grow(budgets, sizes, totalBytes - program - leastBytes)
  if (options.memoryBytesMax === undefined) {
    sizes.store += Math.max(0, Math.min(spareBytes, storeBytes(STORE_SHARE_MAX) - sizes.store))
  }
  const mayTake = source === 'machine' ? limit.bytes / options.nodesOnMachine : totalBytes
  const neededBytes = totalFor(leastBytes)
  const fits = neededBytes <= totalBytes
  if (!fits && budgets.some(isGivenIn(options))) {
    const { totalMemoryBytes, nodesOnMachine, valueBytesMax, memtableBytes, movesFiles } = options
    const rest = { totalMemoryBytes, nodesOnMachine, valueBytesMax, memtableBytes, movesFiles }
    const usual = planMemory(rest, limit).limits
    for (const { name, full } of budgets) sizes[name] = Math.min(full, usual[name] ?? full)
  }
  const limits = sizesOf(budgets, ({ name, least, full }) =>
    sizes[name] === full ? full : Math.max(least, wholeMib(sizes[name])),
  )
  const shares = sizesOf(budgets, ({ name, copies = 1 }) => limits[name] * copies)
  invariant(!fits || program + countedBytes(budgets, limits) <= totalBytes, 'shares fit the total')
  return {
    totalBytes,
    source,
    limits,
    shares: { program, ...shares },
    rows: rowBudgets(totalBytes),
    reduced: budgets.filter(({ name, full }) => limits[name] < full).map(({ name }) => name),
    problem:
      neededBytes > mayTake
        ? shortageMessage(options, budgets, source, mayTake, neededBytes)
        : undefined,
  }
}

type Entry = Budget & { readonly name: BudgetName }

/** Lists the budgets. If an option sets a budget, that is both its least and its full size. */
function entriesOf(options: MemoryOptions, storeBytes: number): Entry[] {
  return Object.entries(budgetsFor(options, storeBytes)).map(([name, budget]) => {
    const given = budget.option && options[budget.option]
    const fixed = given === undefined ? {} : { least: given, full: given }
    return { ...budget, ...fixed, name: name as BudgetName }
  })
}

function defaultTotal(options: MemoryOptions, { bytes, source, isDedicated }: MemoryLimit): number {
  const ownBytes = bytes / options.nodesOnMachine
  const budgets = entriesOf(options, STORE_BYTES)
  const fullBytes = sumOf(budgets, ({ full, copies = 1 }) => full * copies)
  if (source === 'container') {
    return wholeMib(isDedicated ? ownBytes : Math.min(ownBytes, totalFor(fullBytes)))
  }
  // A store that grows takes its share before the other budgets are full.
  const storeGrows = isDedicated && options.memoryBytesMax === undefined
  const enough = totalFor(fullBytes, storeGrows ? STORE_SHARE : 0)
  const wanted = Math.max(enough, storeGrows ? ownBytes * MACHINE_SHARE : 0)
  // Fixed budgets that take most of the machine must not leave the others at their least sizes.
  const givenBytes = sumOf(
    budgets.filter(isGivenIn(options)),
    ({ full, copies = 1 }) => full * copies,
  )
  const allowed = Math.max(ownBytes * MACHINE_SHARE_MAX, givenBytes + ownBytes / 2)
  return wholeMib(Math.min(wanted, allowed))
}

/** Raises `sizes` towards the full ones, in proportion to the weights. Returns the bytes left. */
function grow(budgets: readonly Entry[], sizes: Sizes, spareBytes: number): number {
  const missing = ({ name, full, copies = 1 }: Entry) => (full - sizes[name]) * copies
  // A budget that needs less than its proportional part leaves the rest to the later budgets.
  const order = [...budgets].sort((a, b) => missing(a) / a.weight - missing(b) / b.weight)
  let left = Math.max(0, spareBytes)
  let weights = sumOf(order, ({ weight }) => weight)
  for (const budget of order) {
    const { name, full, weight, copies = 1 } = budget
    const part = Math.min(missing(budget), Math.floor((left * weight) / weights))
    sizes[name] = part === missing(budget) ? full : sizes[name] + Math.floor(part / copies)
    left -= part
    weights -= weight
  }
  return left
}

function rowBudgets(totalBytes: number): RowBudgets {
  const eighth = Math.floor((programBytes(totalBytes) - PROGRAM_BYTES) / 8)
  return { selects: 4 * eighth, rounds: eighth, lists: eighth, trimmed: 2 * eighth }
}

/**
 * Returns the memory for vector search while SQL has no tables. It borrows SQL's budget, and what
 * no budget needs. A share of its own would shrink the budgets of nodes without any vector.
 */
export function vectorBytesOf({ totalBytes, shares }: MemoryPlan): number {
  const spareBytes = totalBytes - sumOf(Object.values(shares), (bytes) => bytes)
  return Math.floor(Math.min(VECTOR_BYTES_MAX, shares.sqlTables + Math.max(0, spareBytes)))
}

function programBytes(totalBytes: number): number {
  return PROGRAM_BYTES + Math.min(Math.floor(totalBytes * GARBAGE_SHARE), GARBAGE_BYTES_MAX)
}

/**
 * The lowest total, in whole MiB, that holds the program and budgets of this size.
 * @param storeShare The store takes this share of the total in place of `STORE_BYTES`.
 */
function totalFor(budgetBytes: number, storeShare = 0): number {
  const bytes = PROGRAM_BYTES + budgetBytes - (storeShare > 0 ? STORE_BYTES : 0)
  const totalBytes = Math.min(
    bytes / (1 - storeShare - GARBAGE_SHARE),
    (bytes + GARBAGE_BYTES_MAX) / (1 - storeShare),
  )
  return Math.ceil(totalBytes / MIB) * MIB
}

function shortageMessage(
  options: MemoryOptions,
  budgets: readonly Entry[],
  source: MemoryPlan['source'],
  bytes: number,
  neededBytes: number,
): string {
  const { nodesOnMachine, valueBytesMax, memtableBytes } = options
  const causes = [
    ...budgets.filter(isGivenIn(options)).map(({ option, full, copies = 1 }) => {
      return `${option} ${inMib(full)}${copies === 2 ? ' (which counts twice)' : ''}`
    }),
    ...(options.movesFiles ? ['files'] : []),
    ...(valueBytesMax > 4 * MIB ? [`valueBytesMax ${inMib(valueBytesMax)}`] : []),
    ...(memtableBytes > 4 * MIB ? [`memtableBytes ${inMib(memtableBytes)}`] : []),
  ]
  const each = nodesOnMachine > 1 ? ` for each of ${nodesOnMachine} nodes` : ''
  const has =
    source === 'option'
      ? `totalMemoryBytes is ${inMib(bytes)}`
      : `the ${source} has ${inMib(bytes)}${each}`
  const needs = `a node needs at least ${inMib(neededBytes)}`
  return causes.length === 0
    ? `${has}, but ${needs}`
    : `${has}, but with ${causes.join(' and ')} ${needs}: give it more memory, or leave out ` +
        `or lower ${causes.length === 1 ? 'that option' : 'those options'}`
}

function isGivenIn(options: MemoryOptions): (budget: Budget) => boolean {
  return ({ option }) => option !== undefined && options[option] !== undefined
}

function sizesOf(budgets: readonly Entry[], sizeOf: (budget: Entry) => number): Sizes {
  return Object.fromEntries(budgets.map((budget) => [budget.name, sizeOf(budget)])) as Sizes
}

function countedBytes(budgets: readonly Entry[], sizes: Sizes): number {
  return sumOf(budgets, ({ name, copies = 1 }) => sizes[name] * copies)
}

function wholeMib(bytes: number): number {
  return Math.floor(bytes / MIB) * MIB
}

function inMib(bytes: number): string {
  return bytes < MIB ? `${Math.floor(bytes)} bytes` : formatBytes(bytes, ['MiB'], Math.floor)
}

/** The option to raise when `budget` is full: `usual`, unless the total has reduced it. */
export function optionToRaise(plan: MemoryPlan, budget: BudgetName, usual: string): string {
  return plan.reduced.includes(budget) ? 'totalMemoryBytes' : usual
}
