import { MinHeap } from '@cassiopeia/env'
import { CELL_STAMP_AT, cellExpiryMs, cellKey, KeyMap, STAMP_BYTES } from '@cassiopeia/protocol'
import { type MirrorSink, NEVER, nameOfKey, type Removal, type SourceEvent } from './ports'

/** A mirror's record of a key that has a value. */
export interface Entry {
  /** The stamp's 16 bytes as a latin1 string, so that `<` compares stamps. */
  readonly stamp: string
  readonly expiryMs: number
  readonly bytes: number
  /** When this version arrived, in whole seconds, because an integer takes less memory. */
  readonly arrivedS: number
  /** The number of the last scan that has confirmed the key. */
  scan: number
}

/** The last version of a key that has no value now. */
export interface RemovedKey {
  readonly stamp: string
  /** Whether a delete removed the key. If not, the version `stamp` may be added again. */
  readonly isDeleted: boolean
  readonly sinceMs: number
}

interface Expiry {
  readonly name: string
  readonly expiryMs: number
}

/** The estimated memory per key besides its cell and name, here and in `MirrorStore` together. */
export const OVERHEAD_BYTES = 250
/** How long removed keys are remembered. A watch that changes nodes may repeat old versions. */
export const GONE_MS = 60_000
/** While no scan is running, at most this many removed keys are remembered. */
const GONE_MAX = 100_000
/**
 * The nodes report the time on their clocks. A report that may have been on its way for longer
 * than this gives only a lower bound, so it never moves the reported time back.
 */
const TIME_ERROR_MS_MAX = 500
/** The nodes' clocks differ, so the reported time may step back this far without a rescan. */
const SKEW_MS = 1_000

export const MISSING: Removal = Object.freeze({ stamp: undefined, isExpired: false })
export const EXPIRED: Removal = Object.freeze({ stamp: undefined, isExpired: true })

export function nameOf(cell: Buffer): string {
  return nameOfKey(cellKey(cell, 0))
}

/** The estimated memory for a key that has a value. */
export function entryBytes(cell: Buffer, keyBytes = cellKey(cell, 0).length): number {
  return cell.length + keyBytes + OVERHEAD_BYTES
}

export function stampOf(cell: Buffer): string {
  return cell.toString('latin1', CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
}

/**
 * Tracks the keys of a mirror, and the keys that were removed recently. Passes each change on to
 * the sink. Keys expire by the clocks of the cluster's nodes, because this host's wall clock may be
 * wrong by hours. The nodes' time is kept as an offset from this host's monotonic clock. Pure.
 */
export class Entries {
  readonly present = new KeyMap<Entry>()
  readonly gone = new KeyMap<RemovedKey>()
  /** The nodes' time minus the monotonic clock. Nothing expires until it is known. */
  offsetMs: number | undefined
  /** The part of `bytes` that is taken by keys with a value. */
  presentBytes = 0
  private goneBytes = 0
  private isTimeReported = false
  /** The latest expiry time of any key that was dropped as expired. */
  private expiredUntilMs = NEVER
  private readonly expiries = new MinHeap<Expiry>((a, b) => a.expiryMs < b.expiryMs)

  constructor(private readonly sink: Pick<MirrorSink, 'put' | 'remove'>) {}

  /** An estimate of the memory that the mirror takes. */
  get bytes(): number {
    return this.presentBytes + this.goneBytes
  }

  /** When the next key expires, on the monotonic clock. */
  get dueMs(): number {
    const first = this.expiries.peek()
    if (first === undefined || this.offsetMs === undefined) return Number.POSITIVE_INFINITY
    return first.expiryMs - this.offsetMs
  }

  wallMs(nowMs: number): number {
    return this.offsetMs === undefined ? NEVER : nowMs + this.offsetMs
  }

  /** Adopts the nodes' time. Returns true if it shows that we have expired keys too early. */
  setTime({ wallMs, sinceMs }: NonNullable<SourceEvent['time']>, nowMs: number): boolean {
    const isLate = nowMs - sinceMs > TIME_ERROR_MS_MAX
    if (this.isTimeReported && isLate && wallMs <= this.wallMs(nowMs)) return false
    this.isTimeReported = true
    this.offsetMs = wallMs - nowMs
    if (wallMs >= this.expiredUntilMs - SKEW_MS) return false
    this.expiredUntilMs = NEVER
    return true
  }

  /** Replaces whatever is known of the key. */
  put(name: string, cell: Buffer, scan: number, nowMs: number): void {
    const stamp = stampOf(cell)
    const expiryMs = cellExpiryMs(cell, 0)
    if (expiryMs > 0 && expiryMs <= this.wallMs(nowMs)) {
      this.expireKey(name, stamp, expiryMs, nowMs)
      return
    }
    const before = this.present.get(name)
    if (before === undefined) this.forget(name)
    const bytes = entryBytes(cell, name.length)
    this.presentBytes += bytes - (before?.bytes ?? 0)
    this.present.set(name, { stamp, expiryMs, bytes, arrivedS: Math.ceil(nowMs / 1_000), scan })
    if (expiryMs > 0 && expiryMs !== before?.expiryMs) this.expiries.push({ name, expiryMs })
    this.sink.put(name, cell)
  }

  remove(name: string, removal: Removal): void {
    const entry = this.present.get(name)
    if (entry === undefined) return
    this.present.delete(name)
    this.presentBytes -= entry.bytes
    this.sink.remove(name, removal)
  }

  remember(name: string, gone: RemovedKey): void {
    this.forget(name)
    this.gone.set(name, gone)
    this.goneBytes += name.length + OVERHEAD_BYTES
  }

  /** Forgets keys removed `GONE_MS` ago, and the oldest ones while there are over `GONE_MAX`. */
  forgetOld(nowMs: number): void {
    for (const [name, { sinceMs }] of this.gone) {
      if (nowMs - sinceMs < GONE_MS && this.gone.size <= GONE_MAX) return
      this.forget(name)
    }
  }

  expire(nowMs: number): void {
    const { expiries, present } = this
    while (this.dueMs <= nowMs) {
      const { name, expiryMs } = expiries.pop()!
      const entry = present.get(name)
      if (entry?.expiryMs === expiryMs) this.expireKey(name, entry.stamp, expiryMs, nowMs)
    }
    // Each renewal of a key leaves its old expiry in the heap. Rebuild the heap if they pile up.
    if (expiries.size > 2 * present.size + 1_000) {
      const current = expiries.items.filter(
        ({ name, expiryMs }) => present.get(name)?.expiryMs === expiryMs,
      )
      expiries.clear()
      // Deduplicate: a key that has returned to an earlier expiry time is in the heap twice.
      for (const expiry of new KeyMap(current.map((each) => [each.name, each])).values()) {
        expiries.push(expiry)
      }
    }
  }

  private expireKey(name: string, stamp: string, expiryMs: number, nowMs: number): void {
    this.expiredUntilMs = Math.max(this.expiredUntilMs, expiryMs)
    this.remove(name, EXPIRED)
    this.remember(name, { stamp, isDeleted: false, sinceMs: nowMs })
  }

  private forget(name: string): void {
    if (this.gone.delete(name)) this.goneBytes -= name.length + OVERHEAD_BYTES
  }
}
