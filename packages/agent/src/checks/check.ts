import type { GrpcProbe, ProbeRequest } from '@cassiopeia/env'
import { type HostPort, parseAddress, parseDuration } from '@cassiopeia/protocol'
import { quoted } from '../catalog/records'

/** Defines health checks, and turns their results into a status. Pure. */

export type CheckStatus = 'passing' | 'warning' | 'critical'

export interface HttpTarget extends ProbeRequest {
  readonly type: 'http'
  /** Which redirects are followed. Default: none. */
  readonly redirects?: 'all' | 'sameHost' | undefined
}

export type CheckTarget =
  | HttpTarget
  | ({ readonly type: 'grpc' } & GrpcProbe)
  | { readonly type: 'tcp'; readonly address: HostPort }
  | { readonly type: 'run'; readonly command: string }
  | { readonly type: 'ttl'; readonly ttlMs: number }

export interface Check {
  /** Names the check in reports and sessions. */
  readonly id: string
  readonly target: CheckTarget
  readonly everyMs: number
  readonly timeoutMs: number
  /** The status becomes critical after this number of failures in a row. */
  readonly failures: number
  /** The initial status of a ttl check, which waits for reports. Default: critical. */
  readonly initial?: CheckStatus | undefined
  /** The status of any other type of check before its first result. Default: no status. */
  readonly assumed?: CheckStatus | undefined
  /** The status becomes warning after this number of failures in a row. Default: never. */
  readonly failuresToWarn?: number | undefined
  /** The status recovers after this number of non-critical results in a row. Default: 1. */
  readonly successes?: number | undefined
  /** The check's service leaves the catalog once the check has been critical for this long. */
  readonly removeAfterMs?: number | undefined
  /** Display texts, which Consul's clients show. */
  readonly name?: string | undefined
  readonly notes?: string | undefined
}

export interface CheckResult {
  readonly status: CheckStatus
  readonly output: string
}

export const CHECK_DEFAULTS = Object.freeze({ everyMs: 5_000, timeoutMs: 2_000, failures: 2 })
/** Shorter intervals would keep the host busy. */
export const INTERVAL_MS_MIN = 100
/** 24 days, because a timer cannot wait longer than 2^31 ms. */
const DURATION_MS_MAX = 24 * 86_400_000

/** While a new check is critical and has never succeeded, it runs this often. */
const STARTING_EVERY_MS = 250
/** A check counts as new for this long. */
const STARTING_MS = 10_000

/** @throws RangeError that says what was expected. */
export function parseCheckDuration(text: unknown, minMs: number): number {
  const ms = parseDuration(String(text), minMs)
  if (ms > DURATION_MS_MAX) throw new RangeError(`${quoted(text)} is longer than 24d`)
  return ms
}

/** @throws Error that says what was expected. */
export function parseTarget(text: string): CheckTarget {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return { type: 'http', url: text }
  if (text.startsWith('tcp://')) return { type: 'tcp', address: parseAddress(text.slice(6)) }
  if (text.startsWith('ttl:')) {
    return { type: 'ttl', ttlMs: parseCheckDuration(text.slice(4), INTERVAL_MS_MIN) }
  }
  if (/^run:\s*\S/.test(text)) return { type: 'run', command: text.slice(4) }
  throw new RangeError(
    `expected http://HOST:PORT/PATH, tcp://HOST:PORT, run:COMMAND or ttl:15s, not ${quoted(text)}`,
  )
}

export function statusOfHttp(code: number): CheckStatus {
  if (code >= 200 && code < 300) return 'passing'
  return code === 429 ? 'warning' : 'critical'
}

/** Interprets an exit code by the convention of Nagios plugins. */
export function statusOfExit(code: number): CheckStatus {
  return code === 0 ? 'passing' : code === 1 ? 'warning' : 'critical'
}

export function worstOf(statuses: readonly CheckStatus[]): CheckStatus {
  if (statuses.includes('critical')) return 'critical'
  return statuses.includes('warning') ? 'warning' : 'passing'
}

/**
 * Turns the results of one check into its status. Without an assumed status, a check is critical
 * from its first result until it has succeeded often enough.
 */
export class CheckCore {
  /** Before the first result, this is the check's `assumed` status, if it has one. */
  status: CheckStatus | undefined
  output = ''
  private failures = 0
  private successes = 0
  private hasBeenHealthy = false

  constructor(
    private readonly check: Omit<Check, 'id' | 'target' | 'timeoutMs'>,
    private readonly startedMs: number,
  ) {
    this.status = check.assumed
  }

  /** @returns whether the status has changed. */
  take({ status, output }: CheckResult): boolean {
    const before = this.status
    this.output = output
    this.failures = status === 'critical' ? this.failures + 1 : 0
    this.hasBeenHealthy ||= status !== 'critical'
    this.successes = status === 'critical' ? 0 : this.successes + 1
    const { failures, failuresToWarn = failures, successes = 1 } = this.check
    if (this.successes >= successes || this.failures >= failures) this.status = status
    else if (before === undefined) this.status = 'critical'
    else if (this.failures >= failuresToWarn && before === 'passing') this.status = 'warning'
    return this.status !== before
  }

  /** Returns the time between the end of one run of the check and the start of the next run. */
  pauseMs(nowMs: number): number {
    const isStarting = !this.hasBeenHealthy && nowMs - this.startedMs < STARTING_MS
    const { everyMs } = this.check
    return isStarting && this.status === 'critical' ? Math.min(STARTING_EVERY_MS, everyMs) : everyMs
  }
}
