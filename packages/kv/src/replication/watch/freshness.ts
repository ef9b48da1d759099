import { heldAtLeastMs } from '@cassiopeia/protocol'

/** The rules of a feed's scope. */
export interface FreshnessRules {
  /** Whether every acknowledged write has reached at least one member that passes `isKnown`. */
  coversWrites(isKnown: (id: string) => boolean): boolean
  /**
   * Returns the time up to which no replicas that the feed does not know have acknowledged writes.
   * @param hasAnswered Also passes members that have lost changes: they still report their map.
   * @param neededMs The time up to which they have answered.
   * @returns Infinity if the answers themselves prove that.
   */
  knownUntilMs(hasAnswered: (id: string) => boolean, neededMs: number): number
}

/** What a *feed*, which polls the members' journals of changes, knows about one member. */
interface Witness {
  /** The member has sent all changes that it had stored by this time, except for lost ones. */
  coveredMs: number
  /** The end of the latest time span for which the member has lost its changes. */
  lostUntilMs: number
  /** The member's wall clock minus this node's monotonic clock. Undefined if it is silent. */
  offsetMs: number | undefined
}

/** A member's answer to a request for its changes. */
export interface JournalAnswer {
  readonly askedMs: number
  /** Whether the answer has reached its size limit, so that more changes may be waiting. */
  readonly isPartial: boolean
  readonly waitedMs?: number | undefined
  readonly wallMs?: number | undefined
}

/** Every member answers within this time, unless something is wrong with it. */
const USUAL_LAG_MS = 2_500
/** If no other member supplies a member's lost changes in this time, the watchers are told. */
const UNCOVERED_MS_MAX = 15_000
const NEVER = Number.NEGATIVE_INFINITY

/**
 * Finds the time up to which a feed has seen every acknowledged write. Times are those of this
 * node's monotonic clock. Pure.
 *
 * A write that was acknowledged before T is in the journals of a quorum before T. So the feed has
 * seen it once at least one member of every quorum has sent its journal up to T. An answer covers a
 * journal up to the time when the request was sent, plus the time for which the member held the
 * request. The time of the answer's arrival proves nothing: it may have been in flight for long. An
 * answer that has reached its size limit covers no further time.
 *
 * A member that has lost part of its journal does not count until the other members have sent that
 * time span, or the watchers have got a gap, which tells them that changes may be missing.
 */
export class Freshness {
  /** The feed has seen every write that was acknowledged before this time. */
  seenMs = NEVER
  private readonly witnesses = new Map<string, Witness>()

  constructor(private readonly rules: FreshnessRules) {}

  onAnswer(id: string, answer: JournalAnswer, nowMs: number): void {
    const witness = this.witness(id)
    const { askedMs, isPartial, waitedMs, wallMs } = answer
    const coveredMs = Math.min(nowMs, askedMs + heldAtLeastMs(waitedMs))
    if (!isPartial) witness.coveredMs = Math.max(witness.coveredMs, coveredMs)
    witness.offsetMs = typeof wallMs === 'number' ? wallMs - nowMs : undefined
  }

  onSilence(id: string): void {
    this.witness(id).offsetMs = undefined
  }

  onLoss(id: string, nowMs: number): void {
    this.witness(id).lostUntilMs = nowMs
  }

  /** Call it when the watchers get a gap. The gap covers all losses so far. */
  onGap(): void {
    for (const witness of this.witnesses.values()) witness.lostUntilMs = NEVER
  }

  onLeft(id: string): void {
    this.witnesses.delete(id)
  }

  /** Whether a member has lost changes that neither the others' journals nor a gap has covered. */
  hasOpenLoss(id: string): boolean {
    return (this.witnesses.get(id)?.lostUntilMs ?? NEVER) > this.seenMs
  }

  /** Whether a loss has kept `seenMs` from advancing for too long. */
  isStuck(nowMs: number): boolean {
    return [...this.witnesses.values()].some(
      ({ lostUntilMs }) => lostUntilMs > this.seenMs && lostUntilMs < nowMs - UNCOVERED_MS_MAX,
    )
  }

  /** Advances `seenMs` to the time that all of these members have covered. This is cheap. */
  advanceByAll(ids: Iterable<string>): void {
    let leastMs = Number.POSITIVE_INFINITY
    for (const id of ids) leastMs = Math.min(leastMs, this.coveredBy(id))
    if (Number.isFinite(leastMs)) this.seenMs = Math.max(this.seenMs, leastMs)
  }

  /**
   * Advances `seenMs` without waiting for members that lag. This may have to examine the replicas
   * of every partition. So it is done only if `seenMs` lags more than usual, or is before
   * `wantedMs`, the time for which a watcher waits.
   */
  advanceByQuorums(nowMs: number, wantedMs: number): void {
    if (this.seenMs > nowMs - USUAL_LAG_MS && this.seenMs >= wantedMs) return
    const times = [...this.witnesses.values()]
      .map(({ coveredMs }) => coveredMs)
      .sort((a, b) => b - a)
    for (const ms of times) {
      if (ms <= this.seenMs) return
      if (!this.rules.coversWrites((id) => this.coveredBy(id) >= ms)) continue
      const hasAnswered = (id: string) => (this.witnesses.get(id)?.coveredMs ?? NEVER) >= ms
      const knownMs = Math.min(ms, this.rules.knownUntilMs(hasAnswered, ms))
      this.seenMs = Math.max(this.seenMs, knownMs)
    }
  }

  /**
   * The median of the members' wall clocks, so that one wrong clock changes nothing. Clients use it
   * to expire keys. With an even number of members it is the earlier of the two middle times,
   * because expiring a key late does less harm than expiring it early.
   */
  wallMs(nowMs: number): number | undefined {
    const offsets = [...this.witnesses.values()].flatMap(({ offsetMs }) => offsetMs ?? [])
    const median = offsets.sort((a, b) => a - b)[(offsets.length - 1) >> 1]
    return median === undefined ? undefined : Math.floor(nowMs + median)
  }

  private coveredBy(id: string): number {
    const witness = this.witnesses.get(id)
    return witness === undefined || witness.lostUntilMs > this.seenMs ? NEVER : witness.coveredMs
  }

  private witness(id: string): Witness {
    const known = this.witnesses.get(id)
    if (known !== undefined) return known
    const witness = { coveredMs: NEVER, lostUntilMs: NEVER, offsetMs: undefined }
    this.witnesses.set(id, witness)
    return witness
  }
}

/** A span of time for which a node no longer knows its changes. */
interface Loss {
  readonly node: string
  readonly fromMs: number
  readonly toMs: number
}

/** Losses are remembered for this long, because later ones may overlap with them. */
const MEMORY_MS = 600_000

/**
 * Remembers when nodes have lost their changes, because they have restarted or their journals have
 * overflowed. Other nodes may still know these changes. Pure.
 */
export class JournalLosses {
  private losses: Loss[] = []

  /** Adds a loss. @returns all nodes with an overlapping loss, including `node`. */
  add(node: string, fromMs: number, toMs: number): ReadonlySet<string> {
    this.losses = this.losses.filter((each) => each.toMs > toMs - MEMORY_MS)
    this.losses.push({ node, fromMs, toMs })
    return new Set(this.losses.filter((each) => each.toMs >= fromMs).map((each) => each.node))
  }
}
