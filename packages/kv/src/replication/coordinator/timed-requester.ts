import type { LevelCode, RequestTimes, Verb } from '../../base/telemetry/request-times'
import { Outcome, outcomeOf } from '../../base/telemetry/request-times'
import type { Span } from '../../base/telemetry/tracing'
import type { Requester } from './operation'

/**
 * Passes on the answer to a plain request that has continued as an atomic operation, and records
 * the outcome and latency as those of the plain request.
 */
export class TimedRequester implements Requester {
  constructor(
    private readonly inner: Requester,
    private readonly times: RequestTimes,
    private readonly verb: Verb,
    private readonly level: LevelCode,
    private readonly startedMs: number,
    private readonly key: Buffer,
  ) {
    times.begin()
  }

  get hasGivenUp(): boolean | undefined {
    return this.inner.hasGivenUp
  }

  get isRetrying(): boolean | undefined {
    return this.inner.isRetrying
  }

  spanOf(token: number): Span | undefined {
    return this.inner.spanOf?.(token)
  }

  onWritten(
    token: number,
    acknowledged: number,
    required: number,
    superseded: boolean,
    stamps: Buffer,
    at: number,
  ): void {
    this.end(Outcome.ok)
    this.inner.onWritten(token, acknowledged, required, superseded, stamps, at)
  }

  onFound(token: number, cell: Buffer, at: number): void {
    this.end(Outcome.ok)
    this.inner.onFound(token, cell, at)
  }

  onNotFound(token: number): void {
    this.end(Outcome.ok)
    this.inner.onNotFound(token)
  }

  onFailed(token: number, error: Error): void {
    this.end(outcomeOf(error))
    this.inner.onFailed(token, error, this.key)
  }

  private end(outcome: Outcome): void {
    this.times.endLate(this.verb, this.level, outcome, this.startedMs, this.key)
  }
}
