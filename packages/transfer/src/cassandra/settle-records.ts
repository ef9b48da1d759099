/**
 * Decides about records that a scan has found to differ, while programs may be writing to both
 * sides. Each pass reads a record on both sides again, and passes are separated by growing pauses.
 *
 *     equal ─▶ done
 *     differs, and has changed since the last pass ─▶ next pass
 *     differs, and has stayed the same for `QUIET_MS` ─▶ reported
 *
 * A goal other than 'verify' mends the record instead of reporting it. A mend can race with a
 * program's write, so a further pass always checks it. 'repair' writes once what `safe-repair.ts`
 * allows, and reports a record that still differs. 'import' and 'overwrite' mend again if need be:
 *
 * - The first mend of a quiet record keeps the source's timestamps where it can: it writes a value
 *   that the cluster lacks or has an older version of, and removes a list's items one by one. A
 *   program that numbers its versions by timestamps needs that.
 * - Otherwise a column is deleted up to the latest timestamp that either side has for it, and
 *   written one microsecond above it. That also hides an append that is still on its way, and a
 *   later write of a program still wins.
 * - If that does not help, a delete or a marker with a later timestamp is in the way, which CQL
 *   does not show. Only 'overwrite' then writes with the time since which the record is quiet.
 * - A counter is raised by the difference. That write is never repeated: the next pass finds out
 *   whether it has taken effect, by a SERIAL read, which settles a write that has timed out.
 */
import { type Column, CqlLevel, excerpt, hasElements, loadClient, toLiteral } from '@cassiopeia/cql'
import { forEachLimited, sleep } from '@cassiopeia/env'
import type { Write } from './record-writes'
import {
  type ColumnData,
  dataOf,
  differingColumns,
  EXPIRY_TOLERANCE,
  isList,
  keyOf,
  keyText,
  latestTimestamp,
  type RecordKey,
  type TableRecord,
  versionOf,
} from './records'
import { isRefusal, type RowFinding, type TableJob } from './table-job'

/**
 * 'import' mends only lists and counters, and only in records that the source has. 'repair' keeps
 * all writes that only the cluster has, and 'overwrite' undoes them.
 */
export type Goal = 'import' | 'verify' | 'repair' | 'overwrite'

/** The pause before each pass. Together they outlast the loss of a node. */
const PAUSES_MS = [0, 250, 750, 1_000, 1_000, 2_000, 2_000, 4_000, 4_000, 8_000]
/** A program's write is taken to reach both sides within this time. */
const QUIET_MS = 2_000
const READS_MAX = 64
/** The items of a larger list are not removed one by one, since that may not fit a mutation. */
const REMOVED_BYTES_MAX = 256 * 1024

/** A record on both sides. */
export interface Pair {
  readonly source: TableRecord | undefined
  readonly target: TableRecord | undefined
}

interface Suspect {
  readonly key: RecordKey
  /** Changes when either side is written. */
  versions: string
  /** Since when `versions` has not changed, on the monotonic clock. */
  sinceMs: number
  mends: number
  /** Whether the cluster has acknowledged a mend. */
  isWritten: boolean
  /** Whether 'repair' has written values of a missing row, and not yet its marker. */
  lacksMarker: boolean
}

/** Returns the columns that differ, or undefined if the pair is as the goal wants it. */
export function differenceOf(goal: Goal, { source, target }: Pair): Column[] | undefined {
  if (goal !== 'import') {
    const columns = differingColumns(source, target)
    return columns.length > 0 || !source !== !target ? columns : undefined
  }
  if (source === undefined) return undefined
  const columns = differingColumns(source, target).filter(
    (column) => isList(column) || (column.type.kind === 'counter' && dataOf(source, column)),
  )
  return columns.length > 0 ? columns : undefined
}

/** Whether the source's value can replace the cluster's without a delete of the whole column. */
function canKeepTimestamps(source?: ColumnData, target?: ColumnData): boolean {
  if (source === undefined || target === undefined) return source !== undefined
  const [wanted, present] = [latestTimestamp([source]), latestTimestamp([target])]
  // A list that is later than the source's may lie on a floor, which hides the source's timestamps.
  if (isList(source.column)) return wanted >= present && target.value.length <= REMOVED_BYTES_MAX
  return !hasElements(source.column.type) && wanted > present
}

