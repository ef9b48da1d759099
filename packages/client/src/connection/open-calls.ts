import type { Timer } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { ClientPorts } from '../options'

/** The release of a lock waits for a 'write'. `disconnect` waits for calls of both kinds. */
export type CallKind = 'write' | 'other'

/** How long a release waits for writes that may be queued behind a function that needs the lock. */
const RELEASE_PATIENCE_MS = 250

/** Which lock was asked for, and when. */
export interface LockRequest {
  readonly name: string
  readonly askedMs: number
}

type Ports = Pick<ClientPorts, 'clock' | 'timers'>

/** A call that may make further requests, such as `setMany` or `update`. */
export class OpenCall {
  /** Since when the call awaits the application's code; otherwise infinite. */
  outsideSinceMs = Number.POSITIVE_INFINITY
  /** Set if the call waits for a lock or the like. */
  awaitedLock: LockRequest | undefined
  private outsideCount = 0
  private readonly onEnd = new Set<() => void>()

  constructor(
    readonly kind: CallKind,
    private readonly ports: Ports,
    private patienceMs: number,
  ) {}

  /**
   * Wraps a function of the application. It may never return, or may itself await `disconnect` or a
   * release. So these stop waiting for the call when the function has run for `timeoutMs`.
   * @param timeoutMs The call's own limit, which counts if it is longer than the client's.
   */
  outside<Args extends unknown[], Result>(
    run: (...args: Args) => Result,
    timeoutMs = 0,
  ): (...args: Args) => Result {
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
    for (const listener of this.onEnd) listener()
  }

  /** Resolves when the call has ended, or is stuck in the application's code. */
  settled(): Promise<void> {
    const { clock, timers } = this.ports
    return new Promise((resolve) => {
      let timer: Timer | undefined
      const stop = (): void => {
        timer?.cancel()
        this.onEnd.delete(stop)
        resolve()
      }
      const check = (): void => {
        const leftMs = this.outsideSinceMs + this.patienceMs - clock.monotonicMs()
        if (leftMs <= 0) stop()
        else timer = timers.after(Math.min(Math.ceil(leftMs), this.patienceMs), check)
      }
      this.onEnd.add(stop)
      check()
    })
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
   * Waits for the writes that are open now, before `lock` is released. A function that was running
   * when this client asked for that lock may hold it or wait for it, so its call is skipped. Other
   * writes may be queued behind such a function, so the wait ends if it keeps running. It also
   * ends if a function may be waiting for another lock, whose release may come after this one.
   * @param sent Waits for single requests, with or without the keys that transactions have read.
   */
  async writesEnded(
    lock: LockRequest,
    sent: (skipsClaimed: boolean) => Promise<unknown> | undefined,
  ): Promise<void> {
    const writes = (): OpenCall[] => [...this.calls].filter(({ kind }) => kind === 'write')
    const begun = writes()
    const lockers = (isAnyLock = false): OpenCall[] => {
      let { askedMs } = lock
      for (const { awaitedLock } of this.calls)
        if (awaitedLock && (isAnyLock || awaitedLock.name === lock.name))
          askedMs = Math.max(askedMs, awaitedLock.askedMs)
      return writes().filter((call) => call.outsideSinceMs <= askedMs)
    }
    const mayBeStuck = (): boolean =>
      lockers().length > 0 || lockers(true).some((call) => begun.includes(call))
    let timer: Timer | undefined
    const heldUp = new Promise<true>((resolve) => {
      const watch = (): void => {
        const check = (): void => (mayBeStuck() ? resolve(true) : watch())
        timer = this.ports().timers.after(RELEASE_PATIENCE_MS, check)
      }
      watch()
    })
    const skipped = new Set(lockers())
    const ended = Promise.all(begun.map((call) => skipped.has(call) || call.settled()))
    const isHeldUp =
      (await Promise.race([heldUp, ended])) === true ||
      (await Promise.race([heldUp, sent(lockers().length > 0)])) === true
    timer?.cancel()
    if (isHeldUp) await sent(true)
  }
}

export function closedError(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the client has been disconnected')
}
