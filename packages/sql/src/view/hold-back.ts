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
  /** The number of its first version. */
  readonly number: number
  /** How many of the write's rows have not arrived yet. */
  missing: number
  /** When its first and its latest row arrived. The latter is capped: see `PROGRESS_MS_MAX`. */
  readonly firstMs: number
  lastMs: number
  /** Whether one of its rows has replaced a version that never arrived. */
  hasSkipped: boolean
  /** Whether no more rows are awaited: a barrier has passed, or some rows are released. */
  isEnded: boolean
}

interface Held {
  readonly version: RowVersion
  readonly write: Write | undefined
  /** How many versions were added before it. */
  readonly number: number
}

/** How many writes are remembered after their first rows were released, for their late rows. */
const RELEASED_MAX = 20_000
/** New rows put off a write's barrier for at most this long. An import's rows may trickle in. */
const PROGRESS_MS_MAX = 750
/** The memory that a held version takes besides its key, its value and the value's fields. */
const HELD_BYTES = 200

/**
 * Holds back the rows of a write until all have arrived, and then releases them, so that they
 * become visible together. Each row has a `WriteMark` with the write's id and row count. Pure.
 *
 * A version waits (1) while its write is incomplete, (2) while an earlier version of its key waits,
 * and (3) while another row of its write waits. Without rule 2, a later write could show a row that
 * includes the effect of an earlier write whose other rows are still hidden.
 *
 * Counting is not always enough. A *barrier* (`barriers.ts`) then proves that each write which had
 * a row here when the barrier began is complete: all its keys have arrived in its version or a
 * later one.
 *
 * 4. A row may not come: its write's node was lost before it unlocked that key, or the view may not
 *    read the key. A barrier ends the wait of rule 1. Time alone never does.
 * 5. The mirror may *skip* a version, as in a gap. The key's next version then stands for a write
 *    whose other rows are unknown. So the view *freezes*: nothing is released until a barrier has
 *    passed without a new skip. Those rows have arrived by then, so everything that has arrived is
 *    released in one step, as soon as rules 1 to 3 allow that.
 *
 * A *local* view follows a datacenter outside the home, which gets only the last of a busy key's
 * versions, and no locks. Its barrier is merely a pause, so it cannot keep rule 5. A skip holds
 * back only the write that reveals it.
 *
 * Rejected: marks that list the write's keys. The list of a skipped version would be lost with it.
 */
export class HoldBack {
  /** The first `releasedCount` versions that were added have all been released. */
  releasedCount = 0
  addedCount = 0
  skips = 0
  /** An estimate of the memory that the held versions take. */
  bytes = 0
  /** The first `cutCount` versions must be released in one step. Infinity until a barrier. */
  private cutCount = 0
  private held: Held[] = []
  private readonly waiting = new Map<string, Write>()
  private readonly released = new Map<string, Write>()
  /** The stamp of the last held version of each key. */
  private stamps = new Map<string, StampText>()

  /** @param freezes Whether rule 5 applies. */
  constructor(private readonly freezes: boolean) {}

  get isFrozen(): boolean {
    return this.releasedCount < this.cutCount
  }

  /** Whether no barrier has passed since the last skip. */
  get needsBarrier(): boolean {
    return this.cutCount === Number.POSITIVE_INFINITY
  }

  /**
   * Returns the earliest time since which an incomplete write has got no row. Infinity if there is
   * no such write.
   * @param count Only writes with a row among this many first versions are considered.
   */
  stalledMs(count = this.addedCount): number {
    let sinceMs = Number.POSITIVE_INFINITY
    for (const write of this.waiting.values()) {
      if (write.number < count && isIncomplete(write)) sinceMs = Math.min(sinceMs, write.lastMs)
    }
    return sinceMs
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
    const write = mark && this.writeOf(mark, nowMs)
    if (write !== undefined) {
      write.missing -= 1
      write.lastMs = Math.min(nowMs, write.firstMs + PROGRESS_MS_MAX)
      if (mark!.replaced > (this.stamps.get(name) ?? shown ?? '')) {
        write.hasSkipped = true
        this.onSkip()
      }
    }
    if (stamp !== undefined) this.stamps.set(name, stamp)
    this.held.push({ version, write, number: this.addedCount })
    this.addedCount += 1
    this.bytes += bytesOf(version)
  }

  onSkip(): void {
    if (!this.freezes) return
    this.skips += 1
    this.cutCount = Number.POSITIVE_INFINITY
  }

  /**
   * Call it when a barrier has passed, and `skips` has not changed since it began.
   * @param count `addedCount` when the barrier began.
   */
  onBarrier(count: number): void {
    for (const write of this.waiting.values()) write.isEnded ||= write.number < count
    if (this.needsBarrier) this.cutCount = this.addedCount
  }

  /** Releases and returns the versions that may become visible now, in order of arrival. */
  take(): RowVersion[] {
    if (this.needsBarrier) return []
    const kept = this.blockedBy(new Set([...this.waiting.values()].filter(isIncomplete)))
    for (const { number } of kept) if (number < this.cutCount) return []
    return this.takeExcept(kept)
  }

  /** Releases everything. The view must not be shown before a barrier that begins afterwards. */
  takeAll(): RowVersion[] {
    invariant(this.needsBarrier, 'a barrier follows the release of incomplete writes')
    return this.takeExcept(new Set())
  }

  private takeExcept(kept: ReadonlySet<Held>): RowVersion[] {
    const free = this.held.filter((each) => !kept.has(each))
    if (free.length === 0) return []
    this.held = this.held.filter((each) => kept.has(each))
    const releasedCount = this.held[0]?.number ?? this.addedCount
    invariant(releasedCount >= this.releasedCount, 'a released version is not held again')
    this.releasedCount = releasedCount
    this.stamps = new Map()
    for (const { version } of this.held) {
      if (version.stamp !== undefined) this.stamps.set(version.name, version.stamp)
    }
    for (const { version, write } of free) {
      this.bytes -= bytesOf(version)
      if (write !== undefined) this.markReleased(write)
    }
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
        if (write !== undefined) blocked.add(write)
      }
    }
    return kept
  }

  private writeOf({ writeId: id, count }: WriteMark, firstMs: number): Write {
    let write = this.waiting.get(id) ?? this.released.get(id)
    if (write === undefined) {
      const number = this.addedCount
      write = {
        id,
        number,
        missing: count,
        firstMs,
        lastMs: firstMs,
        hasSkipped: false,
        isEnded: false,
      }
      this.waiting.set(id, write)
    }
    return write
  }

  private markReleased(write: Write): void {
    if (!this.waiting.delete(write.id)) return
    write.isEnded = true
    this.released.set(write.id, write)
    if (this.released.size > RELEASED_MAX) forgetOlderHalf(this.released)
  }
}

function isIncomplete({ isEnded, missing, hasSkipped }: Write): boolean {
  return !isEnded && (missing > 0 || hasSkipped)
}

function bytesOf({ name, value }: RowVersion): number {
  return HELD_BYTES + name.length + 2 * (value?.bytes.length ?? 0)
}

/** Evicts half at a time, because each new iterator of a Map scans its deleted slots again. */
export function forgetOlderHalf(map: Map<string, unknown>): void {
  const size = map.size / 2
  for (const key of map.keys()) {
    if (map.size <= size) return
    map.delete(key)
  }
}
