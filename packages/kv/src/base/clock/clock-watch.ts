/** A node's report of its clocks. */
export interface ClockReading {
  readonly wallMs: number
  /** The node's stamp time, by which it issues and checks stamps. Usually equal to `wallMs`. */
  readonly stampTimeMs: number
}

/** Parses the clocks in a peer's message, which omits a stamp time equal to the wall clock. */
export function parseClocks(message: unknown): ClockReading | undefined {
  const { wallMs, stampTimeMs = wallMs } = (message ?? {}) as Partial<ClockReading>
  if (!Number.isFinite(wallMs) || !Number.isFinite(stampTimeMs)) return undefined
  return { wallMs: wallMs!, stampTimeMs: stampTimeMs! }
}

/** A peer read its clocks somewhere in this interval, measured on this node's monotonic clock. */
export interface ReadBetween {
  readonly earliestMs: number
  readonly latestMs: number
}

/** Returns a lower bound for a peer's clocks, `ms` milliseconds after the given reading. */
export function readingAfter({ wallMs, stampTimeMs }: ClockReading, ms: number): ClockReading {
  const laterMs = wallMs + ms
  return { wallMs: laterMs, stampTimeMs: Math.max(stampTimeMs, laterMs) }
}

interface Peer {
  readonly nodeId: string
  /** The peer's wall clock minus this node's monotonic clock, which no jump here changes. */
  readonly offsetMs: number
  /** By how much the peer's wall clock is ahead of this node's. */
  readonly wallAheadMs: number
  /** By how much this node's stamp time is ahead of the peer's. */
  readonly aheadMs: number
  /** The peer's wall clock was never set, so its report is ignored. */
  readonly isUnset: boolean
}

/** The lanes of a machine read one clock, so they have one vote together. */
export interface SharedClocks {
  /** The id of this node's machine. */
  readonly own: string
  /** The id of each member's machine, by the member's id. */
  readonly machines: ReadonlyMap<string, string>
}

/** How this node's wall clock differs from most others. */
export interface ClockVerdict {
  /**
   * Milliseconds by which this node's wall clock is ahead of most others; negative if it is behind.
   */
  readonly aheadMs: number
  /**
   * False if as many clocks agree with this node's clock as disagree. In such a tie, the clock that
   * is ahead counts as wrong.
   */
  readonly isCertain: boolean
}

/**
 * Compares this node's clocks with those that the other nodes report. Pure.
 *
 * A clock that is ahead of most others counts as wrong, even if it shows the real time. The other
 * replicas would refuse cells with stamps from that clock, while the node that issued the stamps
 * would keep the cells. The replicas would then differ.
 */
export class ClockWatch {
  /**
   * Milliseconds by which this node's stamp time is ahead of that of most peers; negative if it is
   * behind; 0 without reports.
   */
  aheadMs = 0
  /** Undefined while this node's wall clock is right, as far as the reports show. */
  verdict: ClockVerdict | undefined
  /**
   * Whether fewer than half of the peers have reported since the start, or since this node's clock
   * has jumped. Peers whose clocks were never set do not count.
   */
  isAwaiting = false
  /**
   * The lower and upper median of all known wall clocks, including this node's, as offsets from
   * this node's clock. Both are the same if the number of clocks is odd.
   */
  private middle = { lowerMs: 0, upperMs: 0 }
  /** The number of other nodes. */
  private others = 0
  /** Whether the wall clock has jumped since the node started. */
  jumped = false
  /** The latest report is the last. */
  private readonly peers = new Map<string, Peer>()
  private shared: SharedClocks | undefined
  /** Whether this node's own clock was never set. */
  private isUnset = false

  /**
   * @param peers The number of other nodes.
   * @param toleranceMs Stamps that are further ahead are refused.
   * @param earliestMs A wall clock that shows an earlier time was never set.
   */
  constructor(
    peers: number,
    private readonly toleranceMs: number,
    private readonly earliestMs = 0,
  ) {
    this.expect(peers)
  }

  /** Sets the number of other clocks from which reports are expected. */
  expect(peers: number, shared?: SharedClocks): void {
    this.others = Math.max(0, peers)
    this.shared = shared
    this.update()
  }

  get hasPeers(): boolean {
    return this.others > 0
  }

  /** Drops the reports of nodes that are no longer members. */
  keepOnly(isMember: (peer: string) => boolean): void {
    const gone = [...this.peers.keys()].filter((peer) => !isMember(peer))
    for (const peer of gone) this.peers.delete(peer)
    if (gone.length > 0) this.update()
  }

  /**
   * Records a peer's report of its clocks. The report counts until this node's clock jumps, even if
   * the peer has gone.
   *
   * A delayed report looks like the report of a slow clock. So a report is ignored if its delay
   * alone could make the peer seem too far behind; the peer's earlier report then stays.
   *
   * @param theirs A lower bound for what the peer's clocks show now.
   * @param doubtMs How much later the peer's clocks may be, because the report's delay is
   * uncertain.
   * @returns the peer's stamp time if this node must continue from there. Usually undefined.
   */
  observe(
    peer: string,
    theirs: ClockReading,
    own: ClockReading & { readonly monotonicMs?: number },
    doubtMs = 0,
    nodeId = peer,
  ): number | undefined {
    const offsetMs = theirs.wallMs - (own.monotonicMs ?? 0)
    const wallAheadMs = theirs.wallMs - own.wallMs
    const aheadMs = own.stampTimeMs - theirs.stampTimeMs
    const isUnset = theirs.wallMs < this.earliestMs
    this.isUnset = own.wallMs < this.earliestMs
    const isInDoubt = this.isInDoubt(-wallAheadMs, doubtMs) || this.isInDoubt(aheadMs, doubtMs)
    if (isUnset || !isInDoubt) {
      this.peers.delete(peer)
      this.peers.set(peer, { nodeId, offsetMs, wallAheadMs, aheadMs, isUnset })
    }
    this.update()
    if (isUnset || !this.mustFollow(theirs, own) || !this.isRight(wallAheadMs)) return undefined
    return theirs.stampTimeMs
  }

