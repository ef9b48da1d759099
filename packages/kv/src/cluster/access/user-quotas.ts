import type { Clock } from '@cassiopeia/env'
import { CassioError, invariant, type User, type UserLimits } from '@cassiopeia/protocol'

/**
 * Enforces each user's limits on connections and request rate. Each node counts by itself, over all
 * protocols. A user without limits has no `UserQuota`, so its requests cost nothing here.
 */

export type LimitName = keyof UserLimits

/** A limit may refuse thousands of requests, so it gets at most one audit entry in this time. */
const RECORD_EVERY_MS = 1_000

const WORDS = Object.freeze({
  connections: { unit: 'connection', per: '', flag: '--connections' },
  requestsPerSecond: { unit: 'request', per: ' a second', flag: '--requests-per-second' },
})

export interface LimitedCaller {
  readonly user: string
  note(event: 'refusal', what: string, details: object, outcome: string): void
}

/** The usage of one user with limits, on this node. */
export class UserQuota {
  readonly refusals: Record<LimitName, number> = { connections: 0, requestsPerSecond: 0 }
  /** A token bucket that holds the requests of one second. It begins full. */
  private tokens = Number.POSITIVE_INFINITY
  private filledMs = 0
  private readonly recorded = new Map<LimitName, { error: CassioError; atMs: number }>()

  constructor(
    private current: UserLimits,
    private readonly clock: Clock,
  ) {}

  get limits(): UserLimits {
    return this.current
  }

  set limits(limits: UserLimits) {
    this.current = limits
    this.recorded.clear()
  }

  /**
   * Counts a request.
   * @param mayRefuse False for a request that must be served. It still counts against the rate.
   * @returns the error if the request is refused.
   */
  admitRequest(caller: LimitedCaller, mayRefuse = true): CassioError | undefined {
    const rate = this.current.requestsPerSecond
    if (rate === undefined) return undefined
    const nowMs = this.clock.monotonicMs()
    this.tokens = Math.min(rate, this.tokens + ((nowMs - this.filledMs) * rate) / 1_000)
    this.filledMs = nowMs
    if (this.tokens < 1 && mayRefuse) return this.refuse('requestsPerSecond', caller)
    this.tokens = Math.max(0, this.tokens - 1)
    return undefined
  }

  refuse(name: LimitName, caller: LimitedCaller): CassioError {
    this.refusals[name] += 1
    const atMs = this.clock.monotonicMs()
    const last = this.recorded.get(name)
    if (last !== undefined && atMs < last.atMs + RECORD_EVERY_MS) return last.error
    const value = this.current[name]
    const { unit, per, flag } = WORDS[name]
    const limit = `limit of ${value} ${unit}${value === 1 ? '' : 's'}${per}`
    const message = `the user ${caller.user} has reached its ${limit} on this node`
    const command = `cassio users limit ${caller.user} ${flag} COUNT`
    const advice = `Try again later. An administrator can raise the limit: ${command}`
    const error = new CassioError('CASSIO_OVERLOADED', message, { advice, userLimit: name })
    this.recorded.set(name, { error, atMs })
    caller.note('refusal', limit, {}, error.code)
    return error
  }
}

/** The limits and the usage of one user, for metrics. */
export interface QuotaUsage extends Pick<UserQuota, 'limits' | 'refusals'> {
  readonly user: string
  readonly connections: number
}

export class UserQuotas {
  private quotas: ReadonlyMap<string, UserQuota> = new Map()
  /** Open connections by user. Users without limits count too, as they may get a limit later. */
  private readonly connections = new Map<string, number>()

  constructor(private readonly clock: Clock) {}

  /** @returns undefined for a user without limits. */
  find(user: string): UserQuota | undefined {
    return this.quotas.size === 0 ? undefined : this.quotas.get(user)
  }

  setUsers(users: readonly User[]): void {
    const quotas = new Map<string, UserQuota>()
    for (const { name, limits } of users) {
      if (limits === undefined) continue
      const quota = this.quotas.get(name) ?? new UserQuota(limits, this.clock)
      quota.limits = limits
      quotas.set(name, quota)
    }
    this.quotas = quotas
  }

  /** @throws CassioError CASSIO_OVERLOADED if the caller's user may open no further connection. */
  checkConnection(caller: LimitedCaller): void {
    const quota = this.find(caller.user)
    const limit = quota?.limits.connections
    if (limit === undefined || (this.connections.get(caller.user) ?? 0) < limit) return
    throw quota!.refuse('connections', caller)
  }

  countConnection(user: string, change: 1 | -1): void {
    const count = (this.connections.get(user) ?? 0) + change
    invariant(count >= 0, 'a connection leaves its user once')
    if (count === 0) this.connections.delete(user)
    else this.connections.set(user, count)
  }

  usage(): QuotaUsage[] {
    return [...this.quotas].map(([user, { limits, refusals }]) => {
      return { user, limits, refusals, connections: this.connections.get(user) ?? 0 }
    })
  }
}

/** Counts one connection against the limit of the user that it has last logged in as. */
export class ConnectionSlot {
  private user: string | undefined
  private closed = false

  constructor(private readonly quotas: UserQuotas) {}

  /**
   * @param caller Undefined if the connection is no longer logged in.
   * @throws CassioError CASSIO_OVERLOADED. The connection then counts as before.
   */
  assign(caller: LimitedCaller | undefined): void {
    if (this.user === caller?.user || this.closed) return
    if (caller !== undefined) {
      this.quotas.checkConnection(caller)
      this.quotas.countConnection(caller.user, 1)
    }
    if (this.user !== undefined) this.quotas.countConnection(this.user, -1)
    this.user = caller?.user
  }

  close(): void {
    this.assign(undefined)
    this.closed = true
  }
}
