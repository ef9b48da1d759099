import { valueBytesOf } from '@cassiopeia/collections'
import type { Tuning } from '@cassiopeia/env'
import {
  CassioError,
  invariant,
  KeyMap,
  NO_STAMP,
  type StampText,
  type StoredValue,
  VALUE_BYTES_MAX,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../large-collections/element-session'
import type { KeyState } from '../paxos/operations/advance'

export type FoundKey = Pick<KeyState, 'value' | 'changed'>

/** A key as it was read, and its new value. */
export interface SeenKey extends FoundKey {
  readonly key: Buffer
  /** The key was read from this node's replica, and not from a majority. */
  readonly isLocalRead: boolean
  /** The new value. Undefined: it is unchanged; null: the key is deleted. */
  readonly next: StoredValue | null | undefined
  /** The number of the *program* (the body of a transaction) that has written `next`. */
  readonly changedBy?: number
}

const ABSENT: FoundKey = { value: undefined, changed: NO_STAMP }
/** A program sees this in place of the stamp of a key that it has changed itself. */
const OWN_CHANGE: StampText = ''

/** The limit for what one transaction may read. */
export const READ_BYTES_MAX: number = 64 * 1024 * 1024

/** The most keys that one transaction may use, and the most bytes that it may write. */
export interface TransactionLimits {
  readonly keysMax: number
  readonly writtenBytesMax: number
}

export const TRANSACTION_KEYS_MAX = 10_000

const LIMITS: TransactionLimits = {
  keysMax: TRANSACTION_KEYS_MAX,
  writtenBytesMax: VALUE_BYTES_MAX,
}

export function transactionLimitsOf(tuning: Tuning): TransactionLimits {
  const limit = (name: string, usual: number) => tuning.threshold(name, usual, usual)
  return {
    keysMax: limit('transactions.keys-max', LIMITS.keysMax),
    writtenBytesMax: limit('transactions.written-bytes-max', LIMITS.writtenBytesMax),
  }
}

/**
 * The write limit is checked only when a program has ended, because the program may still delete
 * what it has written. But a program is stopped as soon as it exceeds the limit by this factor.
 */
const UNCHECKED_FACTOR = 4

/** Reads a key in this turn of the event loop. @returns undefined if that is impossible. */
export type LocalRead = (key: Buffer, name: string) => FoundKey | undefined

/**
 * The keys that the transactions of a batch read and write, isolated from all other transactions. A
 * *program* is the body of one transaction. A key that has not been loaded, and cannot be read
 * immediately from this node's replica, appears absent and is added to `missing`. The program's
 * result does not count then.
 *
 * A new value gets its stamp when the batch is committed. So a program that asks for the stamp of
 * an earlier program's value is stopped, and runs again in the next batch.
 *
 * Rejected: giving the program a provisional stamp. Programs keep stamps for later transactions,
 * compare them, and send them to clients, so a stamp must be final.
 */
export class TransactionView {
  readonly missing = new KeyMap<Buffer>()
  /** The size of all values that were read. */
  bytes = 0
  /** How many keys the current program has tried to read from this node's replica. */
  private localReads = 0
  /** See `TransactionOptions.extraKeys`. */
  private extraKeys = 0
  /** The size of the keys counted in `localReads`, including those that are `missing`. */
  private localKeyBytes = 0
  /** The size of the keys with a new value, and of these values. */
  writtenBytes = 0
  /** Whether the current program has asked for a stamp that only the commit will give. */
  lacksStamp = false
  /** The keys that the current program has used, as they were read. See `begin`. */
  used: KeyMap<SeenKey> | undefined
  /**
   * The shortest period that a program has started, such as a time to live; 0 if its length is
   * unknown. The period already runs while the commit waits for other nodes.
   */
  shortestTimerMs = Number.POSITIVE_INFINITY
  /** The number of the current program. */
  private program = 0
  private readonly seen = new KeyMap<SeenKey>()
  /** The earlier state of each key that the running call of `attempt` has changed. */
  private changes = new KeyMap<SeenKey>()

  constructor(
    readonly wallMs: number,
    private readonly readAtHand?: LocalRead,
    /** Opens large collections. */
    readonly elements?: ElementSession,
    readonly limits: TransactionLimits = LIMITS,
  ) {}

  has(name: string): boolean {
    return this.seen.has(name)
  }

  load(key: Buffer, found: FoundKey): void {
    const name = nameOf(key)
    invariant(!this.seen.has(name), 'a view reads each key once')
    this.add(key, name, found, false)
  }

  /**
   * Treats the values that have expired by `wallMs` as absent. Keys are locked and read at
   * different times. Without this, keys that expire together could disagree: those that were read
   * first would still seem to exist.
   */
  expire(wallMs: number): void {
    for (const [name, seen] of this.seen) {
      invariant(seen.next === undefined, 'values expire before any program has run')
      const expiryMs = seen.value?.expiryMs ?? 0
      if (expiryMs > 0 && expiryMs <= wallMs) this.seen.set(name, { ...seen, value: undefined })
    }
  }

  private add(key: Buffer, name: string, { value, changed }: FoundKey, isLocalRead: boolean): void {
    invariant(changed !== OWN_CHANGE, 'a key that was read has a stamp')
    this.bytes += valueBytesOf(value)
    this.seen.set(name, { key, value, changed, isLocalRead, next: undefined })
  }

  find(key: Buffer, name: string = nameOf(key)): FoundKey {
    const seen = this.readKey(key, name)
    if (seen === undefined) return ABSENT
    if (seen.next === undefined) return seen
    const { next } = seen
    const isThere = next !== null && (next.expiryMs === 0 || next.expiryMs > this.wallMs)
    const value = isThere ? next : undefined
    if (seen.changedBy === this.program) return { value, changed: OWN_CHANGE }
    return new UncommittedKey(value, this)
  }

  /** Whether the batch has changed a key. If so, no client can know the key's version yet. */
  isChanged(key: Buffer): boolean {
    return this.seen.get(nameOf(key))?.next !== undefined
  }

  /**
   * Call it before each program, so that each has its own limit of `keysMax` keys.
   * @param listsKeys Whether to fill `used`.
   */
  begin(listsKeys = false, extraKeys = 0): void {
    this.extraKeys = extraKeys
    this.used = listsKeys ? new KeyMap() : undefined
    this.program += 1
    this.lacksStamp = false
    this.localReads = 0
    this.localKeyBytes = 0
    this.elements?.beginOperation()
  }

  /** @throws CassioError if a program reads too much. */
  private readKey(key: Buffer, name: string): SeenKey | undefined {
    const seen = this.seen.get(name) ?? this.readLocally(key, name)
    if (seen !== undefined) this.used?.set(name, seen)
    return seen
  }

  private readLocally(key: Buffer, name: string): SeenKey | undefined {
    if (this.localReads === this.limits.keysMax + this.extraKeys) throw tooManyKeys(this.limits)
    if (this.bytes > READ_BYTES_MAX || this.localKeyBytes > READ_BYTES_MAX) throw tooManyBytes()
    this.localReads += 1
    this.localKeyBytes += key.length
    const own = Buffer.from(key)
    const found = this.readAtHand?.(own, name)
    if (found === undefined) this.missing.set(name, own)
    else this.add(own, name, found, true)
    return this.seen.get(name)
  }

  /**
   * @param next Null: the key is deleted.
   * @returns whether the key had no value before the batch.
   */
  change(key: Buffer, next: StoredValue | null, name: string = nameOf(key)): boolean {
    const seen = this.readKey(key, name)
    if (seen === undefined) return true
    if (!this.changes.has(name)) this.changes.set(name, seen)
    const { limits } = this
    if (this.writtenBytes > UNCHECKED_FACTOR * limits.writtenBytesMax) throw tooManyWrites(limits)
    const { value, changed, isLocalRead } = seen
    this.replace(name, {
      key: seen.key,
      value,
      changed,
      isLocalRead,
      next,
      changedBy: this.program,
    })
    return value === undefined
  }

  noteTimer(ms: number): void {
    this.shortestTimerMs = Math.min(this.shortestTimerMs, ms)
  }

  private replace(name: string, next: SeenKey): void {
    this.writtenBytes += writtenBytesOf(next) - writtenBytesOf(this.seen.get(name)!)
    invariant(this.writtenBytes >= 0, 'the size of the writes is not negative')
    this.seen.set(name, next)
  }

  /** Runs a function, and undoes its changes if it fails. @throws what the function throws. */
  attempt<Result>(run: () => Result): Result {
    const outer = this.changes
    this.changes = new KeyMap()
    try {
      const result = run()
      for (const [name, before] of this.changes) if (!outer.has(name)) outer.set(name, before)
      return result
    } catch (error) {
      for (const [name, before] of this.changes) this.replace(name, before)
      throw error
    } finally {
      this.changes = outer
    }
  }

  /** Undoes all changes, and forgets which keys were missing. */
  reset(): void {
    this.missing.clear()
    this.elements?.rewind()
    for (const [name, seen] of this.seen) this.replace(name, { ...seen, next: undefined })
    invariant(this.writtenBytes === 0, 'a view that was reset has no writes')
  }

  get written(): readonly SeenKey[] {
    return [...this.seen.values()].filter(isWritten)
  }

  /** Keys that were only read. */
  get read(): readonly SeenKey[] {
    return [...this.seen.values()].filter((each) => !isWritten(each))
  }
}

/** A key that an earlier program of the batch has changed. */
class UncommittedKey implements FoundKey {
  constructor(
    readonly value: StoredValue | undefined,
    private readonly view: TransactionView,
  ) {}

  /** Throws, which stops the program: the stamp is not known before the commit. */
  get changed(): StampText {
    this.view.lacksStamp = true
    throw new Error('the key gets its stamp when the batch is committed')
  }
}

/** Whether a key must be written. Deleting a key that does not exist writes nothing. */
function isWritten({ next, value }: SeenKey): boolean {
  return next !== undefined && (next !== null || value !== undefined)
}

function writtenBytesOf(seen: SeenKey): number {
  return isWritten(seen) ? seen.key.length + valueBytesOf(seen.next) : 0
}

export function tooManyKeys({ keysMax }: TransactionLimits): CassioError {
  return new CassioError('CASSIO_INVALID', `a transaction can use ${keysMax} keys`)
}

export function tooManyWrites({ writtenBytesMax }: TransactionLimits): CassioError {
  const message = `a transaction can write ${writtenBytesMax} bytes`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}

export function tooManyBytes(): CassioError {
  const message = `a transaction can read ${READ_BYTES_MAX} bytes`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}

/** Returns the key's bytes as latin1, for use in maps. */
export function nameOf(key: Buffer): string {
  return key.toString('latin1')
}
