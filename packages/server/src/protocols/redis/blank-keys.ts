/**
 * Guards the watched keys that are blank: they have neither a value nor a tombstone.
 *
 * EXEC compares versions. A blank key that is created and deleted is blank again once its tombstone
 * is purged; no other version ever returns. A tombstone stays for at least `repairLagMs`. So these
 * keys are read repeatedly, and two reads within half of that time show that no change lay between
 * them. The other half is for EXEC itself and for differences between clocks.
 *
 * Rejected: to write a tombstone at WATCH, which must remain a read; and to refuse every late EXEC,
 * because a slow client would never succeed.
 */
import type { Timer, Timers } from '@cassiopeia/env'
import { NO_STAMP } from '@cassiopeia/protocol'
import { versionIn } from '../../services/keys/key-operation'

export const BLANK_VERSION = versionIn({ value: undefined, changed: NO_STAMP })

/** Half of the default lag. With a shorter gap, ordinary delays would make EXEC fail. */
const GAP_MS_MIN = 5_000
/** A key is read this many times within the gap, so that some reads may fail. */
const READS_PER_GAP = 4

export interface BlankKeyParts {
  readonly timers: Timers
  readonly repairLagMs: number
  nowMs(): number
  versionOf(key: Buffer): Promise<string>
  /** Calls `run` for each name, a bounded number at a time. */
  forEach(names: readonly string[], run: (name: string) => Promise<void>): Promise<unknown>
}

export class BlankKeys {
  /** When the last read began that found each key blank, by the key's bytes as a latin1 string. */
  private readonly readMs = new Map<string, number>()
  private readonly gapMsMax: number
  private timer: Timer
  private isClosed = false
  private isInDoubt = false

  constructor(private readonly parts: BlankKeyParts) {
    this.gapMsMax = Math.max(GAP_MS_MIN, parts.repairLagMs / 2)
    this.timer = this.planReads()
  }

  /** @param readMs When the read began that found the key blank. */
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
  }

  private isOverdue(name: string): boolean {
    return this.parts.nowMs() - this.readMs.get(name)! > this.gapMsMax
  }

  private planReads(): Timer {
    return this.parts.timers.after(this.gapMsMax / READS_PER_GAP, () => void this.readAll())
  }

  private async readAll(): Promise<void> {
    // A key whose read fails keeps its time, and is overdue unless a later read succeeds.
    await this.parts.forEach([...this.readMs.keys()], (name) => this.read(name)).catch(() => {})
    if (!this.isClosed && !this.mayHaveChanged()) this.timer = this.planReads()
  }

  private async read(name: string): Promise<void> {
    if (this.isClosed || this.isInDoubt) return
    const beganMs = this.parts.nowMs()
    const version = await this.parts.versionOf(Buffer.from(name, 'latin1'))
    if (version !== BLANK_VERSION || this.isOverdue(name)) this.isInDoubt = true
    else this.readMs.set(name, beganMs)
  }
}
