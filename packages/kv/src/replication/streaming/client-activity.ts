import type { MemberLoads } from '../../cluster/gossip/member-loads'

/** Health checks, and commands that watch a move, stay below this many requests in a window. */
const IDLE_REQUESTS_MAX = 100
/** Members report their loads at least this often while `MemberLoads.refresh` is called. */
const WINDOW_MS = 2_000

/**
 * Tells whether clients use the cluster, from the counts of requests that members report. A joining
 * node cannot see that by itself: it serves no reads yet, and its own copies make it look busy.
 */
export class ClientActivity {
  /** By node id: the member's count at the previous call. */
  private counts = new Map<string, number>()
  private windowFromMs = Number.NEGATIVE_INFINITY
  private requests = 0
  private wasIdle = false

  constructor(private readonly loads: () => Pick<MemberLoads, 'of' | 'refresh'>) {}

  /** Whether the members have had few requests for a whole window. */
  isIdle(members: readonly { readonly id: string }[], nowMs: number): boolean {
    const loads = this.loads()
    void loads.refresh()
    const before = this.counts
    this.counts = new Map()
    for (const { id } of members) {
      const count = loads.of(id)?.requests
      if (count === undefined) continue
      this.requests += Math.max(0, count - (before.get(id) ?? count))
      this.counts.set(id, count)
    }
    if (nowMs - this.windowFromMs >= WINDOW_MS) {
      this.wasIdle = before.size > 0 && this.requests <= IDLE_REQUESTS_MAX
      this.windowFromMs = nowMs
      this.requests = 0
    }
    return this.wasIdle && this.requests <= IDLE_REQUESTS_MAX
  }
}
