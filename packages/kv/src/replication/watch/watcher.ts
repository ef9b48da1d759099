import type { Sleeper } from '@cassiopeia/env'
import { cellSize, invariant, type StampText } from '@cassiopeia/protocol'
import type { WatchCursor } from './cursor'

export type WatchEvent =
  | {
      readonly type: 'change'
      /** The new version, as users see it. It is a tombstone if the key was deleted. */
      readonly cell: Buffer
      /** The value was overwritten before it could be read. */
      readonly isOverwritten: boolean
      /** The stamp of the version that an atomic change has replaced, if known. */
      readonly parent?: StampText | undefined
    }
  /** A *gap*: changes may be missing at this point. */
  | { readonly type: 'gap'; readonly reason: string }

/** Events that are passed on together, and the cursor after them. */
export interface WatchBatch {
  readonly events: readonly WatchEvent[]
  readonly cursor: WatchCursor
  /** With these events, every write that was acknowledged before this time has been reported. */
  readonly currentMs?: number
}

/** Limits the size of the events that wait for one slow reader. */
const BYTES_MAX = 8 * 1024 * 1024
const OVERHEAD_BYTES = 200
const SLOW_READER_REASON = 'the reader was too slow, and changes were dropped'

/**
 * One reader of a watch. Events wait here until the reader takes them. If too many wait for this
 * reader, or for all readers of the node (`Backlogs`), they are dropped, and the reader gets a gap.
 */
export class Watcher {
  /**
   * A time of the monotonic clock. Every write that was acknowledged before it is among the events
   * that were taken, or is covered by a gap.
   */
  currentMs = Number.NEGATIVE_INFINITY
  /** The reader is woken once `currentMs` has reached this time, even if there are no events. */
  wantedMs = Number.POSITIVE_INFINITY
  /** If false, the reader needs only a value's type: large values may come as `isOverwritten`. */
  needsValues = true
  private waiting: WatchBatch[] = []
  private bytes = 0
  private wake: (() => void) | undefined
  private error: Error | undefined
  private hasDropped = false
  /** Whether waiting events count in `backlogs`. They do until the reader has left. */
  private isCounted = true

  constructor(
    /** The cursor after the events that were taken. */
    public cursor: WatchCursor,
    private readonly backlogs: Backlogs,
    private readonly onClose: (watcher: Watcher) => void,
  ) {}

  get backlogBytes(): number {
    return this.bytes
  }

  /** Ends the reader's present or next wait, although there may be no events. */
  nudge(): void {
    this.wantedMs = Number.NEGATIVE_INFINITY
    this.wakeReader()
  }

  get isClosed(): boolean {
    return this.error !== undefined
  }

  /** Drops all earlier events, and continues from this cursor. */
  startAt(cursor: WatchCursor): void {
    this.detach(this.waiting.length)
    this.cursor = cursor
  }

  /** Drops all waiting events. The reader gets a gap instead. */
  drop(): void {
    this.cursor = this.waiting.at(-1)?.cursor ?? this.cursor
    this.detach(this.waiting.length)
    this.hasDropped = true
    this.wakeReader()
  }

  /**
   * Calls `wake` when there is something to take, or when the watch has ended. Only one caller may
   * wait at a time.
   */
  whenReady(wake: () => void): void {
    this.wake = wake
    const hasEvents = this.waiting.length > 0 || this.hasDropped || this.currentMs >= this.wantedMs
    if (hasEvents || this.error !== undefined) this.wakeReader()
  }

  /** Like `whenReady`, but resolves after `waitMs` at the latest, or when `rest` is woken. */
  untilReady(rest: Sleeper, waitMs: number): Promise<void> {
    const ready = rest.sleep(waitMs)
    this.whenReady(() => rest.wake())
    return ready
  }

  /**
   * @param bytesMax The approximate limit for the events.
   * @returns the waiting events, if any.
   * @throws the reason why the watch has ended, once all events have been taken.
   */
  take(bytesMax = Number.POSITIVE_INFINITY): WatchBatch {
    const events: WatchEvent[] = this.hasDropped
      ? [{ type: 'gap', reason: SLOW_READER_REASON }]
      : []
    this.hasDropped = false
    let bytes = 0
    let count = 0
    for (const batch of this.waiting) {
      const size = batchBytes(batch)
      if (bytes > 0 && bytes + size > bytesMax) break
      bytes += size
      count += 1
      events.push(...batch.events)
      this.pass(batch)
    }
    this.detach(count)
    if (this.currentMs >= this.wantedMs) this.wantedMs = Number.POSITIVE_INFINITY
    if (events.length === 0 && this.error !== undefined) throw this.error
    return { events, cursor: this.cursor }
  }

