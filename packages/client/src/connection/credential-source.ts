import { backoffMs, type Ports, type Timer } from '@cassiopeia/env'
import { CassioError, endOfToken, formatDuration, readToken } from '@cassiopeia/protocol'
import {
  type CredentialOptions,
  functionsIn,
  Security,
  type SecurityOptions,
  securityViolations,
} from './security'

export interface CredentialOwner {
  /** The application's credential functions have finished. `isNew`: they gave new credentials. */
  onAsked(isNew: boolean): void
  onFailure(error: CassioError): void
}

/** One set of results of the credential functions. */
export interface Credentials {
  readonly security: Security
  /** The values as JSON, to detect whether they have changed. */
  readonly text: string
  /** When the token or the certificate expires; Infinity if that is not known. */
  readonly endMs: number
}

/** The timeout of a credential function. It is then retried, but a late result is still used. */
export const ANSWER_MS_MAX = 10_000
/** Credentials are renewed when this share of their remaining lifetime has passed. */
const RENEW_SHARE = 2 / 3
/** `tick` is called at this interval, so a renewal may begin this much later than planned. */
const TICK_MS = 1_000
/** After a failed renewal of expiring credentials, the next try comes within this time. */
const RETRY_MS = 30_000
/**
 * The pause between retries of a refused login grows from `min` to `max`. While no connection is
 * logged in, it grows only to `loggedOut`.
 */
const PAUSE_MS = { min: 250, loggedOut: 5_000, max: 60_000 }

/**
 * Calls the application's functions for `token`, `password` and `tls`, and decides which
 * credentials new connections use. The functions are called
 *
 * - before the first connection;
 * - after two thirds of the time that the token or certificate has left, by the nodes' clocks. If
 *   they return the same values, they are called again after two thirds of the rest, and so on;
 * - immediately when a login ends, and with growing pauses while nodes refuse the login.
 *
 * New credentials are on trial until a node accepts them. If a node refuses them during the trial,
 * say because their file was half written, the client returns to the credentials that still work.
 *
 * The functions are not called for each connection, or at a fixed interval, because a function may
 * issue a new token each time.
 */
export class CredentialSource {
  private credentials: Credentials | undefined
  /** The latest credentials that a node has accepted. */
  private accepted: Credentials | undefined
  /**
   * A login begins with 'asking' the functions, and then 'trying' their result on a node. It is
   * 'settled' once it has succeeded or failed.
   */
  private phase: 'asking' | 'trying' | 'settled' = 'asking'
  /** Why the last call of the functions brought no new credentials. */
  private failure: CassioError | undefined
  /** Why the last login has ended. */
  private logout: CassioError | undefined
  private answerTimer: Timer | undefined
  private renewAtMs: number | undefined
  private pausedAtMs = Number.NEGATIVE_INFINITY
  private pauses = 0
  /** The numbers of the last call of the functions that began, and of the last that succeeded. */
  private asked = 0
  private answered = 0

  constructor(
    private readonly options: CredentialOptions,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'network'>,
    private readonly owner: CredentialOwner,
  ) {}

  /** The credentials for a new connection; undefined while usable ones are still awaited. */
  get current(): Security | undefined {
    return this.phase === 'asking' ? undefined : this.credentials?.security
  }

  /** Whether requests should wait for a login instead of failing. */
  get isRenewing(): boolean {
    return this.phase !== 'settled'
  }

  /** The failure of the functions, if they have never returned credentials. */
  get firstFailure(): CassioError | undefined {
    return this.credentials === undefined ? this.failure : undefined
  }

  get hasCredentials(): boolean {
    return this.credentials !== undefined
  }

  /** The error for a request that times out while credentials are awaited; otherwise undefined. */
  get lateError(): CassioError | undefined {
    if (this.phase !== 'asking') return undefined
    const late = failureOf(this.options, 'no result yet')
    return this.logout === undefined ? late : joined(this.logout, late)
  }

  isOutdated(security: Security): boolean {
    return security !== this.credentials?.security
  }

  /** Appends the failure of the credential functions, if any, to a node's refusal. */
  explain(refusal: CassioError): CassioError {
    return this.failure === undefined ? refusal : joined(refusal, this.failure)
  }

  /** Calls the credential functions, unless they are already running. */
  ask(): void {
    if (this.answerTimer !== undefined) return
    this.asked += 1
    const number = this.asked
    this.answerTimer = this.ports.timers.after(ANSWER_MS_MAX, () => {
      const late = failureOf(this.options, `no result within ${formatDuration(ANSWER_MS_MAX)}`)
      if (this.hasCredentials) return this.fail(number, late)
      // Only `connectTimeoutMs` limits the wait for the first credentials.
      this.answerTimer = undefined
      this.ask()
      this.owner.onFailure(late)
    })
    resolveCredentials(this.options, this.ports).then(
      (credentials) => this.take(number, credentials),
      (error: CassioError) => this.fail(number, error),
    )
  }

  /**
   * Renews the credentials when that is due. Call it every second while a node is connected.
   * @param nodeTimeMs The nodes' time of day.
   */
  tick(nodeTimeMs: number): void {
    const leftMs = (this.credentials?.endMs ?? Number.POSITIVE_INFINITY) - nodeTimeMs
    if (!Number.isFinite(leftMs) || this.answerTimer !== undefined) return
    const waitMs = leftMs * RENEW_SHARE - TICK_MS
    this.renewAtMs ??= nodeTimeMs + (this.failure ? Math.min(waitMs, RETRY_MS) : waitMs)
    if (nodeTimeMs >= this.renewAtMs) this.ask()
  }

