/**
 * Decides whether a Redis or HTTP client has given up its requests. Such a client may go on through
 * another connection, and its earlier writes must not undo what it writes there.
 *
 * On TCP, giving up looks like the half-close of `nc -N`, or like a client that writes and closes
 * without waiting. But those end their input right after their last request. So a client has given
 * up only if its connection was silent for a while before it ended.
 */
import type { Timer, Timers } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

/** Together 100 to 150 ms: more than a program needs to close, and less than usual timeouts. */
const TICK_MS = 50
const SILENT_TICKS = 3

export interface WaitingClient {
  readonly hasGivenUp: boolean
  /** Keeps the client's transactions with a `line` behind its changes of unknown outcome. */
  readonly doubts?: {
    readonly hasAny: boolean
    add(keys: Iterable<Buffer>): void
    settle(nextKey: Buffer | undefined): Promise<void>
  }
}

/**
 * Measures the silence of connections in ticks of one shared timer. The clock would not do: after a
 * long turn of the event loop, an end that came with the request would seem to have come late.
 */
export class SilenceTimer {
  private ticks = 0
  private lastMark = 0
  private timer: Timer | undefined

  constructor(private readonly timers: Timers) {}

  /** Returns a mark for `isLongSince`. Call it whenever a connection is active. */
  mark(): number {
    this.timer ??= this.timers.after(TICK_MS, this.tick)
    this.lastMark = this.ticks
    return this.ticks
  }

  isLongSince(mark: number): boolean {
    return this.ticks - mark >= SILENT_TICKS
  }

  close(): void {
    this.timer?.cancel()
  }

  private readonly tick = (): void => {
    this.ticks += 1
    this.timer = this.isLongSince(this.lastMark) ? undefined : this.timers.after(TICK_MS, this.tick)
  }
}

/** @throws CassioError CASSIO_TIMEOUT if the client has given up. */
export function checkWaiting(client: WaitingClient | undefined): void {
  if (client?.hasGivenUp !== true) return
  const message = 'the client has closed its connection after waiting for an answer'
  throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown' })
}

/** Wraps an operation, so that it fails if the client has given up by the time it runs. */
export function whileWaiting<Args extends unknown[], Result>(
  client: WaitingClient | undefined,
  operation: (...args: Args) => Result,
): (...args: Args) => Result {
  if (client === undefined) return operation
  return (...args) => {
    checkWaiting(client)
    return operation(...args)
  }
}
