/** If a `LeaseKeeper` writes no heartbeat for this long, lease holders may be unable to, too. */
const OWN_HEARTBEAT_LATE_MS = 2_500
/** The bounds of the time between two reads of a heartbeat. A lease may end this much late. */
const READ_EVERY_MS = { min: 250, max: 2_000 }
/** A heartbeat is overdue after this share of the time to live (TTL). Holders send 3 per TTL. */
const OVERDUE_SHARE = 0.5
/** With fewer leases than this, a silent majority does not indicate a network fault. */
const MANY_LEASES = 10
/** The most extra time that leases get if most of them are silent. Dead holders get it too. */
const MANY_SILENT_MS_MAX = 5_000
/** Each overdue lease's key takes this off the extra time, so all are deleted by TTL + 15 s. */
const MS_PER_KEY = 0.2

/** What the `LeaseKeeper` knows about the heartbeats of one session of a lease. */
export interface Liveness {
  readonly ttlMs: number
  /** The stamp of the heartbeat that was read last; undefined before the first read. */
  stamp: string | undefined
  /** The start of the silence that counts towards the time to live. */
  sinceMs: number
  /** Whether a heartbeat is overdue. Only a new heartbeat clears this; `restart` does not. */
  isOverdue: boolean
  /** How many keys the session has. */
  keys: number
}

/**
 * Decides when a lease's session has been silent for its time to live. All times come from the
 * monotonic clock of the `LeaseKeeper` that reads the heartbeats, so no wall clock matters. Pure.
 *
 * Safety: a session is over only if two reads return the same heartbeat, and the second read began
 * `ttlMs` after the first read ended. That heartbeat was sent before the first read ended, and no
 * later heartbeat was acknowledged before the second began. So the holder already knows from its
 * own clock that the lease may be lost.
 *
 * The other rules keep the keys of live programs through a fault of the cluster, until the programs
 * have taken their leases again. A session's time to live starts over
 *
 * - when the keeper's own heartbeat is late, because other heartbeats cannot have arrived either;
 * - when the session's heartbeat cannot be read or written, because its partition may be failing
 *   while the rest of the cluster works.
 *
 * If most leases are overdue together, the network is the likely cause, so they get extra time.
 */
export class LeaseExpiry {
  private readonly all = new Set<Liveness>()
  private overdue = 0
  private overdueKeys = 0
  private ownHeartbeatMs = Number.NEGATIVE_INFINITY

  add(ttlMs: number, nowMs: number): Liveness {
    const liveness = { ttlMs, stamp: undefined, sinceMs: nowMs, isOverdue: false, keys: 0 }
    this.all.add(liveness)
    return liveness
  }

  remove(liveness: Liveness): void {
    this.setOverdue(liveness, false)
    this.all.delete(liveness)
  }

  setKeys(liveness: Liveness, keys: number): void {
    if (liveness.isOverdue) this.overdueKeys += keys - liveness.keys
    liveness.keys = keys
  }

  get counts(): { readonly held: number; readonly overdue: number } {
    return { held: this.all.size, overdue: this.overdue }
  }

  get areManySilent(): boolean {
    return this.all.size >= MANY_LEASES && this.overdue * 2 > this.all.size
  }

  /** Call this when a majority has accepted a heartbeat of this keeper. */
  onOwnHeartbeat(nowMs: number): void {
    if (!this.hasRecentHeartbeat(nowMs))
      for (const liveness of this.all) this.restart(liveness, nowMs)
    this.ownHeartbeatMs = nowMs
  }

  hasRecentHeartbeat(nowMs: number): boolean {
    return nowMs - this.ownHeartbeatMs <= OWN_HEARTBEAT_LATE_MS
  }

  /** Call this when the session's heartbeat could not be read or written. */
  onFailedRead(liveness: Liveness, nowMs: number): void {
    this.restart(liveness, nowMs)
  }

  /** Records the stamp that a read of the heartbeat found. Returns whether the session is over. */
  onRead(liveness: Liveness, stamp: string, beganMs: number, nowMs: number): boolean {
    if (stamp !== liveness.stamp) {
      liveness.stamp = stamp
      liveness.sinceMs = nowMs
      this.setOverdue(liveness, false)
      return false
    }
    const silentMs = beganMs - liveness.sinceMs
    if (silentMs >= liveness.ttlMs * OVERDUE_SHARE) this.setOverdue(liveness, true)
    return silentMs >= this.limitMs(liveness) && this.hasRecentHeartbeat(nowMs)
  }

  /** Returns when to read the heartbeat next. Times are aligned, so that reads share messages. */
  nextReadMs(liveness: Liveness, nowMs: number): number {
    const { min, max } = READ_EVERY_MS
    const everyMs = Math.min(max, Math.max(min, liveness.ttlMs / 5))
    const regularMs = (Math.floor(nowMs / everyMs) + 1) * everyMs
    const endMs = liveness.sinceMs + this.limitMs(liveness)
    return endMs > nowMs ? Math.min(regularMs, endMs) : nowMs + min
  }

  private limitMs({ ttlMs }: Liveness): number {
    if (!this.areManySilent) return ttlMs
    return ttlMs + Math.max(0, Math.min(ttlMs, MANY_SILENT_MS_MAX - this.overdueKeys * MS_PER_KEY))
  }

  private restart(liveness: Liveness, nowMs: number): void {
    liveness.sinceMs = nowMs
  }

  private setOverdue(liveness: Liveness, isOverdue: boolean): void {
    if (!this.all.has(liveness)) return
    const change = Number(isOverdue) - Number(liveness.isOverdue)
    this.overdue += change
    this.overdueKeys += change * liveness.keys
    liveness.isOverdue = isOverdue
  }
}
