import { backoffMs, forEachLimited, sleep, tuningOf } from '@cassiopeia/env'
import {
  CassioError,
  invariant,
  type SqlAccess,
  type SqlWriteAnswer,
  type StampText,
} from '@cassiopeia/protocol'
import { fieldsOf, WRITE_ID_BYTES } from '../rows'
import type { Deadline, Statements } from '../statements/statements'
import { checkLease } from '../unique/adding'
import { holderIn, ownKindOf } from '../unique/own-keys'
import type { View, ViewOwner } from '../view/view'
import { deleteLateKeys } from './dropped-keys'
import { type Correction, type DryRun, dryRun, type WriteRequest } from './dry-run'
import { KeyWriteLocks } from './key-write-locks'
import { formatSeen, NOTHING_SEEN, type SeenToken, seenOf } from './seen'
import { transactionOf } from './transaction'

export interface WriterOwner
  extends Pick<ViewOwner, 'store' | 'ports' | 'limits' | 'openDatabase'> {
  readonly view: View
  /** Calls `run` as soon as the view is ready for the request. */
  whenReady<Result>(
    request: WriteRequest & { readonly currentMs: number },
    run: (statements: Statements) => Result,
  ): Promise<Result>
  /** Resolves when the view has a write, or at the deadline. It never fails. */
  untilSeen(seen: SeenToken, deadline: Deadline): Promise<void>
}

const WRITES_MAX = 10_000
const READS_IN_FLIGHT_MAX = 64
/** After this many conflicts a write pauses between its runs, up to `PAUSE_MS_MAX`. */
const CONFLICTS_WITHOUT_PAUSE = 2
const PAUSE_MS_MAX = 100

/**
 * Runs SQL statements that write, as an optimistic transaction of the cluster. The statements run
 * on the *view*, the local SQLite copy of the tables, which may lag behind the cluster.
 *
 * 0. Wait until the view has every write that was acknowledged before this write began. Otherwise a
 *    statement could miss a row, or be refused because of a deleted row. Step 2 would not notice,
 *    because it checks only the rows that are changed.
 * 1. Run the statements on the view, and roll them back (`dry-run.ts`). This gives the new rows,
 *    and the stamps of the rows that they replace.
 * 2. Commit the new rows to the cluster, on the condition that their keys still have these stamps.
 *    Nothing is read first, so a single row costs one atomic operation.
 * 3. If a stamp differs, read the keys from the cluster. Repeat from step 1, with the rows that
 *    were read in place of the view's rows.
 * 4. Read the new stamp of one key, and wait until the view has the write.
 *
 * UNIQUE and AUTOINCREMENT add keys to the same transaction: see `claims.ts` and `sequence.ts`.
 *
 * Writes of this view that change the same key run one at a time (`KeyWriteLocks`). If they ran
 * together, all but one would fail in step 2.
 */
export class Writer {
  /** Locks the keys of a write from step 2 to step 4. */
  private readonly keyLocks: KeyWriteLocks
  private running = 0

  private readonly conflictsWithoutPause: number

  constructor(private readonly owner: WriterOwner) {
    const tuning = tuningOf(owner.ports)
    this.keyLocks = new KeyWriteLocks(owner.ports)
    this.conflictsWithoutPause = tuning.threshold('sql.conflicts', CONFLICTS_WITHOUT_PAUSE, 0)
  }

  async write(request: WriteRequest): Promise<SqlWriteAnswer> {
    if (this.running >= WRITES_MAX) {
      throw new CassioError('CASSIO_OVERLOADED', `${WRITES_MAX} writes are already running`)
    }
    this.running += 1
    try {
      return await this.runAll(request)
    } finally {
      this.running -= 1
    }
  }

