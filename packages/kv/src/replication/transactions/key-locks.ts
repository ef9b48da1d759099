import { forEachLimited, sleep, type Timers } from '@cassiopeia/env'
import {
  BoundedMap,
  decodeTransactionRecord,
  invariant,
  type KeyLock,
  type KeyWrite,
  type StampText,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../paxos/operations/advance'
import type { SerialService } from '../paxos/serial-service'
import { barring, renewalsOf } from './transaction-record'
import { nameOf, type SeenKey } from './transaction-view'

/**
 * How long an operation waits for a transaction's lock. After that, the transaction's node is
 * probably gone or stuck. The waiting node then aborts or completes the transaction, unless the
 * transaction has renewed its locks meanwhile.
 */
export const PATIENCE_MS = 1_000
/** The same wait across datacenters, in round trips. That is 8 Paxos rounds, or two commits. */
export const PATIENCE_TRIPS = 16
/** The most locked keys for which this node remembers how long operations have waited. */
const NOTICED_MAX = 16_384
const ABANDONED_MAX = 1_024
/** How many keys of an abandoned transaction are unlocked at a time. */
const UNLOCKS_MAX = 16
const ATTEMPT_MS = 5_000
const REST_MS = 100
const OPTIONS = { mayRepeat: true, seesLocks: true } as const
const LOCK_OPTIONS = { ...OPTIONS, comesBack: true } as const

export interface KeyLocksParts {
  readonly serial: Pick<SerialService, 'run' | 'read' | 'lookUp' | 'isPurged'>
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
  readonly patienceMs: () => number
  /** Whether this node is the coordinator of the given transaction. */
  readonly isOwn: (transaction: StampText) => boolean
}

/** 'overwritten': locked, but a plain write has changed the key. 'refused': not locked. */
export type LockOutcome = 'locked' | 'overwritten' | 'refused'

/** A lock for which operations of this node have been waiting since `sinceMs`. */
interface Noticed {
  readonly transaction: StampText
  sinceMs: number
  /** How often the transaction had renewed its locks by `sinceMs`. */
  renewals: number
  isEnding: boolean
}

/**
 * The per-key steps of `two-phase-commit.ts`: locks keys for transactions, and unlocks them with
 * their new values. Also resolves the locks of transactions whose coordinator is gone or stuck.
 */
export class KeyLocks {
  private readonly noticed = new BoundedMap<Noticed>({ entriesMax: NOTICED_MAX })
  /** Transactions whose outcome this node has had to find out. Their other locks end at once. */
  private readonly abandoned = new BoundedMap<true>({ entriesMax: ABANDONED_MAX })
  private closed = false

  constructor(private readonly parts: KeyLocksParts) {}

  /**
   * Waits until no other transaction has locked the key, and locks it.
   * @returns the key's state.
   * @throws CassioError.
   */
  async hold(key: Buffer, lock: KeyLock, deadlineMs: number): Promise<KeyState> {
    const operation = (keyState: KeyState): Effect => {
      const holder = keyState.lock?.transaction ?? lock.transaction
      invariant(holder === lock.transaction, 'a lock never replaces that of another transaction')
      return { lock, result: keyState }
    }
    const options = { mayRepeat: true, transaction: lock.transaction, comesBack: true }
    return (await this.parts.serial.run(key, operation, deadlineMs, options)) as KeyState
  }

  /**
   * Like `hold`, but does not wait.
   * @returns undefined if another transaction has locked the key.
   */
  async tryHold(key: Buffer, lock: KeyLock, deadlineMs: number): Promise<KeyState | undefined> {
    const operation = (keyState: KeyState): Effect => {
      const isFree = (keyState.lock?.transaction ?? lock.transaction) === lock.transaction
      return isFree ? { lock, result: keyState } : { result: undefined }
    }
    return (await this.parts.serial.run(key, operation, deadlineMs, LOCK_OPTIONS)) as
      | KeyState
      | undefined
  }

  /**
   * Locks the key if it has not changed since it was read.
   * @throws CassioError. The lock may have been taken despite the error.
   */
  async lock(
    { key, value, changed }: SeenKey,
    lock: KeyLock,
    deadlineMs: number,
  ): Promise<LockOutcome> {
    const operation = (keyState: KeyState): Effect => {
      const { lock: held } = keyState
      if (held !== undefined) {
        if (held.transaction === lock.transaction) {
          return { result: held.isOverwritten ? 'overwritten' : 'locked' }
        }
        this.onLocked(key, held)
        return { result: 'refused' }
      }
      const isSame = keyState.changed === changed && exists(keyState) === exists({ value })
      return isSame ? { lock, result: 'locked' } : { result: 'refused' }
    }
    const outcome = await this.parts.serial.run(key, operation, deadlineMs, LOCK_OPTIONS)
    return (outcome as LockOutcome | undefined) ?? 'refused'
  }

  /**
   * Whether a key has not changed since it was read, and no transaction is about to change it.
   * @throws CassioError.
   */
  async isSame({ key, value, changed }: SeenKey, deadlineMs: number): Promise<boolean> {
    const { serial } = this.parts
    const readState = (keyState: KeyState) => ({ result: keyState })
    const keyState =
      (await serial.lookUp(key, deadlineMs)) ??
      ((await serial.run(key, readState, deadlineMs, OPTIONS)) as KeyState)
    const { lock } = keyState
    if (lock !== undefined) this.onLocked(key, lock)
    return (
      lock === undefined && keyState.changed === changed && exists(keyState) === exists({ value })
    )
  }

  /**
   * Removes a transaction's lock from a key, if the lock is still there. For a committed
   * transaction this is retried until it succeeds or the node stops. For an aborted one a single
   * attempt is enough, because any node that needs the key can remove the lock.
   * @param value The key's new value. Undefined if the transaction is aborted.
   */
  async unlock(
    key: Buffer,
    transaction: StampText,
    value: StoredValue | null | undefined,
  ): Promise<void> {
    const operation = ({ lock }: KeyState): Effect => {
      if (lock?.transaction !== transaction) {
        return { result: undefined, isDoneBefore: value !== undefined }
      }
      if (value === undefined || lock.isOverwritten) return { lock: null, result: undefined }
      return { next: value, lock: null, result: undefined }
    }
    while (!this.closed && !this.parts.serial.isPurged(key)) {
      try {
        const untilMs = this.parts.time.refresh() + ATTEMPT_MS
        await this.parts.serial.run(key, operation, untilMs, OPTIONS)
        return
      } catch {
        if (value === undefined) return
        await sleep(this.parts.timers, REST_MS)
      }
    }
  }

  /** Called when an operation meets a lock. Resolves the lock once it has been held too long. */
  onLocked(key: Buffer, { transaction, recordKey }: KeyLock): void {
    if (this.parts.isOwn(transaction)) return
    const nowMs = this.parts.time.refresh()
    const name = nameOf(key)
    const known = this.noticed.get(name)
    if (known?.transaction !== transaction) {
      this.noticed.setNewest(name, { transaction, sinceMs: nowMs, renewals: 0, isEnding: false })
      return
    }
    const isDue =
      this.abandoned.has(transaction) || nowMs - known.sinceMs >= this.parts.patienceMs()
    if (known.isEnding || !isDue) return
    known.isEnding = true
    const end = () => {
      known.isEnding = false
    }
    this.end(key, known, recordKey).then(end, end)
  }

  close(): void {
    this.closed = true
  }

  /**
   * Finds out whether a transaction has committed. If not, bars it from ever committing.
   * @param recordKey The key of the transaction's record, to which it writes its commit.
   * @returns its writes; undefined if it has not committed.
   */
  async outcomeOf(
    transaction: StampText,
    recordKey: Buffer,
    deadlineMs: number,
  ): Promise<readonly KeyWrite[] | undefined> {
    const found = this.parts.serial.run(recordKey, barring(transaction), deadlineMs, {
      mayRepeat: true,
    })
    return (await found) as readonly KeyWrite[] | undefined
  }

  /** Resolves an old lock. @throws CassioError; the next waiting operation then tries again. */
  private async end(key: Buffer, noticed: Noticed, recordKey: Buffer): Promise<void> {
    const { serial, time } = this.parts
    const { transaction } = noticed
    // The transaction's record was purged with its keyspace. A transaction with its record in that
    // keyspace writes to no other keyspace, so this key gets no new value.
    if (serial.isPurged(recordKey)) return this.unlock(key, transaction, undefined)
    const untilMs = time.refresh() + ATTEMPT_MS
    const renewals = renewalsOf(
      decodeTransactionRecord(await serial.read(recordKey, untilMs)),
      transaction,
    )
    if (renewals > noticed.renewals && !this.abandoned.has(transaction)) {
      noticed.renewals = renewals
      noticed.sinceMs = time.refresh()
      return
    }
    const writes = await this.outcomeOf(transaction, recordKey, untilMs)
    if (writes !== undefined && !this.abandoned.has(transaction)) {
      // Otherwise each of the other keys would cost its first reader several rounds.
      const others = writes.filter((write) => !write.key.equals(key)).values()
      void forEachLimited(others, UNLOCKS_MAX, (write) =>
        this.unlock(write.key, transaction, write.value),
      )
    }
    this.abandoned.setNewest(transaction, true)
    await this.unlock(key, transaction, writes?.find((write) => write.key.equals(key))?.value)
    this.noticed.delete(nameOf(key))
  }
}

function exists({ value }: Pick<KeyState, 'value'>): boolean {
  return value !== undefined
}