  /** Drops all reports, because this node's clock has jumped. */
  restart(): void {
    this.jumped = true
    this.peers.clear()
    this.update()
  }

  /** Call it when this node's stamp time has jumped forward by `ms`, and its wall clock has not. */
  moved(ms: number): void {
    for (const [name, peer] of this.peers) {
      this.peers.set(name, { ...peer, aheadMs: peer.aheadMs + ms })
    }
    this.update()
  }

  /**
   * The highest `Peer.offsetMs` that half of the peers have reached. With this node they are a
   * majority. A peer that has not reported counts as behind, and an unset clock does not count.
   */
  get majorityOffsetMs(): number {
    const votes = this.votes()
    const offsets = votes.filter(({ isUnset }) => !isUnset).map(({ offsetMs }) => offsetMs)
    const silent = Math.max(0, this.others - votes.length)
    const required = Math.ceil((offsets.length + silent) / 2)
    if (required === 0) return Number.POSITIVE_INFINITY
    return offsets.sort((a, b) => b - a)[required - 1] ?? Number.NEGATIVE_INFINITY
  }

  /** Whether a peer's clock is wrong, as far as this node knows. Such a peer refuses requests. */
  isWrong(peer: string): boolean {
    const report = this.peers.get(peer)
    if (report === undefined) return false
    const { lowerMs, upperMs } = this.middle
    const limitMs = this.toleranceMs / 2
    const { isUnset, wallAheadMs } = report
    return isUnset || wallAheadMs > upperMs + limitMs || wallAheadMs < lowerMs - limitMs
  }

  /** Whether a peer seems too far behind, but the report's delay could explain that. */
  private isInDoubt(behindMs: number, doubtMs: number): boolean {
    const limitMs = this.toleranceMs / 2
    return behindMs > limitMs && behindMs - doubtMs <= limitMs
  }

  /**
   * Whether this node must follow the peer, that is, advance its own stamp time to the peer's.
   * Otherwise it would refuse the peer's stamps. There are two cases:
   *
   * - The peer's wall clock was ahead and has been corrected, but its stamp time is still ahead.
   *   The peer issues no stamps until the other nodes have followed. So they must follow even if
   *   its lead is well below the tolerance.
   * - This node's clock is behind. The node then serves no clients, but must still accept writes as
   *   a replica.
   */
  private mustFollow(theirs: ClockReading, own: ClockReading): boolean {
    const leastMs = this.toleranceMs / 4
    const isBehind = this.isUnset || (this.verdict?.aheadMs ?? 0) < 0
    return (
      theirs.stampTimeMs - own.stampTimeMs > leastMs &&
      (isBehind || theirs.stampTimeMs - theirs.wallMs > leastMs)
    )
  }

  /** Whether a peer's wall clock, given as an offset from ours, is not far above the median. */
  private isRight(wallAheadMs: number): boolean {
    return wallAheadMs - this.middle.lowerMs <= this.toleranceMs / 2
  }

  /** Requests read these results, so their cost must not grow with the number of peers. */
  private update(): void {
    const votes = this.votes()
    const timed = votes.filter(({ isUnset }) => !isUnset)
    const unset = votes.length - timed.length
    this.isAwaiting = timed.length < (this.others - unset) / 2
    this.middle = this.middleOf(timed)
    const ahead = timed.map(({ aheadMs }) => aheadMs)
    ahead.sort((a, b) => b - a)
    this.aheadMs = ahead[Math.floor(ahead.length / 2)] ?? 0
    this.verdict = this.judge()
  }

  private judge(): ClockVerdict | undefined {
    const limitMs = this.toleranceMs / 2
    const { lowerMs, upperMs } = this.middle
    if (lowerMs > limitMs) return { aheadMs: -lowerMs, isCertain: true }
    if (upperMs < -limitMs) return { aheadMs: -upperMs, isCertain: true }
    return lowerMs < -limitMs ? { aheadMs: -lowerMs, isCertain: false } : undefined
  }

  private middleOf(timed: readonly Peer[]): ClockWatch['middle'] {
    const walls = timed.map((peer) => peer.wallAheadMs)
    if (!this.isUnset) walls.push(0)
    walls.sort((a, b) => a - b)
    const lowerMs = walls[Math.floor((walls.length - 1) / 2)] ?? 0
    return { lowerMs, upperMs: walls[Math.floor(walls.length / 2)] ?? 0 }
  }

  /** The latest report of each other machine. */
  private votes(): Peer[] {
    const { peers, shared } = this
    if (shared === undefined) return [...peers.values()]
    const latest = new Map<string, Peer>()
    for (const each of peers.values())
      latest.set(shared.machines.get(each.nodeId) ?? each.nodeId, each)
    latest.delete(shared.own)
    return [...latest.values()]
  }
}
