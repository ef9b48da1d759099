import type { CassioClient, Lease } from '@cassiopeia/client'
import { sleep, type Timer } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { LASTING } from '../lasting'
import { LOCKS_PREFIX, parseSession, type Session, type SessionTerms, sessionKey } from './records'
import { CALL_MS, CHANGE_MS, type LockPorts, retrying } from './retry'

export interface SessionsOptions {
  readonly host: string
  /** The time to live of the lease that the sessions' keys are under. */
  readonly ttlMs: number | undefined
  /** Whether a check of this host is critical, or has been removed. */
  readonly hasFailed: (checkId: string) => boolean
  /** Called when this agent has deleted a session. */
  readonly onEnd: (id: string) => void
}

/** A session that this agent has created, and therefore owns. */
interface Own {
  readonly id: string
  readonly ttlMs: number
  readonly checks: readonly string[]
  readonly lease: Lease
  /** The count of renewals through other agents, as of the last start of `timer`. */
  renewals: number
  timer?: Timer | undefined
  /** alive → expiring → ending; or back to alive, if another agent has renewed the session. */
  state: 'alive' | 'expiring' | 'ending'
}

/** Half of a lease's key limit, because deleted keys still count against it for 10 s. */
const SESSIONS_MAX = 5_000
/** Consul ends a session only after twice its TTL, and its clients rely on that margin. */
const TTL_FACTOR = 2
const RETRY_MS = 1_000
const CALL = { timeoutMs: CALL_MS } as const

/**
 * Consul's sessions. The agent that creates a session owns it. That agent keeps the session's key
 * under the agent's lease, and deletes the key when the session's TTL has passed or a health check
 * has failed. If the agent dies or is cut off, the cluster deletes the key with the lease. Any
 * agent can renew or destroy a session.
 */
export class Sessions {
  private readonly own = new Map<string, Own>()
  private readonly lossListeners = new Set<() => void>()
  private lease: Promise<Lease> | undefined
  private isClosed = false

  constructor(
    private readonly client: Pick<CassioClient, 'lease' | 'get' | 'transaction'>,
    private readonly ports: LockPorts,
    private readonly options: SessionsOptions,
  ) {}

  get size(): number {
    return this.own.size
  }

  /**
   * Calls `listener` when the lease may be lost, which is before any node ends the lease.
   * @returns a function that unsubscribes.
   */
  onLoss(listener: () => void): () => void {
    this.lossListeners.add(listener)
    return () => void this.lossListeners.delete(listener)
  }

  /** @throws CassioError CASSIO_REFUSED beyond `SESSIONS_MAX`, and the errors of the cluster. */
  async create(terms: SessionTerms): Promise<Session> {
    const { clock, random } = this.ports
    return this.retrying(async () => {
      const lease = await this.takeLease()
      if (this.own.size >= SESSIONS_MAX) return undefined
      const hex = random.bytes(16).toString('hex')
      const id = hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
      const { host } = this.options
      const session = { ...terms, id, host, index: clock.wallMs() * 1_000, renewals: 0 }
      const checks = [...terms.nodeChecks, ...terms.serviceChecks]
      const own: Own = { id, ttlMs: terms.ttlMs, checks, lease, renewals: 0, state: 'alive' }
      this.own.set(id, own)
      try {
        await lease.set(sessionKey(id), session)
        lease.signal.throwIfAborted()
      } catch (error) {
        if ((error as CassioError).code === 'CASSIO_FORBIDDEN') this.own.delete(id)
        else void this.end(own)
        throw error
      }
      if (own.state === 'alive') this.startTimer(own)
      this.endIfFailed(own)
      return session
    }).then((session) => {
      if (session !== undefined) return session
      throw new CassioError('CASSIO_REFUSED', `an agent has at most ${SESSIONS_MAX} sessions`)
    })
  }

  /** Reads a session from the cluster. @param untilMs The deadline, on the monotonic clock. */
  async find(id: string, untilMs?: number): Promise<Session | undefined> {
    const read = () => this.client.get(sessionKey(id), { consistency: 'QUORUM', ...CALL })
    return parseSession(await this.retrying(read, untilMs))
  }

  /** @returns undefined if the session has ended. */
  async renew(id: string): Promise<Session | undefined> {
    const own = this.own.get(id)
    if (own?.state === 'ending') return undefined
    if (own?.state === 'alive') {
      this.startTimer(own)
      const session = await this.find(id)
      if (session === undefined) void this.end(own)
      return this.own.has(id) ? session : undefined
    }
    return this.retrying(() =>
      this.client.transaction(async (t) => {
        const session = parseSession(await t.get(sessionKey(id)))
        // If the session is this host's but not in `own`, it is under a lease that was lost.
        if (session === undefined || (!own && session.host === this.options.host)) return undefined
        t.set(sessionKey(id), { ...session, renewals: session.renewals + 1 }, LASTING)
        return session
      }, CALL),
    )
  }

