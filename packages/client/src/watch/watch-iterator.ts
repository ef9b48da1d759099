import { bindContext } from '@cassiopeia/env'
import { DataAge } from '@cassiopeia/mirror'
import {
  type CassioError,
  parseWatchConsistency,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import { type CallOptions, checkCallback, signalOf, timeoutOf } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { type AnyAnswer, WatchRequests, type WatchSettings } from './watch-requests'

/** A node answers after this time even when nothing has changed. */
const WAIT_MS = 5_000
const TIMEOUT_MS_DEFAULT = 30_000

/** @throws TypeError unless the option `from` is text or absent. */
export function fromOf({ from }: { readonly from?: string | undefined }): string | undefined {
  if (from !== undefined && typeof from !== 'string') throw new TypeError('from must be text')
  return from
}

/** What the watches of keys and of tables share: it polls for events, and hands them out. */
export abstract class WatchIterator<Event> implements AsyncIterableIterator<Event> {
  /**
   * Resolves when the watch has begun: no later change is missed.
   * @throws as `next` does.
   */
  readonly started: Promise<void>
  /** @internal */
  protected readonly requests: WatchRequests<AnyAnswer>
  /** @internal */
  protected readonly aborter = new AbortController()
  /** @internal */
  protected events: Event[] = []
  /** All writes acknowledged before this monotonic time have been received. */
  private currentMs = Number.NEGATIVE_INFINITY
  /** `currentMs` before the last answer. `staleMs` uses it while that answer has unread events. */
  private takenMs = Number.NEGATIVE_INFINITY
  private readonly age: DataAge
  /** The request in flight. */
  private polling: Promise<void> | undefined
  private isOver = false
  /** Whether the watch was made before `disconnect`, which then ends it without an error. */
  private readonly wasOpen: boolean
  private readonly signal: AbortSignal | undefined

  /** @internal */
  constructor(
    private readonly caller: Caller,
    filter: WatchSettings['filter'],
    options: CallOptions & {
      readonly from?: string | undefined
      readonly consistency?: WatchConsistency | undefined
      readonly onProblem?: WatchSettings['onProblem']
    },
    from: string | undefined = fromOf(options),
  ) {
    const { onProblem, consistency = 'QUORUM' } = options
    checkCallback('onProblem', onProblem)
    const level = parseWatchConsistency(`${consistency}`)
    const timeoutMs = timeoutOf(options, TIMEOUT_MS_DEFAULT)
    const { aborts, ending } = caller.session
    this.age = new DataAge(caller.session.ports.clock)
    this.wasOpen = !ending.aborted
    this.signal = signalOf(options)
    for (const signal of [this.signal, ending]) {
      if (signal === undefined || this.aborter.signal.aborted) continue
      const end = () => this.aborter.abort(signal.reason)
      if (signal.aborted) end()
      else {
        aborts.add(signal, end)
        this.aborter.signal.addEventListener('abort', () => aborts.remove(signal, end))
      }
    }
    const terms = {
      filter,
      level,
      from,
      timeoutMs,
      waitMs: WAIT_MS,
      failoverMs: Math.min(timeoutMs, WAIT_MS),
      awaitsLogin: true,
      outlastsOutages: onProblem !== undefined && options.timeoutMs === undefined,
      onProblem: bindContext(onProblem),
    }
    this.requests = new WatchRequests(caller, terms, this.aborter.signal)
    this.started = this.poll()
    this.polling = this.started
    // If the caller does not await `started`, `next` reports the failure.
    this.started.catch(() => {})
  }

  /**
   * How far the watch may be behind, in milliseconds. For every write acknowledged longer ago,
   * `next` has returned an event or a gap, unless the write began before the watch. Infinity until
   * a node reports how far behind it is.
   */
  get staleMs(): number {
    return this.age.of(this.events.length > 0 ? this.takenMs : this.currentMs)
  }

  /** Returns the watch itself, for `for await`. */
  [Symbol.asyncIterator](): this {
    return this
  }

  /**
   * Waits for the next event. The iteration ends when the client is disconnected.
   * @throws CassioError when no node has answered for `timeoutMs`, or when the signal fires;
   *   CASSIO_UNAUTHORIZED when the login has ended.
   */
  async next(): Promise<IteratorResult<Event, undefined>> {
    for (;;) {
      if (this.signal?.aborted) this.dropEvents()
      const event = this.events.shift()
      if (event !== undefined) return { done: false, value: event }
      if (this.isOver) return { done: true, value: undefined }
      this.polling ??= this.poll()
      const { polling } = this
      try {
        await polling
      } catch (error) {
        if (this.isOver) continue
        this.isOver = true
        this.aborter.abort()
        if (
          this.wasOpen &&
          (error as CassioError).code === 'CASSIO_CLOSED' &&
          this.caller.session.isClosed
        )
          continue
        throw error
      } finally {
        // Another pending `next` may have begun the next poll already.
        if (this.polling === polling) this.polling = undefined
      }
    }
  }

  /** Ends the watch. `break` in a `for await` loop calls it. */
  async return(): Promise<IteratorResult<Event, undefined>> {
    this.isOver = true
    this.dropEvents()
    this.aborter.abort()
    return { done: true, value: undefined }
  }

  private dropEvents(): void {
    if (this.events.length > 0) this.currentMs = this.takenMs
    this.events = []
  }

  private async poll(): Promise<void> {
    const { answer, currentMs } = await this.requests.next()
    this.take(answer)
    this.age.check(this.currentMs)
    this.takenMs = this.currentMs
    this.currentMs = Math.max(this.currentMs, currentMs ?? this.currentMs)
  }

  /** Adds the events of an answer, and moves the cursor. @internal */
  protected abstract take(answer: AnyAnswer): void
}
