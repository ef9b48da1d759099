import { CassioError, formatDuration } from '@cassiopeia/protocol'
import type { Database } from './database'
import { TableFeeds } from './live/listeners'
import { Subscriptions, type SubscriptionsOwner } from './live/subscriptions'
import type { SqlLimits, SqlOptions } from './options'
import type { SqlPorts, SqlStore } from './ports'
import { SCHEMA_KEY } from './rows'
import type { KeyTableNames } from './statements/requests'
import { type Deadline, Statements } from './statements/statements'
import type { KeyTable } from './view/key-table'
import { OversizedTables } from './view/oversized'
import type { RowChange } from './view/tables'
import { View, type ViewOwner } from './view/view'
import { hasSeen, type SeenToken } from './writes/seen'
import type { WriterOwner } from './writes/writer'

/** What a request needs from the view (the SQLite copy of the tables) before it can run. */
export interface ViewRequirement {
  readonly tables: KeyTableNames
  readonly deadline: Deadline
  readonly after?: readonly SeenToken[]
  /** The view must have every write that was acknowledged before this time. */
  readonly currentMs?: number | undefined
}

/** How long after a failure to reach the cluster `problemFor` still reports that failure. */
const PROBLEM_MS = 10_000

/** Owns the view, replaces an outdated view, and wakes the requests that wait for the view. */
export class ViewManager implements ViewOwner, WriterOwner, SubscriptionsOwner {
  readonly oversized: OversizedTables
  readonly subscriptions = new Subscriptions(this)
  readonly feeds = new TableFeeds()
  private readonly waiters: Waiters
  private statements: Statements
  private lastProblem: { readonly message: string; readonly atMs: number } | undefined

  constructor(
    readonly store: SqlStore,
    readonly openDatabase: () => Database,
    readonly ports: SqlPorts,
    readonly limits: SqlLimits,
    private readonly options: SqlOptions,
  ) {
    this.oversized = new OversizedTables(limits.bytesMax)
    this.waiters = new Waiters(ports)
    this.statements = new Statements(new View(this), this)
  }

  get view(): View {
    return this.statements.view
  }

  /** Describes the current problem, if any. It quotes the schema only if `quotesSchema` is set. */
  problemFor(quotesSchema: boolean): string | undefined {
    const { lastProblem, view } = this
    if (!quotesSchema && view.schemaProblem !== undefined) return `${SCHEMA_KEY} cannot be used`
    const isRecent = lastProblem !== undefined && this.nowMs() - lastProblem.atMs < PROBLEM_MS
    return view.error?.message ?? view.schemaProblem ?? (isRecent ? lastProblem.message : undefined)
  }

  /**
   * Returns the statement runner, or undefined while the view or one of `tables` is loading.
   * @throws the error with which the view, or one of the tables, has ended.
   */
  readyFor(tables: KeyTableNames): Statements | undefined {
    if (this.view.db.isBroken) this.view.outdate()
    const { view } = this
    if (view.error !== undefined) throw view.error
    let isReady = view.state.isComplete
    for (const [, prefix] of tables) {
      const { error, state } = view.keyTable(prefix)
      if (error !== undefined) throw error
      isReady &&= state.isComplete
    }
    return isReady ? this.statements : undefined
  }

  /** Waits until the view meets the requirement, and calls `run` before the view can change. */
  async whenReady<Result>(
    requirement: ViewRequirement,
    run: (statements: Statements) => Result,
  ): Promise<Result> {
    const { tables, deadline, after = [], currentMs } = requirement
    const askedMs = this.nowMs()
    let viewAskedToCatchUp: View | undefined
    const isCurrent = (sinceMs: number) => {
      const { view } = this
      const parts = [view, ...tables.map(([, prefix]) => view.keyTable(prefix))]
      const lagging = parts.filter(({ state }) => state.currentMs < sinceMs)
      if (viewAskedToCatchUp !== view) for (const part of lagging) part.catchUp()
      viewAskedToCatchUp = view
      return lagging.length === 0
    }
    const isReady = () =>
      this.readyFor(tables) !== undefined &&
      (currentMs === undefined || isCurrent(currentMs)) &&
      after.every((seen) => hasSeen(this.view, seen, askedMs))
    while (!isReady()) {
      if (!(await this.waiters.until(isReady, deadline.endMs))) throw this.timeoutError(requirement)
    }
    return run(this.statements)
  }

