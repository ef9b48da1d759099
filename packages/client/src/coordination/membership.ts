import type { Timer } from '@cassiopeia/env'
import { CassioError, editLine, formatDuration } from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { fenceOf } from '../atomic/conditions'
import { checkCallback, checkNames } from '../call-options'
import { retryAfterProcessPause } from '../connection/process-pause'
import { type ClientEvents, notify } from '../events'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import {
  DeadEntryDetector,
  EMPTY,
  filterLine,
  type LockLine,
  type LockLineEntry,
  PollPace,
} from './line'
import { SharedLine } from './shared-line'
import { ABOVE_RATE, pause, pollUntil, type WaitPorts } from './waiting'

/** Options for acquiring a lock or the like. */
export interface HoldOptions {
  /**
   * A holder that sends no heartbeat for this many milliseconds loses the lock. The client sends
   * the heartbeats by itself. 1,000 to 3,600,000; default 30,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * How many milliseconds to wait for the lock before the call rejects with CASSIO_TIMEOUT. With 0
   * it does not wait. Default: no limit.
   */
  readonly waitMs?: number | undefined
  /** Ends the wait with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
  /**
   * Called when the lock is or may be lost, because no node could be reached for `ttlMs`, the login
   * has ended, or this process was paused.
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
  /** Fires when the lock is lost. */
  readonly signal: AbortSignal
  /**
   * Releases the lock. If this fails, call it again, or else the next holder has to wait for
   * `ttlMs`. May be called twice.
   */
  release(): Promise<void>
  /** Calls `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

export interface LinePorts extends WaitPorts {
  readonly atomic: Pick<AtomicCalls, 'run' | 'update'>
  /** The error with which nodes have ended the client's login, if they have. */
  loginError(): CassioError | undefined
}

/** The fields that a program chooses for its entry in a line, which is a lock's queue. */
export type OwnFields = Pick<LockLineEntry, 'kind' | 'data' | 'seats'>
/** The entry's fields, or a function that derives them from the line. */
type Own = OwnFields | ((line: LockLine) => OwnFields)

const HOLD_NAMES = new Set(['ttlMs', 'waitMs', 'signal', 'onLost', 'onProblem'])
export const TTL_MS = { min: 1_000, standard: 30_000, max: 3_600_000 }
/** How many heartbeats are sent within `ttlMs`. */
const BEATS_PER_TTL = 3
const POLL_MS = { max: 500 }

/**
 * This program's entry in a line. A line is the queue that a lock, semaphore or barrier stores
 * under its key; the holders and waiters in it are its members. The entry stays as long as
 * heartbeats are written.
 */
export class LineMembership implements Held {
  fence = 0n
  private readonly controller = new AbortController()
  private readonly line: SharedLine
  private readonly detector = new DeadEntryDetector()
  private readonly pace = new PollPace()
  private readonly id: string
  private readonly ttlMs: number
  /** Until this time no other member can have removed this entry as dead. */
  private safeUntilMs = 0
  private beatAtMs = 0
  private timer: Timer | undefined
  private lossTimer: Timer | undefined
  private leaving: Promise<void> | undefined
  /** Called once the entry has been removed. */
  onReleased: (() => void) | undefined

  /** @throws RangeError for options outside their limits. */
  constructor(
    private readonly client: CoordinationClient,
    key: Key,
    private readonly ports: LinePorts,
    private readonly options: HoldOptions,
  ) {
    this.ttlMs = ttlOf(options)
    checkNames(options, HOLD_NAMES)
    checkCallback('onProblem', options.onProblem)
    this.id = Array.from({ length: 4 }, () =>
      Math.floor(ports.random.unit() * 2 ** 32)
        .toString(16)
        .padStart(8, '0'),
    ).join('')
    this.line = new SharedLine(client, key, ports.atomic, this.id)
  }

  get signal(): AbortSignal {
    return this.controller.signal
  }

  /** The line's entries when it was last read. */
  get entries(): readonly LockLineEntry[] {
    return this.line.latest?.entries ?? []
  }