  report(batch: WatchBatch): void {
    if (this.error !== undefined) return
    // If the last waiting event is a gap, a second gap directly after it adds nothing.
    const endsWithGap = this.waiting.at(-1)?.events.at(-1)?.type === 'gap'
    if (batch.events.every(({ type }) => endsWithGap && type === 'gap')) {
      // The batch has no new events, so it only advances the cursor of the last waiting batch.
      const last = this.waiting.pop()
      if (last === undefined) this.pass(batch)
      else this.waiting.push({ ...last, ...batch, events: last.events })
      if (this.currentMs >= this.wantedMs) this.wakeReader()
      return
    }
    const bytes = batchBytes(batch)
    // A single change may be larger than the limit.
    if (this.bytes + bytes > BYTES_MAX && this.waiting.length > 0) this.drop()
    this.waiting.push(batch)
    this.bytes += bytes
    this.backlogs.hold(this, batch.events, bytes)
    this.backlogs.bound()
    this.wakeReader()
  }

  /** Ends the watch. Waiting events can still be taken. */
  fail(error: Error): void {
    this.error ??= error
    this.wakeReader()
  }

  close(): void {
    this.onClose(this)
    this.fail(new Error('the watch has ended'))
    // The caller may still take the waiting events.
    const rest = this.waiting
    this.detach(rest.length)
    this.isCounted = false
    this.waiting = rest
  }

  private pass({ cursor, currentMs = this.currentMs }: WatchBatch): void {
    this.cursor = cursor
    this.currentMs = Math.max(this.currentMs, currentMs)
  }

  /** Removes the first batches. */
  private detach(count: number): void {
    if (this.isCounted) {
      for (const batch of this.waiting.slice(0, count)) {
        const bytes = batchBytes(batch)
        this.bytes -= bytes
        this.backlogs.release(batch.events, bytes)
      }
    }
    this.waiting = this.waiting.slice(count)
    if (this.waiting.length > 0) return
    invariant(this.bytes === 0, 'a watcher without events holds no bytes')
    this.backlogs.leave(this)
  }

  private wakeReader(): void {
    const { wake } = this
    this.wake = undefined
    wake?.()
  }
}

function batchBytes({ events }: WatchBatch): number {
  const sizes = events.map((event) => (event.type === 'change' ? cellSize(event.cell, 0) : 0))
  return sizes.reduce((sum, size) => sum + size + OVERHEAD_BYTES, 0)
}

/** Limits the total size of the events that wait for the slow watchers of a node. */
const BACKLOGS_BYTES_MAX = 128 * 1024 * 1024

/**
 * Limits the events that wait for the watchers of a node. Events that wait for several watchers are
 * in memory once, and count once.
 */
export class Backlogs {
  bytes = 0
  /** For how many watchers each array of events is waiting. */
  private readonly holders = new Map<readonly WatchEvent[], number>()
  private readonly watchers = new Set<Watcher>()

  constructor(private readonly bytesMax = BACKLOGS_BYTES_MAX) {}

  hold(watcher: Watcher, events: readonly WatchEvent[], bytes: number): void {
    const holders = this.holders.get(events) ?? 0
    this.holders.set(events, holders + 1)
    if (holders === 0) this.bytes += bytes
    this.watchers.add(watcher)
  }

  release(events: readonly WatchEvent[], bytes: number): void {
    const holders = this.holders.get(events)! - 1
    invariant(holders >= 0, 'only events that are held are released')
    if (holders > 0) {
      this.holders.set(events, holders)
      return
    }
    this.holders.delete(events)
    this.bytes -= bytes
    invariant(this.bytes >= 0, 'backlogs free no more than they hold')
  }

  /** Call it when no events wait for the watcher any more. */
  leave(watcher: Watcher): void {
    this.watchers.delete(watcher)
  }

  /**
   * If too much waits, the watchers that are furthest behind lose their waiting events, and get a
   * gap instead.
   */
  bound(): void {
    if (this.bytes <= this.bytesMax) return
    const slowest = [...this.watchers].sort((a, b) => b.backlogBytes - a.backlogBytes)
    for (const watcher of slowest) {
      watcher.drop()
      // This leaves some space, so that the next event does not exceed the limit again.
      if (this.bytes <= (this.bytesMax * 3) / 4) return
    }
  }
}
