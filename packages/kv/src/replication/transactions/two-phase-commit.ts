import {
  ConcurrencyLimit,
  forEachLimited,
  type Random,
  sleep,
  type Timers,
  type Tuning,
  tuningOf,
  within,
} from '@cassiopeia/env'
import type { KeyWrite } from '@cassiopeia/protocol'
import {
  CassioError,
  invariant,
  type KeyLock,
  KeyMap,
  KeySet,
  keyspaceIdOfKey,
  NO_STAMP,
  STAMP_BYTES,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'
import { usesShortcut } from '../../base/common/shortcuts'
import type { TracedStep, Tracing } from '../../base/telemetry/tracing'
import type { KeyState } from '../paxos/operations/advance'
import type { SerialService } from '../paxos/serial-service'
import { KeyLocks, PATIENCE_MS, PATIENCE_TRIPS } from './key-locks'
import { type Locker, LockRenewal, lockInOrder, WINDOW_MAX } from './lock-in-order'
import {
  EMPTIED_BYTES_MIN,
  type RecordSlot,
  RecordSlots,
  type RecordSlotsParts,
} from './record-slots'
import {
  nameOf,
  READ_BYTES_MAX,
  type SeenKey,
  type TransactionView,
  tooManyBytes,
} from './transaction-view'

/**
 * Makes all writes of a transaction take effect at the same moment, by a two-phase commit. Each
 * step is a SERIAL (Paxos) operation on a single key, so locks are all that replicas need to know
 * about transactions. The outcome is decided in a *transaction record*, a key that belongs to the
 * coordinating node (`record-slots.ts`). Another node can abort the transaction by writing to that
 * record. This is called *barring* the transaction.
 *
 * 1. Lock. Each key to be written is locked, if it has not changed since it was read. No other
 *    write can change it from then on.
 * 2. Check. Each key that was only read must be unchanged too. So there was a moment at which all
 *    keys together had the values that the transaction has read.
 * 3. Commit. The new values are written to the transaction record. At this moment the transaction
 *    takes effect, unless another node has barred it before.
 * 4. Unlock. Each key gets its new value and loses its lock. Then the record can be used again.
 *
 * If this node is lost before step 3, a node that waits for one of the keys bars the transaction,
 * and removes the lock. If this node is lost after step 3, the waiting node does step 4 for that
 * key.
 *
 * A transaction that writes a single key and has read no other is one SERIAL operation. If a
 * transaction has failed several times, `hold` locks its keys before they are read. This is not the
 * default, because it takes two rounds for each key, and keeps others waiting.
 *
 * A lock proves nothing by itself, because another node may remove it at any time. Only the record
 * shows that no lock was removed. So if a transaction has locked keys but writes nothing, it reads
 * its record in place of step 3.
 */

export interface CommitPorts {
  readonly timers: Timers
  readonly random: Random
  readonly time: { readonly nowMs: number; refresh(): number }
  readonly stamper: { readonly hybridMs: number }
  readonly tuning?: Tuning | undefined
  readonly tracing?: Tracing | undefined
}

/** A transaction's record, and the keys that it has locked. */
export interface HeldKeys {
  readonly slots: RecordSlots
  readonly slot: RecordSlot
  readonly transaction: StampText
  /** Includes keys for which it is unknown whether locking succeeded. */
  readonly keys: Map<string, Buffer>
  readonly renewal: LockRenewal
}

export interface CommitResult {
  /** Resolves once all keys have the new values: from then on all reads see them. */
  readonly applied: Promise<void>
}

/** The error of a key that cannot be read or written. */
export class KeyFailure extends Error {
  constructor(
    readonly key: Buffer,
    readonly reason: CassioError,
  ) {
    super(reason.message)
  }
}

const ALREADY_APPLIED: CommitResult = { applied: Promise.resolve() }
/** An aborted transaction waits this long for its locks to be removed before it is retried. */
const UNLOCKING_MS_MAX = 500
/**
 * One step of a transaction runs Paxos rounds for this many keys at a time. With many more, rounds
 * time out while they queue, and are repeated.
 */
const KEYS_IN_FLIGHT_MAX = 1_024
/** Enough round trips to find out a commit's outcome, and to unlock its keys. */
const GRACE_TRIPS = 8
const ATTEMPT_MS = 5_000
const RETRY_PAUSE_MS = 64

export class TwoPhaseCommit {
  private readonly running = new Set<StampText>()
  private readonly locks: KeyLocks
  /** By the keyspace's id. */
  private readonly slots = new Map<number, RecordSlots>()
  private readonly slotParts: Omit<RecordSlotsParts, 'keyspaceId'>
  private readonly patienceMs: () => number
  private readonly windowMax: number
  private readonly usesSingleKey: boolean
  private closed = false
  private lastMs = 0
  private counter = 0

  constructor(
    private readonly serial: SerialService,
    nodeId: string,
    private readonly ports: CommitPorts,
  ) {
    const { timers, time } = ports
    const isOwn = (transaction: StampText) => this.running.has(transaction)
    const tuning = tuningOf(ports)
    const patienceMsMin = tuning.threshold('transactions.patience-ms', PATIENCE_MS, 50)
    const patienceMs = () => Math.max(patienceMsMin, PATIENCE_TRIPS * serial.longestTripMs)
    const emptiedBytesMin = tuning.threshold('transactions.emptied-bytes', EMPTIED_BYTES_MIN, 1)
    this.patienceMs = patienceMs
    this.windowMax = tuning.threshold('transactions.lock-window', WINDOW_MAX, 1)
    this.usesSingleKey = usesShortcut(ports, 'transactions.single-key')
    this.locks = new KeyLocks({ serial, timers, time, patienceMs, isOwn })
    const apply = (transaction: StampText, writes: readonly KeyWrite[]) =>
      this.apply(transaction, writes)
    this.slotParts = { serial, nodeId, timers, time, emptiedBytesMin, apply }
  }

  /**
   * How long after its deadline a commit that has begun may still end. Across datacenters, waiting
   * for a lost node's locks can take most of a transaction's time limit. Without the extra time,
   * many commits would time out with an unknown outcome, and their replies would be lost.
   */
  get graceMs(): number {
    return GRACE_TRIPS * this.serial.longestTripMs
  }

  onLocked(key: Buffer, lock: KeyLock): void {
    this.locks.onLocked(key, lock)
  }

  close(): void {
    this.closed = true
    this.locks.close()
  }

  /**
   * Locks keys before they are read, for transactions that other changes have interrupted several
   * times.
   * @throws KeyFailure.
   */
  async hold(
    keys: ReadonlyMap<string, Buffer>,
    view: TransactionView,
    deadlineMs: number,
  ): Promise<HeldKeys> {
    const held = await this.begin(recordKeyspaceFor([...keys.values()]), deadlineMs)
    const lock = { transaction: held.transaction, recordKey: held.slot.key }
    const { onStep } = held.renewal
    const take = <Found>(key: Buffer, locked: Promise<Found>): Promise<Found> => {
      held.keys.set(nameOf(key), key)
      return locked.then(onStep)
    }
    const locker: Locker<KeyState> = {
      lock: (key) =>
        take(key, this.locks.hold(key, lock, deadlineMs)).catch((error) => {
          throw new KeyFailure(key, error)
        }),
      tryAll: (window) =>
        all(
          window.map((key) => ({ key })),
          ({ key }) => take(key, this.locks.tryHold(key, lock, deadlineMs)),
        ),
      unlock: (key) => this.locks.unlock(key, held.transaction, undefined),
      onLocked: (key, found) => {
        if (view.bytes > READ_BYTES_MAX) throw new KeyFailure(key, tooManyBytes())
        view.load(key, found)
      },
    }
    try {
      const sorted = [...keys.keys()].sort().map((name) => keys.get(name)!)
      await lockInOrder(sorted, locker, this.windowMax)
      return held
    } catch (error) {
      await this.giveUp(held)
      throw error
    }
  }

  /**
   * Commits the view's writes. @param before The keys that `hold` has locked, if it was called.
   * @param decide Called before anything can take effect. Returns false to abort.
   * @param isOutdated Whether the programs ran so long ago that they should run again.
   * @returns undefined after a conflict with another write. Nothing has taken effect then.
   * @throws KeyFailure, CassioError.
   */
  async commit(
    view: TransactionView,
    decide: () => boolean,
    deadlineMs: number,
    before?: HeldKeys,
    isOutdated: () => boolean = () => false,
  ): Promise<CommitResult | undefined> {
    const { written, read } = view
    if (before === undefined) {
      if (written.length === 0) {
        // A single key that was read from a majority needs no check. Several keys do, and so do a
        // collection's header and elements: the values that were read must all have existed
        // together.
        const isOne = read.length < 2 && view.elements?.isUsed !== true
        const isKnown = isOne && read.every(({ isLocalRead }) => !isLocalRead)
        const isConsistent =
          isKnown ||
          ((await this.hasMajority(read, deadlineMs)) && (await this.areSame(read, deadlineMs)))
        return isConsistent ? ALREADY_APPLIED : undefined
      }
      if (this.usesSingleKey && written.length === 1 && read.length === 0) {
        return decide() && (await this.replace(written[0]!, isOutdated, deadlineMs))
          ? ALREADY_APPLIED
          : undefined
      }
    }
    const keyspaceId = recordKeyspaceFor(written.map(({ key }) => key))
    const held = before ?? (await this.begin(keyspaceId, deadlineMs))
    const { slots, slot, transaction, keys, renewal } = held
    if (written.length > 0 && ![0, keyspaceId].includes(keyspaceIdOfKey(slot.key))) {
      // `hold` chose the record before keys of another keyspace were found. A retry knows these
      // keys.
      await this.giveUp(held)
      return undefined
    }
    invariant(this.running.has(transaction), 'a transaction is committed before it has ended')
    const isFree = ({ key }: SeenKey) => !keys.has(nameOf(key))
    const toCheck = read.filter(isFree)
    const toLock = written.filter(isFree)
    for (const { key } of toLock) keys.set(nameOf(key), key)
    const writes = written.map(({ key, next }): KeyWrite => ({ key, value: next! }))
    invariant(writes.length > 0 || before !== undefined, 'only locks or writes need a record')
    let isDone = false
    try {
      const lock = { transaction, recordKey: slot.key }
      const hasMajority = this.hasMajority(toCheck, deadlineMs, renewal)
      // A failure is thrown below, after all lock requests have been answered.
      hasMajority.catch(() => {})
      const isConsistent =
        (await this.lockAll(toLock, lock, deadlineMs, held)) &&
        (await hasMajority) &&
        (await this.areSame(toCheck, deadlineMs, renewal))
      if (isConsistent && writes.length === 0) {
        return (await slots.hasKeptLocks(slot, transaction, deadlineMs))
          ? ALREADY_APPLIED
          : undefined
      }
      isDone =
        isConsistent && !isOutdated() && decide() && (await this.decide(held, writes, deadlineMs))
    } finally {
      if (!isDone) await this.giveUp(held)
    }
    return isDone ? { applied: this.finish(held, writes) } : undefined
  }

  /** Borrows a transaction record in this keyspace, and names the new transaction. */
  private async begin(keyspaceId: number, deadlineMs: number): Promise<HeldKeys> {
    const slots = this.slotsOf(keyspaceId)
    const slot = await slots.take(deadlineMs)
    const transaction = this.newName()
    invariant(!this.running.has(transaction), 'no two transactions have the same name')
    this.running.add(transaction)
    const renew = () => slots.renew(slot, transaction, deadlineMs)
    const renewal = new LockRenewal(renew, this.ports.time, this.patienceMs())
    return { slots, slot, transaction, keys: new KeyMap(), renewal }
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE. */
  private slotsOf(keyspaceId: number): RecordSlots {
    const known = this.slots.get(keyspaceId)
    if (known !== undefined) return known
    if (!this.serial.hasKeyspace(keyspaceId)) {
      throw new CassioError('CASSIO_NO_KEYSPACE', "this node's map does not have the keyspace")
    }
    for (const id of this.slots.keys()) if (!this.serial.hasKeyspace(id)) this.slots.delete(id)
    const slots = new RecordSlots({ ...this.slotParts, keyspaceId })
    this.slots.set(keyspaceId, slots)
    return slots
  }

  /** Carries out step 4. The record is used again once all keys have the new values. */
  private async finish({ slots, slot, transaction, keys }: HeldKeys, writes: readonly KeyWrite[]) {
    const written = new KeySet(writes.map(({ key }) => nameOf(key)))
    const others = [...keys].filter(([name]) => !written.has(name))
    invariant(others.length + writes.length === keys.size, 'each written key is locked')
    const unlocked = mapLimited(others, ([, key]) => this.locks.unlock(key, transaction, undefined))
    const step = this.step('transaction unlock', writes)
    await Promise.all([this.apply(transaction, writes), ...unlocked])
    step?.end()
    this.running.delete(transaction)
    if (this.closed) return
    const emptied = slots.empty(slot, transaction, writes).catch(() => {})
    void emptied.then(() => slots.giveBack(slot))
  }

  /** Aborts the transaction by removing its locks. Only this node could have committed it. */
  async giveUp({ slots, slot, transaction, keys }: HeldKeys): Promise<void> {
    slots.giveBack(slot)
    const unlocked = Promise.all(
      mapLimited([...keys.values()], (key) => this.locks.unlock(key, transaction, undefined)),
    )
    void unlocked.then(() => this.running.delete(transaction))
    await within(this.ports.timers, UNLOCKING_MS_MAX + 2 * this.serial.longestTripMs, unlocked)
  }

  /** Writes a single key, for which one operation is enough. */
  private async replace(
    { key, changed, value, next }: SeenKey,
    isOutdated: () => boolean,
    deadlineMs: number,
  ) {
    invariant(next !== undefined, 'a written key has a new value')
    const { keyspaces } = this.serial
    const isDone = await this.serial.run(
      key,
      (keyState) => {
        // The round may have brought a new cluster map. The retry checks the keyspaces again.
        if (this.serial.keyspaces !== keyspaces || isOutdated()) return { result: false }
        if (this.ports.time.nowMs > deadlineMs) return { result: false }
        const isSame =
          keyState.changed === changed && (keyState.value === undefined) === (value === undefined)
        return isSame ? { next, result: true } : { result: false }
      },
      deadlineMs + this.graceMs,
    )
    return isDone as boolean
  }

  /** Waits for all lock requests, even if one fails, so that no lock is taken afterwards. */
  private async lockAll(
    written: readonly SeenKey[],
    lock: KeyLock,
    deadlineMs: number,
    { keys, renewal }: HeldKeys,
  ): Promise<boolean> {
    const step = this.step('transaction lock', written)
    try {
      const locking = (key: SeenKey) => this.locks.lock(key, lock, deadlineMs).then(renewal.onStep)
      const outcomes = await all(written, locking)
      // A key whose lock was refused is not unlocked: that would disturb the transaction that has
      // it.
      for (const [i, { key }] of written.entries()) {
        if (outcomes[i] === 'refused') keys.delete(nameOf(key))
      }
      return outcomes.every((outcome) => outcome === 'locked')
    } finally {
      step?.end()
    }
  }

  /**
   * Whether a majority now has the versions that were read from this node's replica. Such a version
   * may come from a write that had reached only this node, and that gets its majority after another
   * key has changed. The check of step 2 could then find all keys unchanged, although they never
   * had these values at the same moment.
   *
   * A key that was never written is skipped here. If a majority still finds it unwritten in step 2,
   * it was unwritten all along.
   */
  private async hasMajority(
    read: readonly SeenKey[],
    deadlineMs: number,
    renewal?: LockRenewal,
  ): Promise<boolean> {
    if (read.length < 2) return true
    return this.areSame(
      read.filter(({ isLocalRead, changed }) => isLocalRead && changed !== NO_STAMP),
      deadlineMs,
      renewal,
    )
  }

  private async areSame(
    read: readonly SeenKey[],
    deadlineMs: number,
    renewal?: LockRenewal,
  ): Promise<boolean> {
    const same = await all(read, (each) =>
      this.locks.isSame(each, deadlineMs).then(renewal?.onStep),
    )
    return same.every((isSame) => isSame)
  }

  /**
   * Step 3. After a failure, retries `outcomeOf` until the outcome is known or the node stops. If
   * the node stops, the keys stay locked.
   */
  private async decide(
    { slots, slot, transaction }: HeldKeys,
    writes: readonly KeyWrite[],
    deadlineMs: number,
  ): Promise<boolean> {
    const step = this.step('transaction commit', writes)
    // A span is attached to a key's buffer. The record's key outlives the transaction, so the span
    // goes to a new view of that buffer.
    const record = step === undefined ? slot : { ...slot, key: slot.key.subarray() }
    step?.span.carry(record.key)
    try {
      return await slots.decide(record, transaction, writes, deadlineMs)
    } catch (error) {
      while (!this.closed && !this.serial.isPurged(slot.key)) {
        try {
          const untilMs = this.ports.time.refresh() + ATTEMPT_MS
          return (await this.locks.outcomeOf(transaction, slot.key, untilMs)) !== undefined
        } catch {
          await sleep(this.ports.timers, RETRY_PAUSE_MS)
        }
      }
      throw error
    } finally {
      step?.end()
    }
  }

  /** Begins a step in the traces of the transactions that use these keys. */
  private step(name: string, used: readonly { readonly key: Buffer }[]): TracedStep | undefined {
    return this.ports.tracing?.step(
      name,
      used.map(({ key }) => key),
    )
  }

  private async apply(transaction: StampText, writes: readonly KeyWrite[]): Promise<void> {
    await Promise.all(
      mapLimited(writes, ({ key, value }) => this.locks.unlock(key, transaction, value)),
    )
  }

  /** Returns a transaction id: a stamp later than those of this node's earlier transactions. */
  private newName(): StampText {
    const nowMs = Math.floor(this.ports.stamper.hybridMs)
    if (nowMs > this.lastMs) {
      this.lastMs = nowMs
      this.counter = 0
    } else {
      this.counter = (this.counter + 1) % 2 ** 16
      if (this.counter === 0) this.lastMs += 1
    }
    const name = Buffer.alloc(STAMP_BYTES)
    name.writeUIntBE(this.lastMs, 0, 6)
    name.writeUInt16BE(this.counter, 6)
    for (let at = STAMP_BYTES / 2; at < STAMP_BYTES; at += 4) {
      name.writeUInt32BE(Math.floor(this.ports.random.unit() * 2 ** 32), at)
    }
    return stampText(name, 0)
  }
}

/**
 * Returns the keyspace for the record of a transaction on these keys. If the keys lie in several
 * keyspaces, the record goes to keyspace 0. Any other keyspace could be purged, together with the
 * record, while locks in the remaining keyspaces still need that record.
 */
function recordKeyspaceFor(keys: readonly Buffer[]): number {
  const id = keys.length === 0 ? 0 : keyspaceIdOfKey(keys[0]!)
  return id === 0 || keys.every((key) => keyspaceIdOfKey(key) === id) ? id : 0
}

function mapLimited<Item, Result>(
  items: readonly Item[],
  run: (item: Item) => Promise<Result>,
): Promise<Result>[] {
  if (items.length <= KEYS_IN_FLIGHT_MAX) return items.map(run)
  const limit = new ConcurrencyLimit(KEYS_IN_FLIGHT_MAX)
  return items.map((item) => limit.run(() => run(item)))
}

/** Returns each item's outcome. Unlike `mapLimited`, it allocates nothing for items that wait. */
async function settleMany<Item, Result>(
  items: readonly Item[],
  run: (item: Item) => Promise<Result>,
): Promise<PromiseSettledResult<Result>[]> {
  const ended = new Array<PromiseSettledResult<Result>>(items.length)
  await forEachLimited(items.values(), KEYS_IN_FLIGHT_MAX, async (item, i) => {
    try {
      ended[i] = { status: 'fulfilled', value: await run(item) }
    } catch (reason) {
      ended[i] = { status: 'rejected', reason }
    }
  })
  return ended
}

/** Calls `run` for each item, and waits for all calls, even if one fails. @throws KeyFailure. */
export async function all<Item extends { readonly key: Buffer }, Result>(
  items: readonly Item[],
  run: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const ended = await (items.length <= KEYS_IN_FLIGHT_MAX
    ? Promise.allSettled(items.map(run))
    : settleMany(items, run))
  return ended.map((end, i) => {
    if (end.status === 'fulfilled') return end.value
    throw new KeyFailure(items[i]!.key, end.reason)
  })
}
