import type { Ports, Timer } from '@cassiopeia/env'
import {
  EXPIRY_MS_MAX,
  KeyMap,
  keptForMs,
  type LockLine,
  type LockLineEntry,
  overdueMs,
} from '@cassiopeia/protocol'

/**
 * Decides when nodes remove an entry from a lock's line. A member counts on its entry for `ttlMs`
 * from the moment at which it *sent* its last heartbeat. Any node sees that heartbeat later. So an
 * entry may go once its `beat` has stayed the same for `ttlMs` after a node saw it. Two clocks
 * measure this:
 *
 * 1. The wall clock. The entry stores when its `beat` was first seen, and each edit on any node
 *    removes overdue entries (`withoutOverdue`). Wall clocks differ, so this rule waits
 *    `CLOCKS_APART_MS` longer. The key expires when the last entry is overdue.
 * 2. The monotonic clock of the node that has edited the line, which needs no margin. `LineSweeper`
 *    uses it for lines in which a member may be waiting, and also applies rule 1 on time.
 */

/** The expiry time of the key. @param line A result of `withoutOverdue`. */
export function expiryOf(line: LockLine, wallMs: number): number {
  const lastMs = line.entries.reduce((ms, each) => Math.max(ms, overdueMs(each)), 0)
  return Math.min(Math.ceil(lastMs || wallMs + keptForMs(line)), EXPIRY_MS_MAX)
}

/** Whether no heartbeat or new join lies between two versions of an entry. */
function isUnchanged(before: LockLineEntry | undefined, now: LockLineEntry): boolean {
  return before?.beat === now.beat && before.seen?.[1] === now.seen?.[1]
}

/** A line is examined this long after an edit, so a busy line is not examined for each edit. */
const EXAMINE_MS = 50
/** The pause after a sweep that has failed, and the longest pause of all. */
const PAUSE_MS = { failed: 1_000, max: 3_600_000 }

interface Watched {
  readonly key: Buffer
  line: LockLine
  /** By id: each entry as it was last examined, and when it ends by the monotonic clock. */
  entries: Map<string, { readonly entry: LockLineEntry; readonly endMs: number }>
  timer: Timer | undefined
  dueMs: number
}

/** Removes the entries that `isDead` selects, and reports the line to `LineSweeper.note`. */
type Sweep = (key: Buffer, isDead: (entry: LockLineEntry) => boolean) => Promise<unknown>

/** Applies rule 2. It holds each line that this node has last seen with a possible waiter. */
export class LineSweeper {
  private readonly watched = new KeyMap<Watched>()
  private closed = false

  constructor(
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
    private readonly sweep: Sweep,
  ) {}

  /** @param line A result of `withoutOverdue` that a round has decided. */
  note(key: Buffer, line: LockLine | null | undefined): void {
    const name = key.toString('latin1')
    let watched = this.watched.get(name)
    // A lone party of a barrier waits too. If it dies, the next party must not pass with it.
    if (this.closed || !line || (line.entries.length < 2 && line.entries[0]?.seats !== 0)) {
      watched?.timer?.cancel()
      this.watched.delete(name)
      return
    }
    watched ??= { key: Buffer.from(key), line, entries: new Map(), timer: undefined, dueMs: 0 }
    watched.line = line
    this.watched.set(name, watched)
    this.examineWithin(watched, EXAMINE_MS)
  }

  close(): void {
    this.closed = true
    for (const { key } of [...this.watched.values()]) this.note(key, undefined)
  }

  private examineWithin(watched: Watched, ms: number): void {
    const dueMs = this.ports.clock.monotonicMs() + ms
    if (watched.timer !== undefined && watched.dueMs <= dueMs) return
    watched.timer?.cancel()
    watched.dueMs = dueMs
    watched.timer = this.ports.timers.after(ms, () => this.examine(watched))
  }

  private examine(watched: Watched): void {
    const [nowMs, wallMs] = [this.ports.clock.monotonicMs(), this.ports.clock.wallMs()]
    const entries: Watched['entries'] = new Map()
    let leftMs = PAUSE_MS.max
    for (const entry of watched.line.entries) {
      const known = watched.entries.get(entry.id)
      const endMs = isUnchanged(known?.entry, entry) ? known!.endMs : nowMs + entry.ttlMs
      entries.set(entry.id, { entry, endMs })
      leftMs = Math.min(leftMs, endMs - nowMs, overdueMs(entry) - wallMs)
    }
    watched.entries = entries
    watched.timer = undefined
    if (leftMs > 0) {
      this.examineWithin(watched, Math.ceil(leftMs))
      return
    }
    const isDead = (entry: LockLineEntry): boolean => {
      const known = entries.get(entry.id)
      return isUnchanged(known?.entry, entry) && known!.endMs <= nowMs
    }
    this.sweep(watched.key, isDead).catch(() => {
      if (this.watched.get(watched.key.toString('latin1')) !== watched) return
      // Once the key has expired, there is nothing left to remove.
      if (expiryOf(watched.line, wallMs) <= wallMs) this.note(watched.key, undefined)
      else this.examineWithin(watched, PAUSE_MS.failed)
    })
  }
}