  /**
   * Joins the end of the line, and waits until this entry is admitted.
   * @param step Runs after each read of the line.
   * @throws CassioError CASSIO_TIMEOUT, CASSIO_ABORTED, or the error of a call, after leaving the
   * line.
   */
  async enter(
    own: Own,
    isAdmitted: (line: LockLine, id: string) => boolean,
    step: (line: SharedLine) => Promise<unknown> = async () => {},
  ): Promise<void> {
    const { waitMs = Number.POSITIVE_INFINITY, signal } = this.options
    const untilMs = this.nowMs + waitMs
    const join = () => retryAfterProcessPause(this.ports, () => this.join(own))
    const poll = async (read: () => Promise<unknown>): Promise<boolean> =>
      (await pollUntil(this.ports, untilMs, read)) === ABOVE_RATE
    try {
      signal?.throwIfAborted()
      await join()
      for (;;) {
        await poll(() => step(this.line))
        if (isAdmitted(this.line.latest ?? EMPTY, this.id)) break
        if (this.nowMs >= untilMs) throw notFree(waitMs)
        await this.sleep(Math.min(this.pollMs, untilMs - this.nowMs))
        signal?.throwIfAborted()
        const isRefused = await poll(() => this.refresh())
        if (isAdmitted(this.line.latest ?? EMPTY, this.id)) break
        // The entry is gone if other members removed it while this process was paused. Join again.
        if (this.own === undefined) await join()
        else if (this.nowMs >= this.beatAtMs) {
          await retryAfterProcessPause(this.ports, () => this.beat())
        }
        // The user's rate limit refused the poll. Pause, so that other calls get their share.
        if (isRefused)
          await this.sleep(
            Math.min(POLL_MS.max, this.ttlMs / 10, Math.max(0, untilMs - this.nowMs)),
          )
      }
      signal?.throwIfAborted()
    } catch (error) {
      await this.release().catch(() => {})
      if (signal?.aborted !== true) throw error
      const message = 'the wait was aborted by its signal'
      throw new CassioError('CASSIO_ABORTED', message, {}, { cause: signal.reason })
    }
    if (!this.hasLeft) this.client.on('loginEnded', this.onLoginEnded)
    this.keepAlive()
  }

  release(): Promise<void> {
    this.client.off('loginEnded', this.onLoginEnded)
    this.timer?.cancel()
    this.lossTimer?.cancel()
    this.leaving ??= this.line.edit({ leave: this.id }).then(
      () => this.onReleased?.(),
      (error) => {
        this.leaving = undefined
        throw error
      },
    )
    return this.leaving
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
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

  get hasLeft(): boolean {
    return this.leaving !== undefined
  }

  private get nowMs(): number {
    return this.ports.clock.monotonicMs()
  }

  /** How long to wait before the next poll: shorter near the front of the line. */
  private get pollMs(): number {
    const ms = this.pace.pauseMs(this.line.latest ?? EMPTY, this.id, this.nowMs)
    return Math.min(ms * (0.5 + this.ports.random.unit()), Math.max(1, this.beatAtMs - this.nowMs))
  }

  private async join(own: Own): Promise<void> {
    const { id, ttlMs, line } = this
    const beganMs = this.nowMs
    const joining = ({ data, ...fields }: OwnFields) => {
      return { join: { id, ...fields, ttlMs, beat: 0, ...(data !== undefined && { data }) } }
    }
    const stamp =
      typeof own === 'function'
        ? (await line.change((now) => editLine(now, joining(own(now ?? EMPTY))))).stamp
        : await line.edit(joining(own))
    this.fence = fenceOf(stamp!)
    this.noteBeat(beganMs)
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

  private noteBeat(beganMs: number): void {
    this.safeUntilMs = beganMs + this.ttlMs
    this.beatAtMs = beganMs + this.ttlMs / BEATS_PER_TTL
  }

  /**
   * Called once the member is admitted. Writes heartbeats from now on, and reports the lock as lost
   * when they do not get through.
   */
  private keepAlive(): void {
    if (this.hasLeft || this.signal.aborted) return
    const { timers } = this.ports
    const { nowMs } = this
    this.lossTimer?.cancel()
    this.lossTimer = timers.after(Math.max(0, this.safeUntilMs - nowMs), () => {
      const time = formatDuration(this.ttlMs)
      const silence = new Error(`no node has accepted a sign of life for ${time}`)
      void this.lose(this.ports.loginError() ?? silence)
    })
    this.timer = timers.after(Math.max(0, this.beatAtMs - nowMs), () => void this.renew())
  }

  private readonly onLoginEnded = ({ error }: ClientEvents['loginEnded']): void => {
    notify(this.options.onProblem, error)
  }

  private async renew(): Promise<void> {
    try {
      if (!(await this.beat()))
        void this.lose(
          new Error('other members removed the holder because it showed no sign of life'),
        )
    } catch (error) {
      if ((error as CassioError).code === 'CASSIO_NO_KEYSPACE') void this.lose(error as Error)
      // Try again soon, until the loss timer fires.
      this.beatAtMs = this.nowMs + POLL_MS.max
    }
    this.keepAlive()
  }

  /** Tells the holder that it has lost the lock, and tries to leave the line. */
  async lose(reason: Error): Promise<void> {
    if (this.hasLeft) return
    this.controller.abort(reason)
    this.options.onLost?.(reason)
    await this.release().catch(() => {})
  }

  private sleep(ms: number): Promise<void> {
    return pause(this.ports, ms, this.options.signal)
  }
}

function notFree(waitMs: number): CassioError {
  const message = `not free within ${formatDuration(waitMs)}`
  return new CassioError('CASSIO_TIMEOUT', message, {
    advice: 'Wait longer, or continue without it.',
  })
}

function ttlOf({ ttlMs = TTL_MS.standard }: HoldOptions): number {
  if (ttlMs >= TTL_MS.min && ttlMs <= TTL_MS.max) return ttlMs
  throw new RangeError(`ttlMs must be from ${TTL_MS.min} to ${TTL_MS.max}`)
}
