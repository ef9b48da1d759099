import { MinHeap } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  KeyMap,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'
import { type MirrorSink, NEVER, nameOfKey, type Removal, type SourceEvent } from './ports'

/** A mirror's record of a key that has a value. */
export interface Entry {
  /** 16 characters, which sort like the stamp. */
  readonly stamp: string
  readonly expiryMs: number
  readonly bytes: number
  /** When the version arrived, in whole seconds, which take less memory than a fraction. */
  readonly arrivedS: number
  /** The number of the last scan that has confirmed the key. */
  scan: number
}

/** The last version of a key that has no value now. */
export interface RemovedKey {
  readonly stamp: string
  /** Whether the stamp is that of a delete. If not, this very version may come back. */
  readonly isDeleted: boolean
  readonly sinceMs: number
}

interface Expiry {
  readonly name: string
  readonly expiryMs: number
}

/** The memory that a key takes besides its cell, with the store's share. */
export const OVERHEAD_BYTES = 250
/** A watch that continues through another node may repeat versions for this long. */
const GONE_MS = 60_000
/** Between scans, at most this many removed keys are remembered. */
const GONE_MAX = 100_000
/** A report of the nodes' time that may be older than this is ignored, except the first. */
const TIME_ERROR_MS_MAX = 500
/** The clocks of nodes may differ by this much without causing a scan. */
const SKEW_MS = 1_000

export const MISSING: Removal = Object.freeze({ stamp: undefined, isExpired: false })
export const EXPIRED: Removal = Object.freeze({ stamp: undefined, isExpired: true })

export function nameOf(cell: Buffer): string {
  return nameOfKey(cellKey(cell, 0))
}

export function stampOf(cell: Buffer): string {
  return cell.toString('latin1', CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
}

/**
 * The keys of a mirror, and those that it has removed lately. It passes each change on to the sink,
 * and removes keys when they expire by the nodes' time. That time advances with the monotonic
 * clock: this host's wall clock may be wrong by hours. Pure.
 */
export class Entries {
  readonly present = new KeyMap<Entry>()
  readonly gone = new KeyMap<RemovedKey>()
  /** The nodes' time minus the monotonic clock. Nothing expires until it is known. */
  offsetMs: number | undefined
  private presentBytes = 0
  private goneBytes = 0
  private isTimeReported = false
  /** The latest expiry by which a key was removed or left out. */
  private expiredUntilMs = NEVER
  private readonly expiries = new MinHeap<Expiry>((a, b) => a.expiryMs < b.expiryMs)

  constructor(private readonly sink: Pick<MirrorSink, 'put' | 'remove'>) {}

  /** An estimate of the memory that the mirror takes. */
  get bytes(): number {
    return this.presentBytes + this.goneBytes
  }

  /** When the next key expires. */
  get dueMs(): number {
    const first = this.expiries.peek()
    if (first === undefined || this.offsetMs === undefined) return Number.POSITIVE_INFINITY
    return first.expiryMs - this.offsetMs
  }

  wallMs(nowMs: number): number {
    return this.offsetMs === undefined ? NEVER : nowMs + this.offsetMs
  }

  /** @returns whether the time has gone back, so that keys were removed too early. */
  setTime({ wallMs, sinceMs }: NonNullable<SourceEvent['time']>, nowMs: number): boolean {
    if (this.isTimeReported && nowMs - sinceMs > TIME_ERROR_MS_MAX) return false
    this.isTimeReported = true
    this.offsetMs = wallMs - nowMs
    if (wallMs >= this.expiredUntilMs - SKEW_MS) return false
    this.expiredUntilMs = NEVER
    return true
  }

  /** Takes the time from a new change, for nodes of earlier releases, which report none. */
  guessTime(cell: Buffer, nowMs: number): void {
    if (!this.isTimeReported) this.offsetMs = stampMs(cell, CELL_STAMP_AT) - nowMs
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
    const bytes = cell.length + name.length + OVERHEAD_BYTES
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

  /** Forgets removed keys that are old, or too many. */
  forgetOld(nowMs: number): void {
    for (const [name, { sinceMs }] of this.gone) {
      if (nowMs - sinceMs < GONE_MS && this.gone.size <= GONE_MAX) return
      this.forget(name)
    }
  }

  /** Removes the keys that have expired. */
  expire(nowMs: number): void {
    const { expiries, present } = this
    while (this.dueMs <= nowMs) {
      const { name, expiryMs } = expiries.pop()!
      const entry = present.get(name)
      if (entry?.expiryMs === expiryMs) this.expireKey(name, entry.stamp, expiryMs, nowMs)
    }
    // Each renewal of a key leaves its earlier expiry in the queue.
    if (expiries.size > 2 * present.size + 1_000) {
      const current = expiries.items.filter(
        ({ name, expiryMs }) => present.get(name)?.expiryMs === expiryMs,
      )
      expiries.clear()
      // A key that has returned to an earlier expiry is there twice.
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
