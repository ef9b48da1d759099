/**
 * Guards the WATCHed keys that are blank: they have neither a value nor a tombstone.
 *
 * EXEC detects a change by comparing versions. But a blank key that is created and deleted is blank
 * again once its tombstone is purged, so EXEC could miss the change. Only the blank version can
 * recur like this. A tombstone stays for at least `repairLagMs`. So blank keys are read repeatedly:
 * if two reads within half of that time find a key blank, the key did not change between them. The
 * other half is a margin for EXEC itself and for clock skew.
 *
 * `RereadKeys` limits how many keys a node rereads. If it stops a connection's reads, that
 * connection still has half of `repairLagMs` for its EXEC. A later EXEC answers null.
 *
 * Rejected:
 * - Writing a tombstone at WATCH: WATCH must remain a read.
 * - Refusing every late EXEC: a slow client would never succeed.
 */
import type { Timer, Timers } from '@cassiopeia/env'
import { versionIn } from '@cassiopeia/kv'
import { invariant, KeyMap, NO_STAMP } from '@cassiopeia/protocol'

export const BLANK_VERSION = versionIn({ value: undefined, changed: NO_STAMP })

/**
 * Two reads of a key may be half of `repairLagMs` apart. This is a floor for that allowed gap, and
 * half of the default `repairLagMs`. With a smaller gap, ordinary delays would make EXEC fail.
 */
const GAP_MS_MIN = 5_000
/** A key is read this many times per allowed gap, so that a few failed reads do no harm. */
const READS_PER_GAP = 4

/** A node rereads at most this many keys. On three nodes that costs about 1/3 of a core. */
export const REREAD_KEYS_MAX = 10_000

/**
 * Counts the keys that a node rereads, for each watcher (the `BlankKeys` of one connection). One
 * watcher may use half of `REREAD_KEYS_MAX`. At the limit, the oldest watchers are closed first,
 * because they may be abandoned WATCHes that never get an EXEC. Pure.
 */
export class RereadKeys {
  /** How many keys each watcher has, the oldest first. */
  private readonly counts = new Map<BlankKeys, number>()
  private total = 0

  /** Call it before each batch of reads. Closes watchers over the limit, maybe `watcher` too. */
  count(watcher: BlankKeys, keys: number): void {
    this.total += keys - (this.counts.get(watcher) ?? 0)
    this.counts.set(watcher, keys)
    if (keys > REREAD_KEYS_MAX / 2) watcher.close()
    for (const oldest of this.counts.keys()) {
      if (this.total <= REREAD_KEYS_MAX) break
      oldest.close()
    }
    invariant(this.total <= REREAD_KEYS_MAX, 'a closed watcher is not counted')
  }

  forget(watcher: BlankKeys): void {
    this.total -= this.counts.get(watcher) ?? 0
    this.counts.delete(watcher)
  }
}

export interface BlankKeyParts {
  readonly timers: Timers
  readonly rereadKeys: RereadKeys
  readonly repairLagMs: number
  nowMs(): number
  versionOf(key: Buffer): Promise<string>
  /** Calls `run` for each name, a bounded number at a time. */
  forEach(names: readonly string[], run: (name: string) => Promise<void>): Promise<unknown>
}

export class BlankKeys {
  /** By key, as a latin1 string: the start of the last read that found the key blank. */
  private readonly readMs = new KeyMap<number>()
  private readonly gapMsMax: number
  private timer: Timer
  private isClosed = false
  private isInDoubt = false

  constructor(private readonly parts: BlankKeyParts) {
    this.gapMsMax = Math.max(GAP_MS_MIN, parts.repairLagMs / 2)
    this.timer = this.planReads()
  }

  /** @param readMs The start time of the read that found the key blank. */
  add(name: string, readMs: number): void {
    this.readMs.set(name, readMs)
  }

  /** Whether a key has changed, or could not be read in time. Also valid after `close`. */
  mayHaveChanged(): boolean {
    return this.isInDoubt || [...this.readMs.keys()].some((name) => this.isOverdue(name))
  }

  /** Ends the reads. May be called twice. */
  close(): void {
    this.isClosed = true
    this.timer.cancel()
    this.parts.rereadKeys.forget(this)
  }

  private isOverdue(name: string): boolean {
    return this.parts.nowMs() - this.readMs.get(name)! > this.gapMsMax
  }

  private planReads(): Timer {
    return this.parts.timers.after(this.gapMsMax / READS_PER_GAP, () => void this.readAll())
  }

  private async readAll(): Promise<void> {
    this.parts.rereadKeys.count(this, this.readMs.size)
    if (this.isClosed) return
    // A failed read leaves `readMs` as it is, so the key gets overdue unless a later read works.
    await this.parts.forEach([...this.readMs.keys()], (name) => this.read(name)).catch(() => {})
    if (this.isClosed || this.mayHaveChanged()) this.close()
    else this.timer = this.planReads()
  }

  private async read(name: string): Promise<void> {
    if (this.isClosed || this.isInDoubt) return
    const beganMs = this.parts.nowMs()
    const version = await this.parts.versionOf(Buffer.from(name, 'latin1'))
    if (version !== BLANK_VERSION || this.isOverdue(name)) this.isInDoubt = true
    else this.readMs.set(name, beganMs)
  }
}
