import { forEachLimited } from '@cassiopeia/env'
import { asUnknown, CassioError, KeyMap } from '@cassiopeia/protocol'
import { invalid, type WriteType } from '../../common/errors'
import { groupBy } from '../../common/group-by'
import type { RowContent, RowWrite } from '../../rows'
import type { Column, Table } from '../../schema'
import type { Bindings } from '../../terms'
import { NATIVE } from '../../types'
import { CqlLevel, type Execution, type RowsResult, type TableStore } from '../plan'
import {
  type Condition,
  type ConditionStore,
  type Draft,
  type Effects,
  type RowCheck,
  rowName,
} from './change'
import { Drafts } from './drafts'
import { completeEntries, type ListEnds, needsRow } from './edits'
import { withRepeatablePaths } from './list-paths'
import type { Modification } from './modification'
import { isKeyColumn, specOf } from './receivers'

/** A statement with the values of its markers. */
export interface BoundModification {
  readonly modification: Modification
  readonly bindings: Bindings
}

/** A request reads this many lists, or changes counters in this many partitions, at a time. */
const CONCURRENCY_MAX = 32
/** Limits the `CONTAINS` conditions on one row, because each may pass all items of a collection. */
const CONTAINS_MAX = 128
const TRUE = Buffer.of(1)
const FALSE = Buffer.of(0)

/** Writes drafts that have neither conditions nor counters. */
export function writePlain(
  drafts: readonly Draft[],
  type: WriteType,
  execution: Execution,
  store: TableStore,
): Promise<undefined> {
  if (isSerial(execution.level)) {
    throw invalid('You must use conditional updates for serializable writes')
  }
  if (!drafts.some(hasEdits)) {
    return writeAll(withRepeatablePaths(drafts, execution.timestamp), type, execution, store)
  }
  return completeAll(drafts, execution, store).then((all) => writeAll(all, type, execution, store))
}

function writeAll(
  writes: readonly RowWrite[],
  type: WriteType,
  execution: Execution,
  store: TableStore,
): Promise<undefined> {
  if (writes.length === 0) return Promise.resolve(undefined)
  return store.write(writes, type, execution) as Promise<undefined>
}

/** Changes counters. Each CQL partition is changed atomically, but not all of them together. */
export async function writeCounters(
  drafts: readonly Draft[],
  execution: Execution,
  store: TableStore,
): Promise<undefined> {
  if (isSerial(execution.level)) throw invalid('Counter operations are inherently non-serializable')
  if (execution.level === CqlLevel.ANY) {
    throw invalid('Consistency level ANY is not yet supported for counter tables')
  }
  const change = (ofPartition: readonly Draft[]) => {
    const { table, partitionKey } = ofPartition[0]!
    const effects = joinByRow(table, ofPartition)
    const whole = { table, partitionKey, checks: [], effects, shown: [], visible: [] }
    return (store as ConditionStore).change(whole, execution)
  }
  if (drafts.length === 1) return void (await change(drafts))
  const partitions = groupBy(
    drafts,
    ({ table, partitionKey }) => `${table.number} ${partitionKey.toString('latin1')}`,
  )
  let applied = 0
  const errors = await forEachLimited(partitions.values(), CONCURRENCY_MAX, async (each) => {
    await change(each)
    applied += 1
  })
  if (errors.length === 0) return undefined
  const inDoubt = errors.find((error) => error instanceof CassioError && error.applied !== 'none')
  if (inDoubt !== undefined || applied === 0) throw inDoubt ?? errors[0]
  // A client that repeated the request would count twice in the partitions that have succeeded.
  const [error] = errors
  const { message } = error as Error
  throw asUnknown(error instanceof CassioError ? error : new CassioError('CASSIO_FAILED', message))
}

/** Runs a conditional statement, or a batch that has one. All statements are of one table. */
export async function writeConditional(
  statements: readonly BoundModification[],
  layout: ResultLayout,
  execution: Execution,
  store: TableStore,
): Promise<RowsResult> {
  if (isSerial(execution.level)) {
    throw invalid(
      'SERIAL is not supported as conditional update commit consistency. Use it as the serial ' +
        'consistency level, and QUORUM or ANY as the consistency level.',
    )
  }
  if (!isSerial(execution.serialLevel)) {
    throw invalid(
      'Invalid consistency for conditional update. Must be one of SERIAL or LOCAL_SERIAL',
    )
  }
  const { table, shown, visible } = layout
  const drafts = new Drafts()
  const all: RowCheck[] = []
  const keys = statements.map((each) =>
    each.modification.bindWithChecks(each.bindings, drafts, all),
  )
  const partitionKey = keys[0]!
  if (keys.some((key) => !key.equals(partitionKey))) {
    throw invalid('Batch with conditions cannot span multiple partitions')
  }
  const checks = statements.length === 1 ? all : joinChecks(table, all)
  for (const check of checks) checkContains(check)
  // Cassandra reports an invalid value only if the conditions hold. If a value is invalid, the
  // leader therefore tests the conditions and writes nothing.
  const { refusal } = drafts
  const written = refusal === undefined ? drafts.all : []
  const effects = written.map(({ target, entries, edits }) => ({ target, entries, edits }))
  const change = { table, partitionKey, checks, effects, shown, visible }
  const outcome = await (store as ConditionStore).change(change, execution)
  if (outcome.isApplied && refusal !== undefined) throw refusal
  if (outcome.isApplied || outcome.rows.length === 0) {
    const rows = [[outcome.isApplied ? TRUE : FALSE]]
    return { columns: layout.columns.slice(0, 1), rows, pagingState: undefined }
  }
  const rows = outcome.rows.map((row) => [FALSE, ...row])
  return { columns: layout.columns, rows, pagingState: undefined }
}