  async untilSeen(seen: SeenToken, { endMs }: Deadline): Promise<void> {
    const askedMs = this.nowMs()
    const hasSeenOrFailed = () => this.view.error !== undefined || hasSeen(this.view, seen, askedMs)
    await this.waiters.until(hasSeenOrFailed, endMs).catch(() => {})
  }

  isFollowed(table: string): boolean {
    return this.subscriptions.isFollowed(table) || this.feeds.has(table)
  }

  isKept({ name, prefix }: KeyTable): boolean {
    return this.isFollowed(name) || Object.values(this.options.keptTables ?? {}).includes(prefix)
  }

  onChanges(changes: readonly RowChange[], keyTable?: string): void {
    this.subscriptions.onChanges(this.statements, changes, keyTable)
    this.feeds.onChanges(changes)
  }

  onSchema(): void {
    this.statements.forget()
    this.subscriptions.reset()
    this.feeds.endDropped(this.view.tables.schema)
  }

  onProgress(): void {
    const { error } = this.view
    if (error !== undefined) {
      this.subscriptions.fail(error)
      this.feeds.fail(error)
    }
    this.waiters.wake()
  }

  onOutdated(): void {
    const old = this.view
    this.statements = new Statements(new View(this), this)
    this.subscriptions.reset()
    old.close()
    const advice = 'Follow the table again, and read its rows again.'
    const message = 'the view is being filled again, so changes may be missing'
    this.feeds.fail(new CassioError('CASSIO_UNAVAILABLE', message, { advice }))
  }

  onProblem(error: Error): void {
    this.lastProblem = { message: error.message, atMs: this.nowMs() }
    try {
      this.options.onProblem?.(error)
    } catch {
      // An error in the user's callback must not stop the view.
    }
  }

  private timeoutError({ tables, deadline, currentMs }: ViewRequirement): CassioError {
    const problem = this.problemFor(false)
    const cause = problem === undefined ? '' : `: ${problem}`
    const time = formatDuration(deadline.timeoutMs)
    const isFull = this.readyFor(tables) !== undefined
    if (isFull && currentMs !== undefined) {
      const message = `the view could not confirm within ${time} that it has all writes${cause}`
      const advice = 'Nothing was written. It may be cut off: try again, or use another node.'
      return new CassioError('CASSIO_TIMEOUT', message, { advice })
    }
    const what = isFull ? 'the earlier write' : 'all rows'
    const message = `the view has not got ${what} within ${time}${cause}`
    const advice = 'It keeps loading: try again, or allow more time.'
    return new CassioError('CASSIO_TIMEOUT', message, { advice })
  }

  private nowMs(): number {
    return this.ports.clock.monotonicMs()
  }
}

const WAITERS_MAX = 20_000

/** Requests that wait until the view has caught up. */
class Waiters {
  private readonly checks = new Set<() => void>()

  constructor(private readonly ports: SqlPorts) {}

  /**
   * Waits until `isDone` returns true. `isDone` is called now, and after each `wake`.
   * @returns false if that has not happened by `endMs`.
   * @throws what `isDone` throws; CassioError CASSIO_OVERLOADED.
   */
  until(isDone: () => boolean, endMs: number): Promise<boolean> {
    const { clock, timers } = this.ports
    return new Promise((resolve, reject) => {
      if (isDone()) return resolve(true)
      if (this.checks.size >= WAITERS_MAX) {
        throw new CassioError('CASSIO_OVERLOADED', `${WAITERS_MAX} requests wait for the view`)
      }
      const timer = timers.after(Math.max(0, endMs - clock.monotonicMs()), () => {
        this.checks.delete(check)
        resolve(false)
      })
      const check = () => {
        try {
          if (!isDone()) return
          resolve(true)
        } catch (error) {
          reject(error)
        }
        timer.cancel()
        this.checks.delete(check)
      }
      this.checks.add(check)
    })
  }

  wake(): void {
    for (const check of [...this.checks]) check()
  }
}
