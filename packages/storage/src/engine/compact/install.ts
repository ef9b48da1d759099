import type { ManifestState, ManifestTable, ValueFileInfo } from '../../manifest/format'
import { comparePositions, type Position } from '../../table/position'
import { type TableInfo, TableKind } from '../../table/table-info'

/** Where the outputs of a merge go. */
export interface MergeTarget {
  readonly run: number
  readonly inputs: ReadonlySet<number>
  /** Whether the merge reads all undamaged data tables. */
  readonly full: boolean
  /** The delete tables (tables of tombstones) that have now been applied to all data. */
  readonly applied: ReadonlySet<number> | undefined
}

/** The files that a job has written. */
export interface JobOutcome {
  readonly infos: readonly TableInfo[]
  readonly valueFiles: readonly ValueFileInfo[]
}

/** Returns the number of a new run. Numbers are never reused. */
export type NewRun = () => number

/**
 * The state after a flush has written `infos`. The tables of each kind become a run. Pure except
 * for `newRun`.
 */
export function installFlush(
  state: ManifestState,
  { infos, valueFiles }: JobOutcome,
  logFirst: number,
  newRun: NewRun,
): ManifestState {
  const runs: Partial<Record<TableKind, number>> = {}
  const added = infos.map((info) => {
    runs[info.kind] ??= newRun()
    return { info, run: runs[info.kind]!, after: undefined, applied: false }
  })
  const tables = [...state.tables, ...added]
  return { ...state, logFirst, tables, valueFiles: withFiles(state, valueFiles) }
}

/**
 * The state after a merge has written `infos`. The new tables replace the cells of the merge's
 * inputs up to `upTo`, or the whole inputs if `upTo` is undefined. Pure except for `deleteRun`,
 * which returns the run for the delete tables that the merge writes.
 */
export function installMerge(
  state: ManifestState,
  { infos, valueFiles }: JobOutcome,
  upTo: Position | undefined,
  target: MergeTarget,
  deleteRun: () => number,
): ManifestState {
  const tables: ManifestTable[] = []
  for (const entry of state.tables) {
    const { info } = entry
    if (target.inputs.has(info.number)) {
      if (upTo === undefined || comparePositions(info.last, upTo) <= 0) continue
      // An input's cells up to `after` are already merged. An earlier merge, cut short by a crash,
      // may have gone beyond `upTo`. Never move `after` back, or removed cells would reappear.
      const isUntouched = comparePositions(upTo, entry.after ?? info.first) < 0
      tables.push(isUntouched ? entry : { ...entry, after: upTo })
    } else if (target.applied?.has(info.number)) tables.push({ ...entry, applied: true })
    else tables.push(entry)
  }
  for (const info of infos) {
    const isData = info.kind === TableKind.data
    tables.push({
      info,
      run: isData ? target.run : deleteRun(),
      after: undefined,
      // If the merge has read all data, the values that these tombstones delete are gone.
      applied: !isData && target.full,
    })
  }
  return { ...state, tables, valueFiles: withFiles(state, valueFiles) }
}

/** Adds `others` to the state's value files. A file that has grown replaces its old entry. */
function withFiles(
  { valueFiles }: ManifestState,
  others: readonly ValueFileInfo[],
): readonly ValueFileInfo[] {
  if (others.length === 0) return valueFiles
  const files = new Map([...valueFiles, ...others].map((each) => [each.file, each]))
  return [...files.values()].sort((a, b) => a.file - b.file)
}

/**
 * Whether the output of a merge of `inputs` may be added to a run. The output must not overlap the
 * run's other tables. It would if such a table lies between two inputs, as when only the run's
 * first and last tables have expired and are merged. Pure.
 */
export function mayJoin(state: ManifestState, run: number, inputs: readonly number[]): boolean {
  const isInput = new Set(inputs)
  const merged = state.tables.filter(({ info }) => isInput.has(info.number))
  const others = state.tables.filter(
    (entry) => entry.run === run && !isInput.has(entry.info.number),
  )
  const first = merged.map(startOf).sort(comparePositions)[0]
  const last = merged
    .map(({ info }) => info.last)
    .sort(comparePositions)
    .at(-1)
  if (first === undefined || last === undefined) return true
  return others.every(
    (other) =>
      comparePositions(other.info.last, first) < 0 || comparePositions(last, startOf(other)) < 0,
  )
}

/** Where the table effectively begins: its cells up to `after` were merged into other tables. */
function startOf({ info, after }: ManifestTable): Position {
  return after !== undefined && comparePositions(after, info.first) > 0 ? after : info.first
}

/**
 * The state after delete tables have been merged into `infos`, which become the run `run`. Pure.
 */
export function replaceDeletes(
  state: ManifestState,
  inputs: ReadonlySet<number>,
  infos: readonly TableInfo[],
  run: number,
  applied: boolean,
): ManifestState {
  const kept = state.tables.filter(({ info }) => !inputs.has(info.number))
  const added = infos.map((info) => ({ info, run, after: undefined, applied }))
  return { ...state, tables: [...kept, ...added] }
}