/** The result of conditional statements whose check fails. `PartitionChange` explains the lists. */
export interface ResultLayout {
  readonly table: Table
  readonly columns: RowsResult['columns']
  readonly shown: readonly number[]
  readonly visible: readonly number[]
}

export function layoutOf(statements: readonly Modification[], isBatch: boolean): ResultLayout {
  const { table } = statements[0]!
  const tested = statements.flatMap(({ conditions }) =>
    typeof conditions === 'object' ? conditions.map(({ column }) => column) : [],
  )
  const byNumber = new Map(tested.map((column) => [column.number, column]))
  const shown: readonly Column[] = statements.some(
    ({ conditions }) => typeof conditions === 'string',
  )
    ? table.columns
    : [...(isBatch ? table.columns.filter(isKeyColumn) : []), ...byNumber.values()]
  // Cassandra reads all static columns only if a statement that changes one has a condition.
  const changesStatics = statements.some((each) => each.changesStatics && each.conditions)
  const changesRows = statements.some((each) => each.changesRows)
  const visible = table.columns.filter(
    ({ kind, number }) =>
      byNumber.has(number) || (kind === 'static' ? changesStatics : changesRows),
  )
  const applied = { name: '[applied]', type: NATIVE.boolean }
  return {
    table,
    columns: [applied, ...shown].map((column) => specOf(table, column)),
    shown: shown.map(({ number }) => number),
    visible: visible.map(({ number }) => number),
  }
}

function checkContains({ test }: RowCheck): void {
  if (typeof test === 'string' || test.length <= CONTAINS_MAX) return
  if (test.filter(({ operator }) => operator === 'CONTAINS').length <= CONTAINS_MAX) return
  throw invalid(`A row may have at most ${CONTAINS_MAX} CONTAINS conditions`)
}

function isSerial(level: CqlLevel): boolean {
  return level === CqlLevel.SERIAL || level === CqlLevel.LOCAL_SERIAL
}

function hasEdits({ edits }: Draft): boolean {
  return edits.length > 0
}

/** Reads the lists that the drafts edit. Another write may come in between, as in Cassandra. */
async function completeAll(
  drafts: readonly Draft[],
  execution: Execution,
  store: TableStore,
): Promise<RowWrite[]> {
  const reading = drafts.filter(({ edits }) => edits.some(needsRow))
  if (reading.length > 0 && execution.level === CqlLevel.ANY) {
    throw invalid('Write operation require a read but consistency ANY is not supported on reads')
  }
  const contents = new Map<Draft, RowContent | undefined>()
  if (reading.length > 0) {
    const errors = await forEachLimited(reading.values(), CONCURRENCY_MAX, async (draft) => {
      contents.set(draft, await readContent(draft, execution, store))
    })
    if (errors.length > 0) throw errors[0]
  }
  const ends: ListEnds = new KeyMap()
  return drafts.flatMap((draft) => {
    const { table, partitionKey, target, timestamp } = draft
    const entries = completeEntries(draft, draft, contents.get(draft), ends)
    return entries.length === 0 ? [] : { table, partitionKey, target, timestamp, entries }
  })
}

async function readContent(
  { table, partitionKey, target }: Draft,
  execution: Execution,
  store: TableStore,
): Promise<RowContent | undefined> {
  const row = target.kind === 'row' ? target.clustering : undefined
  const ranges = row ? [{ start: row, includesStart: true, end: row, includesEnd: true }] : []
  let after: Buffer | undefined
  do {
    const read = { table, partitionKey, ranges, after, rowsMax: 1, isReverse: false }
    const { partitions, next } = await store.readPartition(read, execution)
    const content = row ? partitions[0]?.rows[0]?.content : partitions[0]?.statics
    if (content !== undefined) return content
    after = next
  } while (after !== undefined)
  return undefined
}

/** Joins the effects on each row, so that all increments of a counter add up to one total. */
function joinByRow(table: Table, drafts: readonly Draft[]): Effects[] {
  const placeOf = ({ target }: Draft, index: number) => {
    if (target.kind === 'row') return `row ${rowName(table, target.clustering)}`
    return target.kind === 'range' ? `${index}` : target.kind
  }
  return (drafts.length === 1 ? [drafts] : groupBy(drafts, placeOf)).map((ofRow) => ({
    target: ofRow[0]!.target,
    entries: ofRow.flatMap((draft) => draft.entries),
    edits: ofRow.flatMap((draft) => draft.edits),
  }))
}

/** Returns one check for each row. @throws CqlError if Cassandra would not mix a row's checks. */
function joinChecks(table: Table, checks: readonly RowCheck[]): RowCheck[] {
  const byRow = new KeyMap<RowCheck & { test: string | Condition[] }>()
  for (const { clustering, test } of checks) {
    const name = clustering === undefined ? 'static' : `row ${rowName(table, clustering)}`
    const before = byRow.get(name)?.test
    if (before === undefined) {
      byRow.set(name, { clustering, test: typeof test === 'string' ? test : [...test] })
    } else if (typeof before === 'object' && typeof test === 'object') {
      for (const condition of test) before.push(condition)
    } else if (before !== test) {
      const [one, other] = [before, test].map((each) => (typeof each === 'string' ? each : ''))
      const mix =
        one && other ? 'EXISTS and IF NOT EXISTS conditions' : `conditions and IF ${one}${other}`
      throw invalid(`Cannot mix IF ${mix} for the same row`)
    }
  }
  return [...byRow.values()]
}
