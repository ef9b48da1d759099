import type { Tuning } from '@cassiopeia/env'
import { STAMP_BYTES, stampMs } from '@cassiopeia/protocol'

/** Keys are hashed into this many slots, so a key may seem contended because another is. */
const SLOTS = 4_096
/** How long a key counts as contended after two nodes have changed it at the same time. */
const CONTENDED_MS = 10_000
/** If a ballot older than this is refused, that is no sign of a concurrent change. */
const BALLOT_AGE_MS_MAX = 5_000
/** The second half of a stamp names the node that has made it. */
const TAG_AT = STAMP_BYTES / 2

/**
 * Whether the refusal of a Paxos round shows that another node is changing the key at the same
 * time. A refusal shows no such thing if its cause is a plain write of this node, or if the ballot
 * is old. An old ballot was promised in advance, and a replica has ended that promise since. A
 * wrong result of this function only costs time.
 * @param above The stamps that the replicas have reported with their refusals.
 */
export function showsContention(ballot: Buffer, above: readonly Buffer[], wallMs: number): boolean {
  if (wallMs - stampMs(ballot, 0) > BALLOT_AGE_MS_MAX) return false
  return above.some((stamp) => !stamp.subarray(TAG_AT).equals(ballot.subarray(TAG_AT)))
}

/** Keys that several nodes have recently changed at the same time. */
export class ContendedKeys {
  private readonly untilMs: Float64Array
  private readonly contendedMs: number
  private lastUntilMs = 0

  constructor(tuning: Tuning) {
    this.untilMs = new Float64Array(tuning.threshold('paxos.contended-slots', SLOTS, 1))
    this.contendedMs = tuning.threshold('paxos.contended-ms', CONTENDED_MS, 100)
  }

  note(hash: number, nowMs: number): void {
    this.lastUntilMs = nowMs + this.contendedMs
    this.untilMs[hash % this.untilMs.length] = this.lastUntilMs
  }

  hasAny(nowMs: number): boolean {
    return this.lastUntilMs > nowMs
  }

  has(hash: number, nowMs: number): boolean {
    return this.untilMs[hash % this.untilMs.length]! > nowMs
  }
}

/** The window of time in which `BusyKeys` counts a key's changes. */
const WINDOW_MS = 1_000
/** Across datacenters, the window lasts at least this many round trips, so several rounds fit. */
const WINDOW_TRIPS = 16

/**
 * Finds keys that this node changes again and again. For these, replicas promise the next ballot in
 * advance, so that the next Paxos round can skip its prepare phase.
 */
export class BusyKeys {
  private readonly sinceMs = new Float64Array(SLOTS)
  private readonly changes = new Uint32Array(SLOTS)
  /** The hash of the key that each slot counts, so that changes of other keys do not add up. */
  private readonly hashes = new Uint32Array(SLOTS)

  /** @param changesMin A key with this many changes within the window is busy. */
  constructor(private readonly changesMin: number) {}

  /** Counts a change. @returns whether more changes of the key are likely. */
  note(hash: number, nowMs: number, tripMs = 0): boolean {
    const slot = hash % SLOTS
    const isOld = nowMs - this.sinceMs[slot]! > Math.max(WINDOW_MS, WINDOW_TRIPS * tripMs)
    if (isOld || this.hashes[slot] !== hash >>> 0) {
      this.hashes[slot] = hash
      this.sinceMs[slot] = nowMs
      this.changes[slot] = 0
    }
    this.changes[slot]! += 1
    return this.changes[slot]! >= this.changesMin
  }
}