  onAccepted(security: Security): void {
    if (this.isOutdated(security)) return
    this.accepted = this.credentials
    if (this.phase === 'trying') this.phase = 'settled'
  }

  /**
   * A node has refused the current credentials.
   * @param wasReady Whether the node had accepted them before, on this connection.
   * @param isConnected Whether any connection is still logged in.
   */
  onRefused(refusal: CassioError, wasReady: boolean, isConnected: boolean): void {
    const isProven = this.accepted === this.credentials
    if (this.phase === 'asking') return
    this.phase = 'settled'
    if (isProven && (wasReady || !isConnected)) {
      this.accepted = undefined
      this.logout = refusal
      this.phase = 'asking'
      this.pauses = 0
      this.ask()
    } else if (!isProven && isConnected && this.accepted !== undefined) {
      this.credentials = this.accepted
      this.renewAtMs = undefined
      this.report(failureOf(this.options, `the result was refused: ${refusal.message}`, refusal))
    } else this.askAfterPause(isConnected)
  }

  /** The last dial with the current credentials has failed, but the node did not refuse them. */
  onUnreachable(): void {
    if (this.phase === 'trying') this.phase = 'settled'
  }

  close(): void {
    this.answerTimer?.cancel()
    this.answered = Number.POSITIVE_INFINITY
  }

  private askAfterPause(isConnected: boolean): void {
    const nowMs = this.ports.clock.monotonicMs()
    const maxMs = isConnected ? PAUSE_MS.max : PAUSE_MS.loggedOut
    if (nowMs < this.pausedAtMs + backoffMs(this.pauses, PAUSE_MS.min, maxMs)) return
    this.pausedAtMs = nowMs
    this.pauses += 1
    this.ask()
  }

  private take(number: number, credentials: Credentials): void {
    if (number < this.answered) return
    const isNew = credentials.text !== this.credentials?.text
    this.answered = number
    this.failure = undefined
    if (isNew) this.credentials = credentials
    this.finish(number, isNew)
  }

  private fail(number: number, error: CassioError): void {
    if (number < this.answered || number < this.asked || this.answerTimer === undefined) return
    this.report(error)
    this.finish(number, false)
  }

  private report(error: CassioError): void {
    this.failure = error
    this.owner.onFailure(error)
  }

  private finish(number: number, isNew: boolean): void {
    if (number === this.asked) {
      this.answerTimer?.cancel()
      this.answerTimer = undefined
    }
    this.renewAtMs = undefined
    if (this.phase === 'asking') this.phase = isNew ? 'trying' : 'settled'
    this.owner.onAsked(isNew)
  }
}

/**
 * Calls the functions among the options, and checks their results.
 * @throws CassioError CASSIO_UNAUTHORIZED, with the function's error as its cause.
 */
export async function resolveCredentials(
  options: CredentialOptions,
  { network }: Pick<Ports, 'network'>,
): Promise<Credentials & Pick<SecurityOptions, 'token'>> {
  const resultOf = async (name: 'token' | 'password' | 'tls') => {
    const given = options[name]
    if (typeof given !== 'function') return given
    try {
      const result: unknown = await given()
      const isTls = name === 'tls'
      // A token that was read from a file may end with a line feed.
      const value = name === 'token' && typeof result === 'string' ? result.trim() : result
      if (value && typeof value === (isTls ? 'object' : 'string')) return value
      throw new TypeError(
        `the result must be ${isTls ? 'like { ca, cert, key }' : 'a non-empty text'}`,
      )
    } catch (cause) {
      throw failureOf({ [name]: given }, messageOf(cause), cause)
    }
  }
  const names = ['token', 'password', 'tls'] as const
  const [token, password, tls] = await Promise.all(names.map(resultOf))
  const values = { secret: options.secret, user: options.user, token, password, tls }
  const resolved = values as SecurityOptions
  try {
    const [violation] = securityViolations(resolved)
    if (violation !== undefined) throw new TypeError(violation)
    const security = new Security(resolved, network)
    const endMs = Math.min(
      security.certificateEndMs,
      tokenEndMs(resolved.token ?? resolved.password),
    )
    return { security, token: resolved.token, text: JSON.stringify(values), endMs }
  } catch (cause) {
    throw failureOf({ tls: options.tls }, messageOf(cause), cause)
  }
}

/** Returns the error for functions that have brought no usable credentials. */
export function failureOf(options: CredentialOptions, why: string, cause?: unknown): CassioError {
  const message = `no new credentials from ${functionsIn(options).join(' and ') || 'tls'}: ${why}`
  const advice = 'Check where the credentials come from. The client asks for them again.'
  return new CassioError('CASSIO_UNAUTHORIZED', message, { advice }, { cause })
}

function joined({ code, message, advice }: CassioError, cause: CassioError): CassioError {
  return new CassioError(code, `${message}; ${cause.message}`, { advice }, { cause })
}

function tokenEndMs(text = ''): number {
  try {
    return endOfToken(readToken(text))
  } catch {
    // The text may be a password, or a token of a later release. The nodes will check it.
    return Number.POSITIVE_INFINITY
  }
}

function messageOf(thrown: unknown): string {
  const message = (thrown as Partial<Error> | null | undefined)?.message ?? thrown
  return typeof message === 'string' ? message : 'the function has failed'
}
