import { within } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { ClientPorts } from '../options'

/** The release of a lock waits for a 'write'. `disconnect` waits for calls of both kinds. */
export type CallKind = 'write' | 'other'

/** How often a release checks whether the functions that it waits for may be waiting for it. */
const RELEASE_CHECK_MS = 250

/** Which lock was asked for, and when. */
export interface LockRequest {
  readonly name: string
  readonly askedMs: number
  readonly ttlMs: number
}

type Ports = Pick<ClientPorts, 'clock' | 'timers'>

/** A call that may make further requests, such as `setMany` or `update`. */
export class OpenCall {
  /** Since when the call awaits the application's code; otherwise infinite. */
  outsideSinceMs = Number.POSITIVE_INFINITY
  /** Set if the call waits for a lock or the like. */
  awaitedLock: LockRequest | undefined
  /** The time limit of the application's function. Undefined if the call has no function. */
  functionMs: number | undefined
  readonly beganMs: number
  private outsideCount = 0
  private ending: Promise<void> | undefined
  private onEnd: (() => void) | undefined

  constructor(
    readonly kind: CallKind,
    private readonly ports: Ports,
    public patienceMs: number,
  ) {
    this.beganMs = ports.clock.monotonicMs()
  }

  /**
   * Wraps a function of the application. It may never return, or may itself await `disconnect`. So
   * `disconnect` stops waiting for the call when the function has run for `timeoutMs`.
   * @param timeoutMs The call's own limit, which counts if it is longer than the client's.
   */
  outside<Args extends unknown[], Result>(
    run: (...args: Args) => Result,
    timeoutMs = 0,
  ): (...args: Args) => Result {
    this.functionMs = timeoutMs || this.patienceMs
    if (timeoutMs > this.patienceMs) this.patienceMs = timeoutMs
    return (...args) => {
      const beganMs = this.ports.clock.monotonicMs()
      const result = run(...args)
      if (typeof (result as PromiseLike<unknown> | undefined)?.then !== 'function') return result
      this.outsideCount += 1
      this.outsideSinceMs = beganMs
      return Promise.resolve(result).finally(() => {
        this.outsideCount -= 1
        if (this.outsideCount === 0) this.outsideSinceMs = Number.POSITIVE_INFINITY
      }) as Result
    }
  }

  end(): void {
    this.onEnd?.()
  }

  /** Resolves when the call ends. The call must still be open. */
  ended(): Promise<void> {
    this.ending ??= new Promise((resolve) => {
      this.onEnd = resolve
    })
    return this.ending
  }

  /** Resolves when the call has ended, or is stuck in the application's code. */
  async settled(): Promise<void> {
    const { clock, timers } = this.ports
    const ended = this.ended().then(() => true)
    for (;;) {
      const leftMs = this.outsideSinceMs + this.patienceMs - clock.monotonicMs()
      if (leftMs <= 0) return
      if (await within(timers, Math.min(Math.ceil(leftMs), this.patienceMs), ended)) return
    }
  }
}

/**
 * Lets a client that is being disconnected refuse new calls, and yet finish those that have begun.
 * A call of several requests runs in `run`, and makes its later requests through `resume` or
 * `admit`. A call of one request needs neither, because the dispatcher finishes it.
 */
export class OpenCalls {
  state: 'open' | 'finishing' | 'closed' = 'open'
  private readonly calls = new Set<OpenCall>()
  private isResuming = false

  constructor(
    private readonly ports: () => Ports,
    private readonly timeoutMs: number,
  ) {}

  /** @throws CassioError CASSIO_CLOSED unless a request may be made now. */
  check(): void {
    if (this.state === 'open' || (this.state === 'finishing' && this.isResuming)) return
    throw closedError()
  }

  /** Runs a new call. @throws as `check` and `body` do. */
  async run<Result>(kind: CallKind, body: (call: OpenCall) => Promise<Result>): Promise<Result> {
    this.check()
    const call = new OpenCall(kind, this.ports(), this.timeoutMs)
    this.calls.add(call)
    try {
      return await body(call)
    } finally {
      this.calls.delete(call)
      call.end()
    }
  }

  /** Runs work that cleans up, such as a release. It may begin while the client is finishing. */
  finish<Result>(body: () => Promise<Result>): Promise<Result> {
    return this.resume(() => this.run('other', body))
  }

  /** Runs a step of an open call. The requests that it makes before it returns are admitted. */
  resume<Result>(step: () => Result): Result {
    const { isResuming } = this
    this.isResuming = true
    try {
      return step()
    } finally {
      this.isResuming = isResuming
    }
  }

  /** Returns a view of `target` whose methods and getters run in `resume`. */
  admit<Target extends object>(target: Target): Target {
    const get = (_: Target, name: string | symbol): unknown => {
      const member: unknown = this.resume(() => Reflect.get(target, name))
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => this.resume(() => Reflect.apply(member, target, args))
    }
    return new Proxy(target, { get })
  }

  /** Waits for the calls that are open now. */
  settled(): Promise<unknown> {
    return Promise.all([...this.calls].map((call) => call.settled()))
  }

  /**
   * Waits for the open writes that may have been made under `lock`, before the lock is freed. The
   * function of an `update` or transaction may in turn wait for the release, in two ways:
   *
   * - It may hold the lock or wait for it, if it was running when this client asked for that lock.
   *   Its call is skipped. Only `AsyncLocalStorage` could tell which code has asked, and that slows
   *   every promise of the process.
   * - It may await `release`, or what follows it, such as the release of an outer lock. So
   *   `onHeldUp` answers the caller of `release` early, while the lock stays held.
   *
   * A function that never returns keeps the lock for `ttlMs`, as a dead holder would.
   */
  async writesEnded(lock: LockRequest, onHeldUp: () => void): Promise<void> {
    const { clock, timers } = this.ports()
    const writes = [...this.calls].filter(
      ({ kind, functionMs, beganMs }) =>
        kind === 'write' && (functionMs !== undefined || beganMs >= lock.askedMs),
    )
    for (let isFirst = true; ; isFirst = false) {
      const nowMs = clock.monotonicMs()
      const askedMs = Math.max(lock.askedMs, this.lastAskedMs(lock.name))
      const keepMs = this.state === 'open' ? lock.ttlMs : 0
      const left = writes.filter(
        (call) =>
          this.calls.has(call) &&
          call.outsideSinceMs > Math.max(askedMs, nowMs - Math.max(call.patienceMs, keepMs)),
      )
      if (left.length === 0) return
      const anyAskedMs = this.lastAskedMs()
      // After half of its time, a transaction can still commit.
      const mayWait = ({ outsideSinceMs, functionMs = 0 }: OpenCall): boolean =>
        outsideSinceMs <= Math.max(anyAskedMs, nowMs - Math.min(functionMs, this.timeoutMs) / 2)
      if (!isFirst && left.some(mayWait)) onHeldUp()
      await within(timers, RELEASE_CHECK_MS, Promise.all(left.map((call) => call.ended())))
    }
  }

  /** When the latest wait for this lock began, among those that still last. Default: any lock. */
  private lastAskedMs(name?: string): number {
    let askedMs = Number.NEGATIVE_INFINITY
    for (const { awaitedLock } of this.calls)
      if (awaitedLock && (name === undefined || awaitedLock.name === name))
        askedMs = Math.max(askedMs, awaitedLock.askedMs)
    return askedMs
  }
}

export function closedError(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the client has been disconnected')
}
