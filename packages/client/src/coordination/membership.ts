import { bindContext, type Timer } from '@cassiopeia/env'
import { ANY_CYCLE, type CassioError, formatDuration, updateLineEntry } from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { fenceOf } from '../atomic/conditions'
import { checkCallback, checkNames } from '../call-options'
import type { LockRequest, OpenCall } from '../connection/open-calls'
import type { Holding, Session } from '../connection/session'
import { type ClientEvents, notify } from '../events'
import { encodeKey, type Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import type { JoinWindow } from './join-window'
import {
  DeadEntryDetector,
  EMPTY,
  filterLine,
  type LockLine,
  type LockLineEntry,
  PollPace,
} from './line'
import { LossSignal } from './loss-signal'
import { SharedLine } from './shared-line'
import { isOutage, pause, Wait, type WaitPorts } from './waiting'

/** Options for acquiring a lock or the like. */
export interface HoldOptions {
  /**
   * A holder that sends no heartbeat for this many milliseconds loses the lock. The client sends
   * the heartbeats by itself. 1,000 to 3,600,000; default 30,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * How many milliseconds to wait for the lock before the call rejects with CASSIO_TIMEOUT. With 0
   * it tries once. Default: no limit, and the wait outlasts outages.
   */
  readonly waitMs?: number | undefined
  /** Ends the wait with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
  /**
   * Called when the lock is or may be lost, because no node could be reached for `ttlMs`, the login
   * has ended, this process was paused, or the client is disconnected. Exceptions are ignored.
   */
  readonly onLost?: ((reason: Error) => void) | undefined
  /** Called when the client's login ends. The lock is lost unless a new login comes in time. */
  readonly onProblem?: ((error: CassioError) => void) | undefined
}

/** A lock or the like that you hold until `release`, or until it is lost. */
export interface Held {
  /**
   * The fencing token, which rises from holder to holder. Pass it to writes that only the holder
   * may make. JSON needs `String(held.fence)`.
   */
  readonly fence: bigint
  /** Fires when the lock is or may be lost. */
  readonly signal: AbortSignal
  /**
   * Waits for the writes that were begun under the lock, and releases it. If this fails, the client
   * keeps trying in the background for `ttlMs`. May be called twice.
   */
  release(): Promise<void>
  /** Calls `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

export interface LinePorts extends WaitPorts {
  readonly atomic: Pick<AtomicCalls, 'run' | 'update'>
  readonly session: Session
  readonly joins: JoinWindow
}

/** The fields that a program chooses for its entry in a line, which is a lock's queue. */
export type OwnFields = Pick<LockLineEntry, 'kind' | 'data' | 'seats'>
/** The entry's fields, or at a barrier a function that is told the line whose cycle it joins. */
type Own = OwnFields | ((line: LockLine) => OwnFields)

/** How a member joins its line, and when it has waited enough. */
export interface Entrance {
  readonly own: Own
  isAdmitted(line: LockLine, id: string): boolean
  /** Runs before each join. */
  prepare?(): Promise<unknown>
  /** Runs after each read of the line. */
  step?(line: SharedLine): Promise<unknown>
}

const HOLD_NAMES = new Set(['ttlMs', 'waitMs', 'signal', 'onLost', 'onProblem'])
export const TTL_MS = { min: 1_000, standard: 30_000, max: 3_600_000 }
/** How many heartbeats are sent within `ttlMs`. */
const BEATS_PER_TTL = 3
/**
 * Each join of a member counts its heartbeats from this much higher. Other members remove an entry
 * whose id and `beat` they have seen for `ttlMs`, so a new entry must not repeat an earlier `beat`.
 */
const BEATS_PER_JOIN = 2 ** 32
/** The pause before a failed request is repeated. */
const RETRY_MS = 500
const REMOVED =
  'other members removed the holder because it showed no sign of life, or its key was deleted'

/**
 * This program's entry in a line. A line is the queue that a lock, semaphore or barrier stores
 * under its key; the holders and waiters in it are its members. The entry stays as long as
 * heartbeats are written.
 *
 *     waiting ── admitted ──> holding ── released or lost ──> awaiting writes ──> leaving
 *        └────────────────────────── the wait ends ─────────────────────────────────┘
 */
export class LineMembership implements Held, Holding {
  /** 0 until a join has succeeded. */
  fence = 0n
  /** Whether the last join has failed, but may have taken effect. */
  isJoinUnsure = false
  /** Whether `release` was called, or the lock was lost. */
  isReleased = false
  /** Whether the entry is known to be out of the line. */
  hasLeft = false
  private readonly loss = new LossSignal(() => this.checkTime())
  private readonly line: SharedLine
  private readonly detector = new DeadEntryDetector()
  private readonly pace = new PollPace()
  private readonly id: string
  private readonly ttlMs: number
  private readonly wait: Wait
  private readonly onLost: HoldOptions['onLost']
  private readonly onProblem: HoldOptions['onProblem']
  /** Until this time no other member can have removed this entry as dead. */
  private safeUntilMs = 0
  private beatAtMs = 0
  /** Why the holder's last heartbeat has failed. */
  private beatError: Error | undefined
  private joins = 0
  private isJoining = false
  private lastJoin: Promise<void> | undefined
  /** Whether the member is admitted, and writes heartbeats by timer. */
  private isHolding = false
  private timer: Timer | undefined
  private lossTimer: Timer | undefined
  private entering: Promise<unknown> | undefined
  private releasing: Promise<void> | undefined
  private isLeavingLater = false
  private stopListening: (() => void) | undefined

  /**
   * @param askedMs When the caller's wait began.
   * @throws RangeError for options outside their limits.
   */
  constructor(
    client: CoordinationClient,
    private readonly key: Key,
    private readonly ports: LinePorts,
    options: HoldOptions,
    private readonly askedMs = ports.clock.monotonicMs(),
  ) {
    this.ttlMs = ttlOf(options)
    checkNames(options, HOLD_NAMES)
    checkCallback('onProblem', options.onProblem)
    this.onLost = bindContext(options.onLost)
    this.onProblem = bindContext(options.onProblem)
    this.wait = new Wait(ports, options, 'not free', askedMs)
    const { calls } = ports.session
    const admitted = calls.admit(client)
    const lineClient: CoordinationClient = {
      get: (...args) => admitted.get(...args),
      getEntry: (...args) => admitted.getEntry(...args),
      set: (...args) => admitted.set(...args),
      del: (...args) => admitted.del(...args),
      // A join that has taken effect keeps its place, so its outcome is worth waiting for.
      // `disconnect` waits for no look-up: it leaves the line whatever the outcome is.
      outcome: (name) =>
        this.isJoining ? this.wait.until(() => client.outcome(name)) : client.outcome(name),
    }
    this.id = Array.from({ length: 4 }, () =>
      Math.floor(ports.random.unit() * 2 ** 32)
        .toString(16)
        .padStart(8, '0'),
    ).join('')
    this.line = new SharedLine(lineClient, key, calls.admit(ports.atomic), this.id)
  }

  get signal(): AbortSignal {
    this.checkTime()
    return this.loss.signal
  }

  /** The line's entries when it was last read. */
  get entries(): readonly LockLineEntry[] {
    return this.line.latest?.entries ?? []
  }

  /**
   * Joins the end of the line, and waits until this entry is admitted.
   * @throws as `Wait.until` does. The member has then left the line, or leaves in the background.
   */
  enter(entrance: Entrance): Promise<void> {
    const { wait } = this
    const enter = async (call: OpenCall): Promise<void> => {
      call.awaitedLock = this.request
      this.stopListening = this.ports.session.ports.skips?.listen((ms) => this.outlast(ms))
      const waiting = wait.until(
        () => this.advance(entrance),
        (hasFailed) => this.pauseMs(hasFailed),
      )
      this.entering = waiting.catch(() => {})
      try {
        await waiting
        wait.check()
      } catch (error) {
        await this.leave().catch(() => {})
        throw error
      }
      // A barrier admits its members by removing their entries.
      if (this.own !== undefined) this.hold()
      else this.stopListening?.()
    }
    const { calls, isClosed } = this.ports.session
    // A call that is refused never joins.
    this.hasLeft = isClosed
    return wait.onTime(calls.run('other', enter))
  }

  release(): Promise<void> {
    if (this.hasLeft) return Promise.resolve()
    const { session } = this.ports
    this.isReleased = true
    this.releasing ??= new Promise((resolve, reject) => {
      session.calls
        .finish(async () => {
          await session.writesEnded(this.request, resolve)
          await this.leave()
        })
        .finally(() => {
          this.releasing = undefined
        })
        .then(resolve, reject)
    })
    return this.releasing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** Removes the entry now. After an outage this fails, and tries again in the background. */
  async leave(): Promise<void> {
    this.stopHolding()
    // A join that is in flight would add the entry again.
    await this.entering
    try {
      await this.line.edit({ leave: this.id })
    } catch (error) {
      if (isOutage(error) && !this.isLeavingLater && !this.ports.ending.aborted) {
        this.isLeavingLater = true
        void this.ports.session.calls.finish(() => this.leaveLater())
      }
      throw error
    } finally {
      this.ports.session.holdings.delete(this)
    }
    this.hasLeft = true
  }

  /** Tells the holder that the lock is lost, or about to be released by `disconnect`. */
  warn(reason: Error): void {
    if (!this.isReleased) this.report(reason)
  }

  /** Reads the line, and removes dead entries. */
  async refresh(): Promise<void> {
    await this.line.read()
    const gone = this.detector.findDead(this.line.latest ?? EMPTY, this.nowMs)
    const beats = new Map(this.entries.map(({ id, beat }) => [id, beat]))
    const isGone = ({ id, beat }: LockLineEntry) =>
      id !== this.id && gone.includes(id) && beats.get(id) === beat
    if (!this.entries.some(isGone)) return
    await this.line.change((line) => line && filterLine(line, (each) => !isGone(each)))
  }

  /** This member's entry when the line was last read. */
  get own(): LockLineEntry | undefined {
    return this.entries.find(({ id }) => id === this.id)
  }

  /** Whether this member has joined, and was admitted when the line was last read. */
  wasAdmitted(isAdmitted: (line: LockLine, id: string) => boolean): boolean {
    return this.fence > 0n && isAdmitted(this.line.latest ?? EMPTY, this.id)
  }

  private get request(): LockRequest {
    const { key, askedMs, ttlMs } = this
    return { name: encodeKey(key).toString('latin1'), askedMs, ttlMs }
  }

  private get nowMs(): number {
    return this.ports.clock.monotonicMs()
  }

  /** Polls once. @returns true if the member is admitted, and its entry is safe from removal. */
  private async advance({ own, isAdmitted, prepare, step }: Entrance): Promise<true | undefined> {
    if (this.fence > 0n) {
      await this.beatIfDue()
      await this.refresh()
    }
    // The entry is gone if other members removed it while this one was paused or cut off.
    if (this.fence === 0n || (this.own === undefined && !this.wasAdmitted(isAdmitted))) {
      await prepare?.()
      const jumping = this.ports.session.ports.skips?.jumping()
      if (jumping !== undefined) await jumping
      this.wait.check()
      this.lastJoin = this.join(own)
      await this.lastJoin
    }
    await step?.(this.line)
    if (!this.wasAdmitted(isAdmitted)) return undefined
    if (this.own === undefined) return true
    await this.beatIfDue()
    return (this.wasAdmitted(isAdmitted) && this.nowMs < this.safeUntilMs) || undefined
  }

  /** How long to wait before the next poll: shorter near the front of the line. */
  private pauseMs(hasFailed: boolean): number {
    const usualMs = this.pace.pauseMs(this.line.latest ?? EMPTY, this.id, this.nowMs)
    const ms = usualMs * (0.5 + this.ports.random.unit())
    // Pause longer after a refusal, so that a user's other calls get their share of its rate limit.
    const extraMs = hasFailed ? Math.min(RETRY_MS, this.ttlMs / 10) : 0
    return Math.min(ms, Math.max(1, this.beatAtMs - this.nowMs)) + extraMs
  }

  private async join(own: Own): Promise<void> {
    const { id, ttlMs, line } = this
    let beganMs = this.nowMs
    const beat = this.joins * BEATS_PER_JOIN
    this.joins += 1
    const joining = ({ data, ...fields }: OwnFields) => {
      return { join: { id, ...fields, ttlMs, beat, ...(data !== undefined && { data }) } }
    }
    this.fence = 0n
    this.isJoining = true
    try {
      const stamp = await this.ports.joins.run(encodeKey(this.key), async () => {
        for (let refusals = 0; ; refusals += 1) {
          this.wait.check()
          beganMs = this.nowMs
          if (typeof own !== 'function') return line.edit(joining(own))
          await line.readIfUnsure()
          const now = line.latest ?? EMPTY
          // The first refusal tells the cycle. After the second, cycles outpace the answers.
          const round = refusals < 2 || this.isJoinUnsure ? (now.round ?? 0) : ANY_CYCLE
          const arrived = await line.edit({ arrive: joining(own(now)).join, round })
          if (arrived !== undefined) return arrived
        }
      })
      this.fence = fenceOf(stamp!)
      this.isJoinUnsure = false
    } catch (error) {
      this.isJoinUnsure ||= (error as CassioError).applied === 'unknown'
      throw error
    } finally {
      this.isJoining = false
    }
    this.noteBeat(beganMs)
    await line.readIfUnsure()
  }

  private async beatIfDue(): Promise<void> {
    if (this.nowMs >= this.beatAtMs) await this.beat()
  }

  /**
   * Writes a heartbeat.
   * @returns whether the entry is still in the line.
   */
  private async beat(): Promise<boolean> {
    const beganMs = this.nowMs
    if ((await this.line.edit({ beat: this.id })) === undefined) return false
    this.noteBeat(beganMs)
    return true
  }

  /**
   * Adds a simulation's skip to this entry's `ttlMs`. After the skip, the first member takes that
   * time off all entries, which removes those of dead members.
   */
  private async outlast(ms: number): Promise<() => Promise<unknown>> {
    const { id, ttlMs } = this
    await this.lastJoin?.catch(() => {})
    await this.line.read()
    await this.line.change((line) => line && updateLineEntry(line, id, { ttlMs: ttlMs + ms }))
    return () =>
      this.line.change((line) => {
        if (!line?.entries.some((each) => each.id === id && each.ttlMs > ttlMs)) return line
        const aged = line.entries.map(({ seen, ...each }) => ({ ...each, ttlMs: each.ttlMs - ms }))
        return { ...line, entries: aged.filter((each) => each.ttlMs > 0) }
      })
  }

  private noteBeat(beganMs: number): void {
    this.safeUntilMs = beganMs + this.ttlMs
    this.beatAtMs = beganMs + this.ttlMs / BEATS_PER_TTL
  }

  private hold(): void {
    const { session } = this.ports
    this.isHolding = true
    session.holdings.add(this)
    session.listeners.add('loginEnded', this.onLoginEnded)
    this.keepAlive()
  }

  private stopHolding(): void {
    this.isHolding = false
    this.stopListening?.()
    this.ports.session.listeners.remove('loginEnded', this.onLoginEnded)
    this.timer?.cancel()
    this.lossTimer?.cancel()
  }

  /** Sets the timers for the next heartbeat, and for the loss if no heartbeat gets through. */
  private keepAlive(): void {
    if (!this.isHolding) return
    const { timers } = this.ports
    const { nowMs } = this
    this.lossTimer?.cancel()
    this.lossTimer = timers.after(Math.max(0, this.safeUntilMs - nowMs), () => this.expire())
    this.timer = timers.after(Math.max(0, this.beatAtMs - nowMs), () => void this.renew())
  }

  private checkTime(): void {
    if (this.isHolding && this.nowMs >= this.safeUntilMs) this.expire()
  }

  private expire(): void {
    const time = formatDuration(this.ttlMs)
    const why = this.beatError === undefined ? '' : `: ${this.beatError.message}`
    const silence = new Error(`no node has accepted a sign of life for ${time}${why}`)
    this.lose(this.ports.session.lateLoginError ?? silence)
  }

  private readonly onLoginEnded = ({ error }: ClientEvents['loginEnded']): void => {
    notify(this.onProblem, error)
  }

  private async renew(): Promise<void> {
    try {
      if (!(await this.beat())) this.lose(new Error(REMOVED))
      this.beatError = undefined
    } catch (error) {
      this.beatError = error as Error
      if ((error as CassioError).code === 'CASSIO_NO_KEYSPACE') this.lose(error as Error)
      // Try again soon, until the loss timer fires.
      this.beatAtMs = this.nowMs + RETRY_MS
    }
    this.keepAlive()
  }

  /** Tells the holder that it has lost the lock, and leaves the line in the background. */
  private lose(reason: Error): void {
    if (!this.isHolding) return
    this.stopHolding()
    this.report(reason)
    this.release().catch(() => {})
  }

  private report(reason: Error): void {
    if (this.loss.hasFired) return
    this.loss.fire(reason)
    notify(this.onLost, reason)
  }

  /** Tries to leave until `ttlMs` has passed. By then other members may remove the entry. */
  private async leaveLater(): Promise<void> {
    const { ports } = this
    const untilMs = this.nowMs + this.ttlMs
    while (!this.hasLeft && !ports.ending.aborted && this.nowMs < untilMs) {
      await pause(ports, RETRY_MS * (0.5 + ports.random.unit()))
      if (!this.hasLeft) await this.leave().catch(() => {})
    }
  }
}

function ttlOf({ ttlMs = TTL_MS.standard }: HoldOptions): number {
  if (ttlMs >= TTL_MS.min && ttlMs <= TTL_MS.max) return Math.ceil(ttlMs)
  throw new RangeError(`ttlMs must be from ${TTL_MS.min} to ${TTL_MS.max}`)
}
