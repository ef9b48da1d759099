import { invariant, type StampText, type StoredValue } from '@cassiopeia/protocol'
import type { Fields, WriteMark } from '../rows'

/** A new version of a key. */
export interface RowVersion {
  /** The key as a latin1 string (`nameOfKey`). */
  readonly name: string
  /** Undefined if the key has expired, or was found to be missing. */
  readonly stamp: StampText | undefined
  /** Undefined if the key has no value. */
  readonly value: StoredValue | undefined
  readonly fields: Fields | undefined
  readonly mark: WriteMark | undefined
}

interface Write {
  readonly id: string
  /** How many of the write's rows have not arrived yet. */
  missing: number
  /** Whether one of the write's rows has replaced a version that the watch never delivered. */
  hasSkipped: boolean
  /** Whether the write has stopped waiting: it timed out, or some of its rows are released. */
  isUnblocked: boolean
}

interface Held {
  readonly version: RowVersion
  readonly write: Write | undefined
  readonly sinceMs: number
}

/** How long a write waits for rows that a current watch has not reported. */
export const HOLD_MS = 500
/** A lag of the watch counts up to this time. */
const HOLD_MS_MAX = 10_000
/** With more held versions, a lag does not count, because each `take` goes through all of them. */
const LAGGING_VERSIONS_MAX = 2_000
/** How many writes are remembered after their first rows were released, for their late rows. */
const RELEASED_MAX = 20_000

/**
 * Holds back the rows of a write until all have arrived, and then releases them, so that they
 * become visible together. Each row has a `WriteMark` with the write's id and row count. Pure.
 *
 * A version waits (1) while its write is incomplete, (2) while an earlier version of its key waits,
 * and (3) while another row of its write waits. Without rule 2, a later write could show a row that
 * includes the effect of an earlier write whose other rows are still hidden.
 *
 * A watch may skip a version of a key, so the write of that version never completes. The key's next
 * write reveals the skip: its `WriteMark.replaced` is a stamp that never arrived. But that does not
 * say which write is incomplete. So both writes wait for `HOLD_MS`, which gives their other rows
 * time to arrive. If the watch lags, as when a node fails, they also wait until it is current up
 * to their arrival.
 */
export class HoldBack {
  /** The first `releasedCount` versions that were added have all been released. */
  releasedCount = 0
  addedCount = 0
  private held: (Held & { readonly number: number })[] = []
  private readonly waiting = new Map<string, Write>()
  private readonly released = new Map<string, Write>()
  /** The stamp of the last held version of each key. */
  private stamps = new Map<string, StampText>()

  /** When the oldest held version arrived. Infinity if none is held. */
  get sinceMs(): number {
    return this.held[0]?.sinceMs ?? Number.POSITIVE_INFINITY
  }

  /** Whether all rows of a write have been released. */
  hasReleased(writeId: string): boolean {
    const write = this.released.get(writeId)
    if (write === undefined || write.missing > 0) return false
    return !this.held.some((each) => each.write === write)
  }

  /** @param shown The stamp of the key's last released version. */
  add(version: RowVersion, shown: StampText | undefined, nowMs: number): void {
    const { name, stamp, mark } = version
    const write = mark && this.writeOf(mark)
    if (write !== undefined) {
      write.missing -= 1
      write.hasSkipped ||= mark!.replaced > (this.stamps.get(name) ?? shown ?? '')
    }
    if (stamp !== undefined) this.stamps.set(name, stamp)
    this.held.push({ version, write, sinceMs: nowMs, number: this.addedCount })
    this.addedCount += 1
  }

  /**
   * Releases and returns the versions that may become visible now, in order of arrival.
   * @param currentMs The watch has reported all writes that were acknowledged before this time.
   */
  take(nowMs: number, currentMs: number): RowVersion[] {
    // Writes that wait for each other arrived at about the same time, so time them out together.
    const lagMs = this.held.length > LAGGING_VERSIONS_MAX ? 0 : nowMs - currentMs
    const reachedMs = nowMs - Math.max(HOLD_MS / 2, Math.min(lagMs, HOLD_MS_MAX))
    const isDue = reachedMs >= this.sinceMs + HOLD_MS / 2
    const overdueMs = isDue ? reachedMs : Number.NEGATIVE_INFINITY
    const blocked = new Set<Write>()
    for (const { write, sinceMs } of this.held) {
      if (write === undefined) continue
      if (sinceMs <= overdueMs) write.isUnblocked = true
      if (!write.isUnblocked && (write.missing > 0 || write.hasSkipped)) blocked.add(write)
    }
    const kept = this.blockedBy(blocked)
    const free = this.held.filter((each) => !kept.has(each))
    this.held = this.held.filter((each) => kept.has(each))
    const releasedCount = this.held[0]?.number ?? this.addedCount
    invariant(releasedCount >= this.releasedCount, 'a released version is not held again')
    this.releasedCount = releasedCount
    this.stamps = new Map()
    for (const { version } of this.held) {
      if (version.stamp !== undefined) this.stamps.set(version.name, version.stamp)
    }
    for (const { write } of free) if (write !== undefined) this.markReleased(write)
    return free.map(({ version }) => version)
  }

  /** Returns the versions that must wait. Adds their writes to `blocked`, until none is new. */
  private blockedBy(blocked: Set<Write>): Set<Held> {
    const kept = new Set<Held>()
    for (let size = 0; size < blocked.size; ) {
      size = blocked.size
      const names = new Set<string>()
      for (const each of this.held) {
        const { version, write } = each
        if (!names.has(version.name) && !(write !== undefined && blocked.has(write))) continue
        kept.add(each)
        names.add(version.name)
        if (write !== undefined && !write.isUnblocked) blocked.add(write)
      }
    }
    return kept
  }

  private writeOf({ writeId: id, count }: WriteMark): Write {
    let write = this.waiting.get(id) ?? this.released.get(id)
    if (write === undefined) {
      write = { id, missing: count, hasSkipped: false, isUnblocked: false }
      this.waiting.set(id, write)
    }
    return write
  }

  private markReleased(write: Write): void {
    if (!this.waiting.delete(write.id)) return
    write.isUnblocked = true
    this.released.set(write.id, write)
    if (this.released.size > RELEASED_MAX) forgetOlderHalf(this.released)
  }
}

/** Evicts half at a time, because each new iterator of a Map scans its deleted slots again. */
export function forgetOlderHalf(map: Map<string, unknown>): void {
  const size = map.size / 2
  for (const key of map.keys()) {
    if (map.size <= size) return
    map.delete(key)
  }
}
