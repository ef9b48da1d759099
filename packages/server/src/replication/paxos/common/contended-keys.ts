import type { Tuning } from '@cassiopeia/env'
import { STAMP_BYTES, stampMs } from '@cassiopeia/protocol'

/**
 * Keys share a slot by their hash, so a key may count as contended because another one is.
 */
const SLOTS = 4_096
/** How long a key counts as contended after two changes of it have conflicted. */
const CONTENDED_MS = 10_000
/** The refusal of an older ballot than this is no sign of a concurrent change. */
const BALLOT_AGE_MS_MAX = 5_000
/** The second half of a stamp names the node that has made it. */
const TAG_AT = STAMP_BYTES / 2

/**
 * Whether the refusal of a Paxos round shows that another node changes the key at the same time.
 * Two other causes are ruled out: a plain write of this node, and a ballot that was promised in
 * advance but has been ended by a replica since. A wrong answer only costs time.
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

const WINDOW_MS = 1_000
/** Across datacenters, the window lasts at least this many round trips, so several rounds fit. */
const WINDOW_TRIPS = 16

/**
 * Finds keys that this node changes again and again. For these, replicas promise the next ballot in
 * advance, which saves the next Paxos round its prepare.
 */
export class BusyKeys {
  private readonly sinceMs = new Float64Array(SLOTS)
  private readonly changes = new Uint32Array(SLOTS)
  /** The key that each slot counts. Otherwise many keys that change once would look busy. */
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
