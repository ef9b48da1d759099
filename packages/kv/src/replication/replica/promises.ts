import {
  CELL_STAMP_AT,
  cellKey,
  compareStamps,
  copyOf,
  hasGivenStamp,
  invariant,
  isSerial,
  readUint32,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'

/**
 * A Paxos promise. While it is open, this node refuses cells of the key that are older than the
 * ballot. It also refuses stamps that have the ballot's time but were made by another node.
 */
export interface OpenPromise {
  readonly partition: number
  readonly hash: number
  readonly key: Buffer
  /** A stamp: 16 bytes. */
  readonly ballot: Buffer
  /** When the promise was made, by the monotonic clock. */
  readonly madeMs: number
  /** A transaction has locked the key here. Plain writes are refused, however new they are. */
  readonly isLocked?: boolean
  /** The store has taken a cell that will lift the promise once it is written. */
  isSuperseded?: boolean
  /** The promise answers a prepare, so its round is under way. Not kept over a restart. */
  isPrepared?: boolean
}

/** A round that is under way has precedence over plain writes for this long after its ballot. */
const ROUND_MS = 250

/**
 * This node's promises to the coordinators of SERIAL operations. A promise is lifted (removed) only
 * by a cell at least as new as its ballot. It never expires.
 */
export class Promises {
  /** The number of promises. If it is 0, writes need not search for any. */
  size = 0
  /** Keyed by the key's hash as a signed integer, which V8 stores without an allocation. */
  private readonly byHash = new Map<number, readonly OpenPromise[]>()

  of(hash: number, key: Buffer): OpenPromise | undefined {
    const known = this.byHash.get(hash | 0)
    if (known !== undefined) for (const each of known) if (isSameKey(each.key, key)) return each
    return undefined
  }

  /** The promise for the key of a cell. */
  about(hash: number, cell: Buffer, at: number): OpenPromise | undefined {
    return this.byHash.has(hash | 0) ? this.of(hash, cellKey(cell, at)) : undefined
  }

  /** Adds a promise. It replaces an earlier one for the same key. */
  add(promise: OpenPromise): void {
    const hash = promise.hash | 0
    const known = this.byHash.get(hash)
    const all = known?.filter((each) => !isSameKey(each.key, promise.key)).concat(promise)
    this.size += all === undefined ? 1 : all.length - known!.length
    this.byHash.set(hash, all ?? [promise])
    invariant(this.size >= this.byHash.size, 'every promise is counted')
  }

  lift(promise: OpenPromise): void {
    const hash = promise.hash | 0
    const known = this.byHash.get(hash)
    if (known?.includes(promise) !== true) return
    if (known.length === 1) this.byHash.delete(hash)
    else this.byHash.set(hash, known.toSpliced(known.indexOf(promise), 1))
    this.size -= 1
    invariant(
      this.size > 0 === this.byHash.size > 0,
      'writes look for promises while there are any',
    )
  }

  /** Removes the promises of partitions that this node gives up. */
  forget(partitions: ReadonlySet<number>): void {
    if (this.size === 0) return
    for (const promise of this.all()) if (partitions.has(promise.partition)) this.lift(promise)
  }

  /** Makes `all` list this promise last. */
  moveToEnd({ hash }: OpenPromise): void {
    const known = this.byHash.get(hash | 0)
    if (known === undefined) return
    this.byHash.delete(hash | 0)
    this.byHash.set(hash | 0, known)
  }

  *all(): Generator<OpenPromise> {
    for (const promises of [...this.byHash.values()]) yield* promises
  }
}

/** Whether a promise makes this node refuse the cell. */
export function keepsOut({ ballot, isLocked }: OpenPromise, cell: Buffer, at: number): boolean {
  if (isLocked === true && !isSerial(cell, at)) return true
  const stampAt = at + CELL_STAMP_AT
  const byStamp = compareStamps(cell, stampAt, ballot, 0)
  return byStamp < 0 || (byStamp > 0 && !isLater(cell, stampAt, ballot, 0))
}

/**
 * Whether a newer plain write must give way to the promised round, and become atomic itself. Safety
 * does not need this. But without it, a stream of plain writes would overtake every round.
 */
export function defers(promise: OpenPromise, cell: Buffer, at: number): boolean {
  const { ballot, isPrepared, isSuperseded } = promise
  if (isPrepared !== true || isSuperseded === true) return false
  if (isSerial(cell, at) || hasGivenStamp(cell, at)) return false
  return stampMs(cell, at + CELL_STAMP_AT) < stampMs(ballot, 0) + ROUND_MS
}

/**
 * Whether the time of stamp `a` is later than that of `b`. Stamps that differ only in their node
 * have the same time.
 */
export function isLater(a: Buffer, aAt: number, b: Buffer, bAt: number): boolean {
  const high = readUint32(a, aAt) - readUint32(b, bAt)
  return high === 0 ? readUint32(a, aAt + 4) > readUint32(b, bAt + 4) : high > 0
}

export function copyOfStamp(stamps: Buffer, at: number): Buffer {
  return copyOf(stamps, at, at + STAMP_BYTES)
}

/** Up to this length a loop is faster than a call of native code. */
const LOOP_BYTES_MAX = 48

function isSameKey(a: Buffer, b: Buffer): boolean {
  if (a.length !== b.length) return false
  if (a.length > LOOP_BYTES_MAX) return a.equals(b)
  for (let i = 0; i < a.length; i += 1) if (a[i] !== b[i]) return false
  return true
}