export class Suspects {
  private all: Suspect[] = []

  constructor(
    private readonly job: TableJob,
    private readonly goal: Goal,
  ) {}

  get size(): number {
    return this.all.length
  }

  add(key: RecordKey): void {
    const state = { versions: '', sinceMs: 0, mends: 0, isWritten: false, lacksMarker: false }
    this.all.push({ key: keyOf(key), ...state })
  }

  /** Returns when each record is equal or reported, or when the job is stopped. */
  async settle(): Promise<void> {
    const { ports, requests, signal } = this.job
    for (const [pass, pauseMs] of PAUSES_MS.entries()) {
      if (this.all.length === 0 || signal.aborted) return
      if (pauseMs > 0) await sleep(ports.timers, pauseMs)
      const open: Suspect[] = []
      const examine = async (suspect: Suspect) => {
        if (!(await requests.run(() => this.examine(suspect, pass)))) open.push(suspect)
      }
      const errors = await forEachLimited(
        this.all.values(),
        READS_MAX,
        examine,
        () => signal.aborted,
      )
      if (errors.length > 0) throw errors[0]
      this.all = open
    }
  }

  /** @returns whether the record needs no further pass. */
  private async examine(suspect: Suspect, pass: number): Promise<boolean> {
    const { job, goal } = this
    const { key } = suspect
    const mendsCounters = job.table.hasCounters && (goal === 'import' || goal === 'overwrite')
    const level = mendsCounters ? CqlLevel.SERIAL : undefined
    const [source, target] = await Promise.all([
      job.source.readRecord(key),
      job.target.readRecord(key, level),
    ])
    if (suspect.lacksMarker && source && target) await this.mark(suspect, source)
    const pair = { source, target }
    const columns = differenceOf(goal, pair)
    if (columns === undefined) {
      if (suspect.mends > 0) job.onMended()
      return true
    }
    const nowMs = job.ports.clock.monotonicMs()
    const versions = `${versionOf(source)} ${versionOf(target)}`
    if (versions !== suspect.versions) Object.assign(suspect, { versions, sinceMs: nowMs })
    const quietMs = nowMs - suspect.sinceMs
    const isQuiet = quietMs >= QUIET_MS && !this.expiresSoon(pair)
    const isLast = pass === PAUSES_MS.length - 1
    // A list that is appended to all the time is never quiet, but must lose its duplicates.
    const isBusy = pass > (quietMs === 0 ? 1 : 3)
    const isDue = isQuiet || (goal === 'import' && (mendsCounters || isBusy))
    if (!isDue && !isLast) return false
    const writes = isLast ? [] : this.writesFor(suspect, pair, columns, quietMs)
    if (isLast || (writes.length === 0 && (goal === 'verify' || goal === 'repair'))) {
      const kind = !target ? 'missing' : source ? 'differs' : 'extra'
      await job.report(this.finding(isQuiet ? kind : 'changing', key, pair, columns))
      return true
    }
    try {
      suspect.mends++
      suspect.lacksMarker ||= goal === 'repair' && job.hasMarkers && !target && !key.isStatic
      await job.target.write(key.token, writes)
      suspect.isWritten = true
    } catch (error) {
      if (loadClient().mayPass(error)) return false
      if (!isRefusal(error)) throw error
      await job.report({ ...this.finding('refused', key, pair, []), reason: error.message })
      return true
    }
    return false
  }

  private writesFor(suspect: Suspect, pair: Pair, columns: Column[], quietMs: number): Write[] {
    const { job, goal } = this
    if (goal === 'verify' || (goal === 'repair' && suspect.isWritten)) return []
    if (goal === 'repair') {
      const wanted = columns.flatMap((column) => dataOf(pair.source, column) ?? [])
      return job.safeRepair.valuesOf(suspect.key, wanted, this.nowSeconds())
    }
    if (job.table.hasCounters) return this.counterMend(suspect.key, pair, columns)
    return this.mend(suspect, pair, columns, quietMs)
  }

