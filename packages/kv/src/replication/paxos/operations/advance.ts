import {
  BoundedMap,
  CELL_STAMP_AT,
  type DoneOperation,
  invariant,
  isLocked,
  isSerial,
  isTombstone,
  type KeyLock,
  type KeyOwner,
  liveValueOf,
  type Moment,
  makeSerialCell,
  momentOf,
  NEVER,
  NO_STAMP,
  ownerAfter,
  pack,
  RESULT_BYTES_MAX,
  type SerialAnswer,
  type SerialRecord,
  type StampText,
  type StoredValue,
  serialRecordOf,
  serialStateOf,
  stampText,
  stampTextMs,
  unpack,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../../large-collections/element-session'
import { isLater } from '../../replica/promises'
import { isInDoubt, leavesSame, mayEndWithPlain, overwrittenStamp, plainResult } from './retries'

/**
 * Carries out the operations of a Paxos round on the newest cell of a key, and builds the next
 * cell. Each operation has a name, which is a unique token. A cell of an atomic operation has a
 * record (`SerialRecord`), which lists the names and results of the key's recent operations. For
 * each operation, in order:
 *
 * 1. If another transaction has locked the key, the operation waits.
 * 2. If the record lists the operation already, the recorded result is returned. So an operation
 *    that is retried takes effect once.
 * 3. If the operation is a retry, and its first attempt is older than the record reaches back, the
 *    outcome of that attempt is unknown. The retry is not run, since it might be a second run
 *    (`retries.ts`). The coordinator may then ask the replicas (`Inquiry`).
 * 4. Otherwise it runs on the value that the operations before it have left, and gets a stamp of
 *    its own. An operation that throws changes nothing.
 *
 * The next cell has the value, the lock, the fencing token and the record. Its stamp is the ballot.
 * The cell must be written even if no operation has changed anything: perhaps only a minority of
 * the replicas has the newest cell, and what was read from that cell must not disappear.
 *
 * A stamp has two halves: the time, called a `Moment`, and a tag that identifies the node.
 */

/** A transaction's lock on a key, as an operation finds it. */
export interface HeldLock extends KeyLock {
  /**
   * Whether a minority of the replicas has taken a plain write since the lock was set. That write
   * is ordered after the transaction.
   */
  readonly isOverwritten: boolean
}

/** The state in which an operation finds its key. */
export interface KeyState {
  readonly value: StoredValue | undefined
  /** The stamp of the last change. No other version of the key has the same one. */
  readonly changed: StampText
  /** The highest fencing token of any write so far. */
  readonly fence: Moment
  readonly owner?: KeyOwner | undefined
  /** A plain write above this stamp replaces the value. Undefined: the same as `changed`. */
  readonly precedence?: StampText | undefined
  /** Only operations of transactions find a lock: others wait until it is gone. */
  readonly lock?: HeldLock | undefined
}

/** The effect of an operation on its key. */
export interface Effect {
  /** Undefined: the value stays as it is; null: the key is deleted. */
  readonly next?: StoredValue | null
  /** `next` is another encoding of the same value, so the key keeps its version. */
  readonly isSilent?: boolean
  /** Plain data, returned to the caller. */
  readonly result: unknown
  /** Record the result even if nothing has changed, so that a retry gets the same answer. */
  readonly isKept?: boolean
  /**
   * The operation changes nothing, because an earlier attempt has already made its change. That
   * change is acknowledged only now.
   */
  readonly isDoneBefore?: boolean
  /**
   * The write's fencing token, if it has one. Only a plain write may lower the key's fencing token.
   * Without `next`, the operation only raises that token, and the key keeps its version.
   */
  readonly fence?: Moment
  /** The owner of `next`. By default `ownerAfter` chooses it. */
  readonly owner?: KeyOwner
  /**
   * No client has asked for this change now (a lease has ended, for example). So the change yields:
   * any plain write that is newer than the previous value wins over it, even a write that is still
   * in another datacenter.
   */
  readonly yields?: boolean
  /** Undefined: the lock stays as it is; null: the key is unlocked. */
  readonly lock?: KeyLock | null
}

export interface Task {
  /**
   * The names (unique tokens) of the operation, the same in each attempt. Most operations have one
   * name. A plain write has one for each stamp under which it was sent.
   */
  readonly tokens: readonly StampText[]
  /** This node has chosen the name, and no other node knows it. See `KeyQueue.takeBefore`. */
  readonly isNamedHere?: boolean | undefined
  /** The operation may have taken effect already. */
  readonly isRepeat: boolean
  /** A client may retry the operation through another node, so the key records its result. */
  readonly isNamed: boolean
  /** Whether running the operation twice does no harm. */
  readonly mayRepeat: boolean
  /** The operation is a plain write of this cell. */
  readonly written?: Buffer | undefined
  /** For a plain write: no version from this moment on had taken effect when the call began. */
  readonly freshFrom?: Moment | undefined
  /**
   * Set if this node knows all earlier attempts: these stamps of plain writes, and the rounds in
   * `results`. The replicas can then be asked about them: see `Inquiry`.
   */
  readonly sent?: readonly StampText[] | undefined
  /** The version of the replica set that has got all of `sent`; undefined if there were several. */
  readonly sentVersion?: number | undefined
  /** If set, the operation waits for a round whose ballot is later than this moment. */
  readonly after?: Moment | undefined
  /**
   * The result of each attempt, by the moment of that attempt's ballot. Undefined if the task has
   * only one attempt.
   */
  readonly results: Map<Moment, unknown> | undefined
  /** The operation belongs to a transaction, or ends one, so it does not wait for locks. */
  readonly seesLocks?: boolean | undefined
  /** The operation's transaction. The operation waits only for locks of other transactions. */
  readonly transaction?: StampText | undefined
  /**
   * True: this node will write the key again soon, so the round asks replicas to promise its next
   * ballot in advance. False: this operation is no reason for such a promise, even on a busy key.
   */
  readonly comesBack?: boolean | undefined
  /** The result to return in step 3, when the outcome is unknown. If unset, that is an error. */
  readonly ifForgotten?: unknown
  /**
   * A plain cell that rounds may have missed (`home.ts`, `weak-writes.ts`). If its stamp is above
   * `KeyState.precedence`, it takes effect in place of `run`, as if it had arrived in time. The
   * task's name must be later than the cell's stamp. With `ifForgotten`, the cell may be older than
   * repair's proofs, so it is not applied if a later tombstone may have been purged.
   */
  readonly plain?: Buffer | undefined
  /**
   * @param stamp The stamp that a change will get.
   * @param elements Opens large collections. If it guesses an element wrong, `run` is called again.
   * @throws Error if the operation cannot run on this state. Nothing changes then.
   */
  run(keyState: KeyState, stamp: StampText, elements?: ElementSession): Effect
}

/**
 * 'unknown': the operation was not run, because an earlier attempt may have taken effect (step 3).
 * 'locked': the operation must wait for a transaction.
 */
export type TaskOutcome =
  | { readonly state: 'locked' }
  | { readonly state: 'done'; readonly result: unknown }
  | { readonly state: 'refused'; readonly error: Error }
  | { readonly state: 'unknown' }

/** A key's record lists at most this many operations, each for up to `REMEMBERED_MS`. */
export const REMEMBERED_MAX = 64
/** A key's `History`, which its coordinator keeps in memory, lists this many operations at most. */
const HISTORY_MAX = 1_024
const REMEMBERED_MS = 60_000
const NOTHING = Buffer.alloc(0)

export interface Advance {
  readonly cell: Buffer | undefined
  readonly outcomes: readonly TaskOutcome[]
  /** Whether the cell differs from the newest one in more than its stamp. */
  readonly hasEffect: boolean
  /** Whether the operations have left a new value. */
  readonly isChanged?: boolean
  /** The key keeps its version, but an earlier round's change is acknowledged only now. */
  readonly confirms?: boolean
  /** Set if more operations are known than the cell's record can list. */
  readonly history?: History | undefined
}

export interface AdvanceInput {
  readonly key: Buffer
  /** Undefined if no replica has a cell. */
  readonly newest: Buffer | undefined
  /** A weak write that `newest` has missed. It is applied as soon as the key has no lock. */
  readonly missed?: Buffer | undefined
  /** Tombstones up to this moment may have been purged. */
  readonly forgotten: Moment
  /** The stamp of the next cell. */
  readonly ballot: Buffer
  readonly tasks: readonly Task[]
  /** Values that have expired by then are absent. */
  readonly wallMs: number
  /** Called between operations. Once it returns false, the remaining ones get no outcome. */
  readonly shouldContinue?: (() => boolean) | undefined
  readonly held?: HeldLock | undefined
  /** Supplies operations that the record has dropped. Ignored unless it belongs to `newest`. */
  readonly history?: History | undefined
  readonly elements?: ElementSession | undefined
  /** Converts a changed value into the value that is stored. */
  readonly toStored?: ((value: StoredValue) => StoredValue) | undefined
}

/**
 * Pure. See the steps at the top of this file.
 * @returns no cell if nothing may be written, because a transaction has locked the key.
 */
export function advance(input: AdvanceInput): Advance {
  const { key, newest, forgotten, ballot, tasks, wallMs, shouldContinue, held, history } = input
  const last = stampText(ballot, 0)
  const at = momentOf(last)
  invariant(
    newest === undefined || isLater(ballot, 0, newest, CELL_STAMP_AT),
    "the moments of a key's cells rise",
  )
  const before = recordBefore(newest, forgotten)
  const known = history !== undefined && belongsTo(history, newest) ? history : before
  let done = [...known.done]
  let { since } = known
  let hasEffect = false
  let isDoneBefore = false
  let keyState: KeyState = {
    value: newest && liveValueOf(newest, 0, wallMs),
    changed: before.changed,
    fence: before.fence,
    owner: before.owner,
    precedence: before.precedence,
    lock: held,
  }
  const applyPlain = (plain: Buffer, stamp: StampText): TaskOutcome => {
    invariant(isLater(ballot, 0, plain, CELL_STAMP_AT), 'a plain cell is older than its round')
    const record = recordBefore(plain, NEVER)
    if (record.changed > (keyState.precedence ?? keyState.changed)) {
      // The key's last change may be newer than this write, and yield to it (`Effect.yields`).
      // Watches have seen that change already, so the write needs a new version above it.
      const isBehind = record.changed <= keyState.changed
      keyState = keyStateOf(plain, wallMs)
      if (isBehind) keyState = { ...keyState, changed: stamp, precedence: record.changed }
      // Operations since the write's stamp have changed nothing, but their results must stay known.
      done = [...record.done, ...done.filter((each) => each.at > record.since)]
      if (record.since > since) since = record.since
      hasEffect = true
    }
    return { state: 'done', result: null }
  }
  /** Step 3. */
  const judgeDoubt = (task: Task, stamp: StampText): TaskOutcome => {
    if (task.written === undefined) {
      const { ifForgotten: result } = task
      return result === undefined ? { state: 'unknown' } : { state: 'done', result }
    }
    const { changed, fence } = keyState
    const stored = changed === before.changed ? newest && liveValueOf(newest, 0) : keyState.value
    // A plain write would discard the fencing token.
    if (fence === NEVER && leavesSame(task, stored, at, wallMs)) {
      if (isTombstone(task.written, 0)) {
        // All deletes look alike, and each needs a stamp of its own. The record must not list this
        // one: it may have taken effect long ago, so it replaces no other write in doubt.
        keyState = afterWrite(key, keyState, { next: null, result: null }, stamp, keyState.lock)
        hasEffect = true
      } else isDoneBefore = true
      return acknowledged(keyState.changed)
    }
    const overwritten = overwrittenStamp(task, done)
    return overwritten === undefined ? { state: 'unknown' } : acknowledged(overwritten)
  }
  const carryOut = (task: Task, stamp: StampText): TaskOutcome => {
    if (mustWait(task, keyState)) return { state: 'locked' }
    if (task.plain !== undefined) {
      const isEmpty = (keyState.precedence ?? keyState.changed) === NO_STAMP
      const mayBeDeleted = isEmpty && momentOf(stampText(task.plain, CELL_STAMP_AT)) <= since
      if (!mayBeDeleted || task.ifForgotten === undefined) return applyPlain(task.plain, stamp)
      return { state: 'done', result: task.ifForgotten }
    }
    const isNew = !task.isNamed && !task.isRepeat
    const earlier = isNew ? undefined : done.find(({ token }) => task.tokens.includes(token))
    if (earlier !== undefined) {
      isDoneBefore = true
      const isOwn = task.results?.has(earlier.at)
      const result = isOwn ? task.results?.get(earlier.at) : resultOf(earlier)
      return { state: 'done', result }
    }
    const [first] = task.tokens
    invariant(task.mayRepeat || momentOf(first!) <= at, 'no operation precedes its name')
    if (task.isRepeat && !task.mayRepeat && isInDoubt(task, { since, done })) {
      return judgeDoubt(task, stamp)
    }
    // An earlier operation of this round may have left a value that has expired already.
    const expiryMs = keyState.value?.expiryMs ?? 0
    if (expiryMs > 0 && expiryMs <= wallMs) keyState = { ...keyState, value: undefined }
    try {
      input.elements?.beginOperation()
      const effect = task.run(keyState, stamp, input.elements)
      if (effect.isSilent === true) {
        hasEffect = true
        keyState = { ...keyState, value: effect.next! }
        return { state: 'done', result: effect.result }
      }
      const { next, result, isKept = false } = effect
      const lock = lockAfter(keyState, effect)
      hasEffect ||= next !== undefined || isKept || lock !== keyState.lock
      isDoneBefore ||= effect.isDoneBefore === true
      if (next !== undefined) keyState = afterWrite(key, keyState, effect, stamp, lock)
      else if (lock !== keyState.lock) keyState = { ...keyState, lock }
      else if (effect.fence !== undefined && effect.fence > keyState.fence) {
        hasEffect = true
        keyState = { ...keyState, fence: effect.fence, owner: effect.owner }
      }
      if ((next !== undefined || isKept) && (isAskedFor(task) || mayEndWithPlain(done))) {
        done.push({ token: first!, at, result: unpooled(resultToKeep(task, result, stamp)) })
        task.results?.set(at, result)
      }
      return { state: 'done', result }
    } catch (error) {
      return { state: 'refused', error: error as Error }
    }
  }
  const applyMissed = (missed: Buffer): void => {
    const isNewer = stampText(missed, CELL_STAMP_AT) > keyState.changed
    if (isNewer && keyState.lock === undefined) applyPlain(missed, last)
  }
  const outcomes: TaskOutcome[] = []
  if (input.missed !== undefined) applyMissed(input.missed)
  for (const task of tasks) {
    if (outcomes.length > 0 && shouldContinue?.() === false) break
    outcomes.push(carryOut(task, stampBefore(last, tasks.length - 1 - outcomes.length)))
    if (input.missed !== undefined) applyMissed(input.missed)
  }
  const { changed, fence, owner, precedence, lock } = keyState
  const isChanged = keyState.value !== undefined && changed !== before.changed
  const value = (isChanged && input.toStored?.(keyState.value!)) || keyState.value
  invariant(hasEffect || changed === before.changed, 'a key without a change keeps its stamp')
  invariant(hasEffect || (fence === before.fence && lock === held), 'only effects change a key')
  invariant(owner === undefined || fence !== NEVER, 'only a key with a fence has an owner')
  invariant(precedence === undefined || momentOf(precedence) <= at, 'a precedence lies in the past')
  const isWaiting = outcomes.length > 0 && outcomes.every(({ state }) => state === 'locked')
  // Write no cell if all operations wait. Write none either if a plain write has arrived since the
  // lock was set. That write must stay ordered after the transaction, so only the operation that
  // unlocks may write the next cell.
  if (isWaiting || (lock !== undefined && lock === held && held.isOverwritten)) {
    return { cell: undefined, outcomes, hasEffect: false }
  }
  const record = { changed, since, fence, owner, precedence, lock, done }
  const cell = makeSerialCell({
    key,
    value: value?.bytes,
    kind: value?.kind ?? 0,
    expiryMs: value?.expiryMs ?? 0,
    stamp: ballot,
    record: withoutOld(record, at, REMEMBERED_MAX),
  })
  invariant(isLocked(cell, 0) === (lock !== undefined), 'the header of a cell shows its lock')
  invariant(lock === undefined || !isTombstone(cell, 0), 'storage never drops a locked cell')
  const whole = done.length > REMEMBERED_MAX ? withoutOld(record, at, HISTORY_MAX) : undefined
  const confirms = isDoneBefore && changed === before.changed
  return {
    cell,
    outcomes,
    hasEffect,
    isChanged,
    confirms,
    history: whole && { ...whole, stamp: last },
  }
}

/** A key keeps its fencing token when it is deleted, so that it still refuses older tokens. */
function afterWrite(
  key: Buffer,
  before: KeyState,
  { next = null, fence: token, owner, yields }: Effect,
  changed: StampText,
  lock: HeldLock | undefined,
): KeyState {
  return {
    value: next ?? undefined,
    changed,
    fence: token ?? before.fence,
    owner: owner ?? ownerAfter(key, before, next, token),
    precedence: yields === true ? (before.precedence ?? before.changed) : undefined,
    lock,
  }
}

/**
 * Whether the record must list the operation, because a retry may ask if it was done. An operation
 * that is safe to repeat is simply run again.
 */
function isAskedFor({ isNamed, mayRepeat }: Task): boolean {
  return isNamed || !mayRepeat
}

function acknowledged(stamp: StampText): TaskOutcome {
  return { state: 'done', result: { applied: true, stamp } satisfies SerialAnswer }
}

function belongsTo({ stamp }: History, cell: Buffer | undefined): boolean {
  return cell !== undefined && stampText(cell, CELL_STAMP_AT) === stamp
}

/**
 * Returns the stamp of an operation that is followed by `others` operations in its round. Each
 * operation needs its own stamp. With a shared stamp, a read between two operations would see the
 * earlier value under the stamp of the later one. A write on condition of that stamp would then
 * wrongly succeed. The stamps differ only in their random tags, so no stamp of another node lies
 * between them.
 */
function stampBefore(last: StampText, others: number): StampText {
  if (others === 0) return last
  const at = momentOf(last)
  const tag = BigInt.asUintN(64, BigInt(`0x${last.slice(at.length)}`) - BigInt(others))
  return at + tag.toString(16).padStart(last.length - at.length, '0')
}

/** The state of a key for a caller that only reads. */
export function keyStateOf(newest: Buffer | undefined, wallMs: number): KeyState {
  const hasRecord = newest !== undefined && isSerial(newest, 0)
  const { changed, fence, owner, precedence, lock }: Omit<SerialRecord, 'since' | 'done'> =
    hasRecord
      ? serialStateOf(newest, 0)
      : {
          changed: newest === undefined ? NO_STAMP : stampText(newest, CELL_STAMP_AT),
          fence: NEVER,
        }
  const held = lock && heldLock(lock, false)
  const value = newest && liveValueOf(newest, 0, wallMs)
  return { value, changed, fence, owner, precedence, lock: held }
}

export function heldLock({ transaction, recordKey }: KeyLock, isOverwritten: boolean): HeldLock {
  return { transaction, recordKey, isOverwritten }
}

function recordBefore(newest: Buffer | undefined, forgotten: Moment): SerialRecord {
  if (newest === undefined) return { changed: NO_STAMP, since: forgotten, fence: NEVER, done: [] }
  if (isSerial(newest, 0)) return serialRecordOf(newest, 0)
  // A plain write keeps no record of earlier operations, so only the write itself is known.
  const stamp = stampText(newest, CELL_STAMP_AT)
  const at = momentOf(stamp)
  const done = [{ token: stamp, at, result: plainResult(stamp) }]
  return { changed: stamp, since: at, fence: NEVER, done }
}

function mustWait({ seesLocks, transaction }: Task, { lock }: KeyState): boolean {
  return lock !== undefined && seesLocks !== true && lock.transaction !== transaction
}

function lockAfter({ lock }: KeyState, effect: Effect): HeldLock | undefined {
  if (effect.lock === undefined) return lock
  return effect.lock === null ? undefined : heldLock(effect.lock, false)
}

function withoutOld(record: SerialRecord, at: Moment, max: number): SerialRecord {
  const { changed, fence, owner, precedence, lock, done } = record
  if (done.length === 0) return record
  const oldestMs = Math.max(0, stampTextMs(at) - REMEMBERED_MS)
  // `done` has the oldest operations first.
  let from = Math.max(0, done.length - max)
  while (from < done.length && stampTextMs(done[from]!.at) < oldestMs) from += 1
  const last = done[from - 1]
  invariant(done.length - from <= max, 'a record is bounded')
  const kept = from === 0 ? done : done.slice(from)
  const since = last !== undefined && last.at > record.since ? last.at : record.since
  return { changed, since, fence, owner, precedence, lock, done: kept }
}

/** A `History` keeps results for long, and a pooled one would keep its whole pool alive. */
function unpooled(bytes: Buffer): Buffer {
  if (bytes.length === 0) return bytes
  const own = Buffer.alloc(bytes.length)
  own.set(bytes)
  return own
}

function resultToKeep({ written, isNamed }: Task, result: unknown, stamp: StampText): Buffer {
  if (written !== undefined) return plainResult(stamp)
  return isNamed ? keptResult(result, stamp) : NOTHING
}

/**
 * Encodes a result for the record, with compact forms for common results. An answer with only
 * `applied` and the stamp becomes a zero byte followed by the stamp's tag. An answer with only
 * `applied` and a number becomes that number.
 */
function keptResult(result: unknown, stamp: StampText): Buffer {
  const { applied, stamp: kept, number, ...more } = (result ?? {}) as Partial<SerialAnswer>
  const isShort = applied === true && Object.keys(more).length === 0
  if (isShort && kept === stamp && number === undefined) {
    return Buffer.from(`00${stamp.slice(momentOf(stamp).length)}`, 'hex')
  }
  const bytes = pack(isShort && kept === undefined && number !== undefined ? number : result)
  return bytes.length > RESULT_BYTES_MAX ? NOTHING : bytes
}

/** Decodes a recorded result. Undefined if the result was too large to be recorded. */
function resultOf({ at, result }: DoneOperation): unknown {
  if (result.length === 0) return undefined
  if (result[0] === 0) {
    return { applied: true, stamp: at + result.toString('hex', 1, 9) } satisfies SerialAnswer
  }
  const kept = unpack(result)
  return typeof kept === 'string' ? ({ applied: true, number: kept } satisfies SerialAnswer) : kept
}

/** A key's operations up to one cell, in memory: more than the cell's record can list. */
export interface History {
  /** The stamp of the cell. */
  readonly stamp: StampText
  /** See `SerialRecord`. */
  readonly since: Moment
  readonly done: readonly DoneOperation[]
}

/** The limit for all histories together. An operation takes a few hundred bytes. */
const OPERATIONS_MAX = 16_384

/**
 * Returns a cache of histories for frequently changed keys, whose records soon drop old operations.
 * A key's history comes from this node's last round on the key. With the history, a retry can find
 * its first attempt even if hundreds of other operations came in between.
 */
export function newHistories(): BoundedMap<History> {
  return new BoundedMap({ weightMax: OPERATIONS_MAX, weigh: ({ done }) => done.length })
}