  private async runAll(request: WriteRequest): Promise<SqlWriteAnswer> {
    const { owner } = this
    const { deadline } = request
    const corrections = new Map<string, Correction>()
    const beganMs = owner.ports.clock.monotonicMs()
    let currentMs = beganMs
    let runs = 0
    let conflicts = 0
    let unlock: (() => void) | undefined
    let wakeNextWaiter: (() => void) | undefined
    const readCorrections = (
      names: readonly string[],
      viewStamps: readonly (StampText | undefined)[],
    ) => this.read(names, viewStamps, corrections, () => this.leftMs(deadline, conflicts))
    try {
      for (;;) {
        const tried = await owner.whenReady({ ...request, currentMs }, (statements) => {
          unlock?.()
          unlock = undefined
          const trial = dryRun(statements, request, corrections, owner)
          unlock = this.keyLocks.take(trial.touched.map(({ name }) => name))
          const { view } = statements
          const names = trial.lacks?.names ?? trial.touched.map(({ name }) => name)
          const viewStamps = names.map((name) => view.lastStampOf(name))
          const lease = { schemaStamp: view.schemaStamp, currentMs: view.state.currentMs }
          return { trial, names, viewStamps, lease }
        })
        wakeNextWaiter?.()
        wakeNextWaiter = undefined
        const { trial, names, viewStamps, lease } = tried
        const { results, touched, lacks } = trial
        if (lacks !== undefined) {
          if (lacks.currentMs !== undefined) currentMs = Math.max(beganMs, lacks.currentMs)
          await readCorrections(names, viewStamps)
          continue
        }
        runs += 1
        if (names.length === 0) return { results, seen: formatSeen(NOTHING_SEEN), runs }
        if (unlock === undefined) {
          wakeNextWaiter = await this.keyLocks.untilFree(names, deadline.endMs)
          if (wakeNextWaiter !== undefined) continue
          throw timeoutError('it has waited for other writes of the same rows')
        }
        const seen = await this.commit(trial, this.leftMs(deadline, conflicts), request.access)
        if (seen !== undefined) {
          await checkLease(owner, lease, touched)
          await owner.untilSeen(seen, deadline)
          const { tables, state } = owner.view
          const late = touched.filter(({ table }) => !tables.schema.tables.has(table.name))
          if (state.isComplete && late.length > 0) await deleteLateKeys(owner, late, request.access)
          return { results, seen: formatSeen(seen), runs }
        }
        conflicts += 1
        await this.pause(conflicts)
        await readCorrections(names, viewStamps)
      }
    } finally {
      unlock?.()
      wakeNextWaiter?.()
    }
  }

  /**
   * Reads keys into `corrections`, for step 3. If a key is a claim (it reserves a UNIQUE value for
   * a row), that row is read too.
   */
  private async read(
    names: readonly string[],
    viewStamps: readonly (StampText | undefined)[],
    corrections: Map<string, Correction>,
    leftMs: () => number,
  ): Promise<void> {
    const holders = new Set<string>()
    const errors = await forEachLimited(names.values(), READS_IN_FLIGHT_MAX, async (name, i) => {
      const found = await this.owner.store.read(Buffer.from(name), leftMs())
      const readMs = this.owner.ports.clock.monotonicMs()
      corrections.set(name, { ...found, viewStamp: viewStamps[i], readMs })
      const holder =
        found.value && ownKindOf(name) === 'claim' && holderIn(name, fieldsOf(found.value))
      if (holder) holders.add(holder)
    })
    if (errors.length > 0) throw errors[0]
    if (holders.size > 0) await this.read([...holders], [], corrections, leftMs)
  }

  /** @returns undefined after a conflict. */
  private async commit(
    { touched }: DryRun,
    timeoutMs: number,
    access: SqlAccess | undefined,
  ): Promise<SeenToken | undefined> {
    const { store, ports } = this.owner
    invariant(
      touched.every(({ name }) => this.keyLocks.has(name)),
      'a write has locked the keys that it commits',
    )
    const writeId = touched.length > 1 ? ports.random.bytes(WRITE_ID_BYTES).toString('hex') : ''
    const endMs = ports.clock.monotonicMs() + timeoutMs
    if (!(await store.commit(transactionOf(touched, writeId), timeoutMs, access))) return undefined
    const keys = touched.map(({ name, stamp }) => [name, stamp] as const)
    return seenOf(store, writeId, keys, endMs - ports.clock.monotonicMs())
  }

  private async pause(conflicts: number): Promise<void> {
    const { timers, random } = this.owner.ports
    if (conflicts <= this.conflictsWithoutPause) return
    await sleep(timers, random.unit() * backoffMs(conflicts, 1, PAUSE_MS_MAX))
  }

  /** @throws CassioError CASSIO_TIMEOUT if no time is left. */
  private leftMs({ endMs }: Deadline, conflicts: number): number {
    const leftMs = Math.floor(endMs - this.owner.ports.clock.monotonicMs())
    if (leftMs > 0) return leftMs
    throw timeoutError(
      conflicts > 0 ? `others have changed its rows ${conflicts} times` : 'it ran too long',
    )
  }
}

function timeoutError(why: string): CassioError {
  const advice = 'Nothing was written. Try again, or allow more time.'
  return new CassioError('CASSIO_TIMEOUT', `the write's time is up: ${why}`, { advice })
}