  private async mark(suspect: Suspect, source: TableRecord): Promise<void> {
    const { target, safeRepair } = this.job
    const write = () => target.write(source.token, safeRepair.markerOf(source, this.nowSeconds()))
    await target.retrying().run(write)
    suspect.lacksMarker = false
  }

  private mend({ key, mends }: Suspect, pair: Pair, columns: Column[], quietMs: number): Write[] {
    const { ports, writes, hasMarkers } = this.job
    const { source, target } = pair
    const wallMs = ports.clock.wallMs()
    const floorOf = (data: readonly (ColumnData | undefined)[]): bigint => {
      // An earlier mend that has timed out may still take effect, so each has a higher floor.
      const floor = latestTimestamp(data) + BigInt(mends)
      if (this.goal !== 'overwrite' || mends === 0) return floor
      const quietSince = BigInt(Math.floor(wallMs - quietMs)) * 1000n
      return quietSince > floor ? quietSince : floor
    }
    if (source === undefined && !key.isStatic) {
      return [writes.deletion(key, floorOf(target!.columns) + 1n)]
    }
    const floors = new Map<Column, bigint>()
    const removals: Write[] = []
    for (const column of columns) {
      const [wanted, present] = [dataOf(source, column), dataOf(target, column)]
      if (mends > 0 || quietMs < QUIET_MS || !canKeepTimestamps(wanted, present)) {
        floors.set(column, floorOf([wanted, present]))
      } else if (present !== undefined && isList(column))
        removals.push(writes.removal(key, present))
    }
    const differing = new Set(columns)
    const kept = source?.columns.filter(({ column }) => differing.has(column)) ?? []
    if (kept.length === 0 && source?.columns.length !== 0) {
      return [...floors].map(([column, floor]) => writes.deletion(key, floor, column))
    }
    const additions = writes.writesOf(
      { ...key, columns: kept },
      {
        nowSeconds: Math.floor(wallMs / 1000),
        hasMarker: hasMarkers && target === undefined,
        floors,
        markerTime: { timestamp: floorOf([]) + 1n },
      },
    )
    return [...removals, ...additions]
  }

  private counterMend(key: RecordKey, { source, target }: Pair, columns: Column[]): Write[] {
    const { writes } = this.job
    return columns.map((column) => {
      const wanted = dataOf(source, column)?.value.readBigInt64BE(0)
      if (wanted === undefined) return writes.deletion(key, undefined, column)
      const present = dataOf(target, column)?.value.readBigInt64BE(0) ?? 0n
      return writes.increment(key, column, wanted - present)
    })
  }

  /** A value may expire a moment earlier on one side than on the other. */
  private expiresSoon({ source, target }: Pair): boolean {
    const soon = this.job.ports.clock.wallMs() / 1000 + EXPIRY_TOLERANCE
    return [...(source?.columns ?? []), ...(target?.columns ?? [])].some(({ times }) =>
      times.some((time) => time !== undefined && time.expiry !== 0 && time.expiry <= soon),
    )
  }

  private nowSeconds(): number {
    return Math.floor(this.job.ports.clock.wallMs() / 1000)
  }

  private finding(
    kind: RowFinding['kind'],
    key: RecordKey,
    { source, target }: Pair,
    columns: readonly Column[],
  ): RowFinding {
    const { table } = this.job
    const nowSeconds = this.nowSeconds()
    const textOf = (data: ColumnData | undefined): string => {
      if (data === undefined) return 'null'
      const ttls = data.times.flatMap((time) => (time?.expiry ? time.expiry - nowSeconds : []))
      const ttl = ttls.length > 0 ? ` TTL ${excerpt([...new Set(ttls)].join(', '))}` : ''
      return excerpt(toLiteral(data.column.type, data.value)) + ttl
    }
    return {
      kind,
      table: table.name,
      key: keyText(table, key),
      columns: columns.map((column) => ({
        name: column.name,
        source: textOf(dataOf(source, column)),
        cluster: textOf(dataOf(target, column)),
      })),
    }
  }
}