  async destroy(id: string): Promise<void> {
    await this.retrying(() => this.deleteUnless(id, () => false))
    const own = this.own.get(id)
    if (own !== undefined) void this.end(own)
    this.options.onEnd(id)
  }

  /** Handles a change that a mirror has reported. @param session Undefined if it was deleted. */
  onChange(id: string, session: Session | undefined): void {
    const own = this.own.get(id)
    if (own?.state !== 'alive') return
    if (session === undefined) void this.end(own)
    else if (session.renewals > own.renewals) {
      own.renewals = session.renewals
      this.startTimer(own)
    }
  }

  /** Call it whenever a check has become critical, or may have been removed. */
  onCheckFailure(): void {
    for (const own of this.own.values()) this.endIfFailed(own)
  }

  /** Ends all sessions of this agent. If that fails, they end when the lease expires. */
  async close(): Promise<void> {
    const { lease } = this
    this.isClosed = true
    this.forgetAll()
    await lease?.then((each) => each.release()).catch(() => {})
  }

  private takeLease(): Promise<Lease> {
    if (this.isClosed) throw new CassioError('CASSIO_CLOSED', 'the agent is stopping')
    // Each lease gets a new name. Reuse would end the old lease's sessions before clients know.
    const { host, ttlMs } = this.options
    const name = `${LOCKS_PREFIX}${host}/${this.ports.random.bytes(8).toString('hex')}`
    const onLost = ({ message: reason }: Error) => {
      if (this.isClosed) return
      this.ports.logger.warn('lost all sessions', { sessions: this.own.size, reason })
      this.forgetAll()
    }
    this.lease ??= this.client.lease(name, { ttlMs, onLost }).catch((error) => {
      this.lease = undefined
      throw error
    })
    return this.lease
  }

  private forgetAll(): void {
    this.lease = undefined
    for (const { timer } of this.own.values()) timer?.cancel()
    this.own.clear()
    for (const listener of [...this.lossListeners]) listener()
  }

  private startTimer(own: Own): void {
    own.timer?.cancel()
    if (own.ttlMs === 0) return
    own.timer = this.ports.timers.after(TTL_FACTOR * own.ttlMs, () => void this.expire(own))
  }

  private async expire(own: Own): Promise<void> {
    own.state = 'expiring'
    const isRenewed = ({ renewals }: Session) => renewals !== own.renewals
    const renewed = await this.persist(own, () => this.deleteUnless(own.id, isRenewed))
    if (own.state !== 'expiring' || !this.own.has(own.id)) return
    if (renewed === undefined) return this.end(own)
    own.state = 'alive'
    own.renewals = renewed.renewals
    this.startTimer(own)
  }

  /** Deletes the session's key through the lease, which must forget even a key that is gone. */
  private async end(own: Own): Promise<void> {
    if (own.state === 'ending') return
    own.state = 'ending'
    own.timer?.cancel()
    await this.persist(own, () => own.lease.del(sessionKey(own.id)))
    if (this.own.delete(own.id)) this.options.onEnd(own.id)
  }

  /** Deletes the session unless `keeps` returns true. @returns the session, if it is kept. */
  private deleteUnless(id: string, keeps: (session: Session) => boolean) {
    return this.client.transaction(async (t) => {
      const session = parseSession(await t.get(sessionKey(id)))
      if (session === undefined || keeps(session)) return session
      t.del(sessionKey(id))
      return undefined
    }, CALL)
  }

  /** Repeats a call until it succeeds, or the session has been lost with its lease. */
  private async persist<Result>(own: Own, call: () => Promise<Result>) {
    while (this.own.has(own.id) && !own.lease.signal.aborted) {
      try {
        return await call()
      } catch {
        await sleep(this.ports.timers, RETRY_MS)
      }
    }
    return undefined
  }

  private endIfFailed(own: Own): void {
    if (own.checks.some(this.options.hasFailed)) void this.end(own)
  }

  private retrying<Result>(attempt: () => Promise<Result>, untilMs?: number): Promise<Result> {
    return retrying(this.ports, untilMs ?? this.ports.clock.monotonicMs() + CHANGE_MS, attempt)
  }
}
