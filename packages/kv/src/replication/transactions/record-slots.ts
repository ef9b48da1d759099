import type { Timer, Timers } from '@cassiopeia/env'
import {
  CassioError,
  decodeTransactionRecord,
  invariant,
  type KeyWrite,
} from '@cassiopeia/protocol'
import type { KeyState } from '../paxos/operations/advance'
import type { SerialService } from '../paxos/serial-service'
import {
  committing,
  emptying,
  isBarred,
  recordKeyOf,
  renewing,
  writesBytes,
} from './transaction-record'

/**
 * A *record* is the key to which a multi-key transaction writes its commit. A node has at most this
 * many records in a keyspace, and so at most this many concurrent commits.
 */
const SLOTS_MAX = 1_024
/**
 * While a transaction waits for a record, another record is opened (made ready for use) at this
 * interval. The previous opening may be stuck because its record is unreachable.
 */
const OPEN_EVERY_MS = 100
const ATTEMPT_MS = 5_000
/** After a commit, the writes are removed from the record if they have at least this size. */
export const EMPTIED_BYTES_MIN = 4 * 1024

export interface RecordSlot {
  readonly key: Buffer
  isLent: boolean
}

export interface RecordSlotsParts {
  readonly serial: Pick<SerialService, 'hasKeyspace' | 'run' | 'read' | 'isReachable'>
  readonly nodeId: string
  readonly keyspaceId: number
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly emptiedBytesMin: number
  /** Gives all keys the values that a transaction wrote. */
  readonly apply: (transaction: string, writes: readonly KeyWrite[]) => Promise<void>
}

interface Waiter {
  timer: Timer | undefined
  readonly resolve: (slot: RecordSlot) => void
  readonly reject: (error: CassioError) => void
}

/**
 * The pool of this node's transaction records in a keyspace. A transaction borrows a record, and
 * commits by writing its new values there (`two-phase-commit.ts`). If another node finds the
 * transaction's locks stale, it *bars* the transaction in the record, so that it cannot commit.
 */
export class RecordSlots {
  private readonly free: RecordSlot[] = []
  private readonly waiting: Waiter[] = []
  /** Records that could not be opened. */
  private readonly closed: RecordSlot[] = []
  private count = 0

  constructor(private readonly parts: RecordSlotsParts) {}

  /** @throws CassioError if no record becomes free in time, or the keyspace is purged. */
  take(deadlineMs: number): Promise<RecordSlot> {
    const at = this.free.findIndex(({ key }) => this.parts.serial.isReachable(key))
    if (at >= 0) return Promise.resolve(markLent(this.free.splice(at, 1)[0]!))
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { timer: undefined, resolve, reject }
      this.waiting.push(waiter)
      const poll = () => {
        const isPurged = !this.parts.serial.hasKeyspace(this.parts.keyspaceId)
        if (!isPurged && this.parts.time.refresh() < deadlineMs) {
          this.open()
          waiter.timer = this.parts.timers.after(OPEN_EVERY_MS, poll)
          return
        }
        invariant(this.waiting.includes(waiter), 'a transaction that has a record waits no longer')
        this.waiting.splice(this.waiting.indexOf(waiter), 1)
        const message = 'no transaction record of this node can be written'
        if (isPurged) reject(new CassioError('CASSIO_NO_KEYSPACE', 'the keyspace was purged'))
        else reject(new CassioError('CASSIO_TIMEOUT', message))
      }
      poll()
    })
  }

  giveBack(slot: RecordSlot): void {
    invariant(slot.isLent, 'a record is given back once')
    slot.isLent = false
    this.offer(slot)
  }

  private offer(slot: RecordSlot): void {
    const waiter = this.waiting.shift()
    waiter?.timer?.cancel()
    if (waiter !== undefined) waiter.resolve(markLent(slot))
    else this.free.push(slot)
    invariant(this.free.length + this.closed.length <= this.count, 'no record is listed twice')
  }

  /**
   * Commits a transaction, unless it is barred.
   * @returns whether it has committed.
   * @throws CassioError if it is unknown whether the transaction has committed.
   */
  async decide(
    { key, isLent }: RecordSlot,
    transaction: string,
    writes: readonly KeyWrite[],
    deadlineMs: number,
  ): Promise<boolean> {
    invariant(isLent, 'a transaction is committed in a record that it has taken')
    const operation = committing(transaction, writes)
    const options = { mayRepeat: true, comesBack: true }
    return (await this.parts.serial.run(key, operation, deadlineMs, options)) as boolean
  }

  /**
   * Whether a transaction has kept all its locks until now. The record tells that, because another
   * node removes a lock only after barring the transaction there.
   * @throws CassioError.
   */
  async hasKeptLocks({ key }: RecordSlot, transaction: string, deadlineMs: number) {
    return !isBarred(
      decodeTransactionRecord(await this.parts.serial.read(key, deadlineMs)),
      transaction,
    )
  }

  /** Asks other nodes to wait longer for a transaction's locks. @throws CassioError. */
  async renew({ key }: RecordSlot, transaction: string, deadlineMs: number): Promise<void> {
    await this.parts.serial.run(key, renewing(transaction), deadlineMs, { mayRepeat: true })
  }

  /** Removes large writes from the record. Call it once all keys have their new values. */
  async empty({ key }: RecordSlot, transaction: string, writes: readonly KeyWrite[]) {
    if (writesBytes(writes) < this.parts.emptiedBytesMin) return
    const untilMs = this.parts.time.refresh() + ATTEMPT_MS
    await this.parts.serial.run(key, emptying(transaction), untilMs, { mayRepeat: true })
  }

  private open(): void {
    const isReachable = ({ key }: RecordSlot) => this.parts.serial.isReachable(key)
    const { nodeId, keyspaceId } = this.parts
    const at = this.closed.findIndex(isReachable)
    let slot = at < 0 ? undefined : this.closed.splice(at, 1)[0]
    while (slot === undefined && this.count < SLOTS_MAX) {
      const next = { key: recordKeyOf(nodeId, this.count, keyspaceId), isLent: false }
      this.count += 1
      if (isReachable(next)) slot = next
      else this.closed.push(next)
    }
    if (slot === undefined) return
    const opened = slot
    this.finish(opened).then(
      () => this.offer(opened),
      ({ code, message }: CassioError) => {
        this.closed.push(opened)
        // Waiting would not help, and the caller may have another way to delete keys.
        const waiter = code === 'CASSIO_DISK_FULL' ? this.waiting.shift() : undefined
        waiter?.timer?.cancel()
        waiter?.reject(new CassioError(code, message, { applied: 'none' }))
      },
    )
  }

  /** Completes the transaction that an earlier run of this node may have left in the record. */
  private async finish(slot: RecordSlot): Promise<void> {
    const { serial, time, apply } = this.parts
    const poll = (keyState: KeyState) => ({ result: keyState })
    const untilMs = time.refresh() + ATTEMPT_MS
    // A read is not enough: if only a minority has the record's newest value, a Paxos round must
    // decide that value.
    const found = await serial.run(slot.key, poll, untilMs, { mayRepeat: true })
    const { transaction, writes } = decodeTransactionRecord(found as KeyState)
    await apply(transaction, writes)
    await this.empty(slot, transaction, writes)
  }
}

function markLent(slot: RecordSlot): RecordSlot {
  invariant(!slot.isLent, 'a record serves one transaction at a time')
  slot.isLent = true
  return slot
}
