import {
  type AwsCredentials,
  digestInSteps,
  formatTime,
  type HttpClient,
  type HttpClientResponse,
  jitteredBackoffMs,
  messageOf,
  type Ports,
  pause,
  within,
} from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { sign } from 'aws4'
import { ArchivedObject, type BucketCallOptions } from '../bucket'
import { redirectedUrl } from './bucket-url'
import { type Failure, judgeError, judgeResponse } from './failures'
import { S3Route } from './s3-route'
import { readSettings, type S3Settings, type Variables } from './settings'

/** `send` fails once it has spent this long in stalls (no bytes move) and in backoff pauses. */
const IDLE_MS_MAX = 300_000
/** With the backoff below, a server that fails immediately is retried for about a minute. */
const ATTEMPTS_MAX = 11
/** Fewer attempts for a server that has never answered: its address is probably mistyped. */
const FIRST_ATTEMPTS_MAX = 4
const PAUSE_MIN_MS = 200
const PAUSE_MAX_MS = 20_000
/** An attempt ends as stalled if no byte moves for this long. Each stall doubles the limit. */
const STALL_MS = 20_000
/**
 * We see no progress while the end of an upload drains from the socket's send buffer. So an
 * upload's stall limit is extended by the time that its buffered bytes need at 32 KiB a second.
 * Linux's largest send buffer holds `BUFFERED_BYTES_MAX`.
 */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024
const BUFFERED_BYTES_PER_MS = 33
/** Bodies this large use `Expect: 100-continue`: a round trip costs less than a wasted upload. */
const EXPECT_BYTES_MIN = 1024 * 1024
const REDIRECTS_MAX = 3
/** A response may exceed its request's `bytesMax` by this much, so that an XML error fits. */
const ERROR_BYTES_MAX = 64 * 1024
const USER_AGENT = `cassiopeia/${(require('../../package.json') as { version: string }).version}`

export type S3Ports = Pick<
  Ports,
  'clock' | 'timers' | 'random' | 'logger' | 'awsCredentials' | 'userFiles'
> & { readonly http: HttpClient }

export interface S3Request<Result> {
  readonly method: 'GET' | 'PUT' | 'DELETE'
  /** The object's key. It is empty for a listing. */
  readonly key: string
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer
  /** The size of the largest valid response body. */
  readonly bytesMax: number
  /** The request's purpose, for messages: "read s3://…". */
  readonly action: string
  /** Extracts the result. Returns undefined if the response is an error or is not as expected. */
  accept(response: HttpClientResponse): { readonly result: Result } | undefined
}

type Outcome<Result> = { readonly result: Result } | Failure

/** The state that is shared by all attempts within one call of `send`. */
interface Call<Result> {
  readonly request: S3Request<Result>
  readonly route: S3Route
  readonly deadlineMs: number
  readonly signal: AbortSignal | undefined
  stallMs: number
  /** Whether the next attempt must refresh the credentials instead of using cached ones. */
  renews: boolean
}

/**
 * Signs, sends and retries the requests to one bucket. All requests are idempotent.
 *
 * An attempt may take any time as long as bytes move. Some refusals have a remedy: expired
 * credentials, clock skew, a wrong region, a server that wants the bucket in the host name, and a
 * server that refuses the `Expect` header. `send` tries each remedy at most once.
 */
export class S3Requests {
  private readonly settings: S3Settings
  private route: S3Route | undefined
  private hasAnswered = false
  private hasSucceeded = false

  /** @throws CassioError CASSIO_CONFIG if one of the environment `variables` is malformed. */
  constructor(
    private readonly bucket: string,
    private readonly variables: Variables,
    private readonly ports: S3Ports,
  ) {
    this.settings = readSettings(variables)
  }

  async send<Result>(given: S3Request<Result>, options: BucketCallOptions): Promise<Result> {
    const { bucket, settings, variables, ports } = this
    const { signal, timeoutMs = Infinity } = options
    const deadlineMs = ports.clock.monotonicMs() + timeoutMs
    const route = this.route ?? (await S3Route.find(bucket, settings, variables, ports.userFiles))
    this.route ??= route
    const { body } = given
    const headers = { ...given.headers, ...(body && (await this.headersOf(body, route.url))) }
    const request = { ...given, headers }
    const bufferedBytes = Math.min(body?.length ?? 0, BUFFERED_BYTES_MAX)
    const stallMs = STALL_MS + Math.floor(bufferedBytes / BUFFERED_BYTES_PER_MS)
    try {
      const result = await this.repeat({
        request,
        route,
        deadlineMs,
        signal,
        stallMs,
        renews: false,
      })
      this.route = route
      this.hasSucceeded = true
      return result
    } catch (error) {
      route.forgetAuthorities()
      // Until a call succeeds, reread the AWS profile after a failure: the user may correct it.
      if (!this.hasSucceeded) this.route = undefined
      throw error
    }
  }

  private async repeat<Result>(call: Call<Result>): Promise<Result> {
    const { clock, random, logger } = this.ports
    const { request, route, signal } = call
    const applied = request.method === 'GET' ? 'none' : 'unknown'
    const mended = new Set<Failure['next']>()
    let idleMs = 0
    for (let attempt = 1; ; attempt += 1) {
      const outcome = await this.attempt(call)
      if ('result' in outcome) return outcome.result
      if (signal?.aborted) throw new CassioError('CASSIO_ABORTED', 'interrupted', { applied })
      const message = `cannot ${request.action}: ${outcome.reason}`
      if (outcome.next === 'archived') throw new ArchivedObject(message, outcome.advice)
      if (outcome.next !== 'retry') {
        if (mended.has(outcome.next) || !this.mend(call, outcome)) {
          const advice = outcome.advice + adviceOnProxy(route)
          throw new CassioError('CASSIO_BUCKET_REFUSED', message, { advice })
        }
        mended.add(outcome.next)
        continue
      }
      const wasNeverReached = outcome.isUnreachable && !this.hasAnswered
      const pauseMs = jitteredBackoffMs(attempt - 1, PAUSE_MIN_MS, PAUSE_MAX_MS, random.unit())
      idleMs += pauseMs
      if (outcome.isStall) {
        idleMs += call.stallMs
        call.stallMs = Math.min(2 * call.stallMs, IDLE_MS_MAX)
      }
      const isLate = idleMs >= IDLE_MS_MAX || clock.monotonicMs() + pauseMs >= call.deadlineMs
      if (isLate || attempt >= (wasNeverReached ? FIRST_ATTEMPTS_MAX : ATTEMPTS_MAX)) {
        const tries = `${attempt} attempt${attempt === 1 ? '' : 's'} at ${route.url.origin}`
        const advice = `Check the bucket's server, and try again.${adviceOnProxy(route)}`
        const details = { applied, advice } as const
        throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', `${message} (${tries})`, details)
      }
      logger.debug('bucket-retry', { attempt, error: message })
      await pause(this.ports.timers, pauseMs, signal)
    }
  }

  /**
   * Returns the headers of an upload. S3's Object Lock requires Content-MD5, and every server
   * supports that header. The header is signed, so over TLS the body needs no SHA-256 as well.
   */
  private async headersOf(body: Buffer, url: URL): Promise<Record<string, string>> {
    const { timers } = this.ports
    const md5 = await digestInSteps('md5', body, timers)
    const isTls = url.protocol === 'https:'
    const sha256 = isTls ? undefined : await digestInSteps('sha256', body, timers)
    return {
      ...this.settings.objectHeaders,
      'Content-Type': 'application/octet-stream',
      'Content-Length': `${body.length}`,
      'Content-MD5': md5.toString('base64'),
      'X-Amz-Content-Sha256': sha256?.toString('hex') ?? 'UNSIGNED-PAYLOAD',
    }
  }

  /** Sends the request and follows redirects. Redirects are temporary, so none is remembered. */
  private async attempt<Result>(call: Call<Result>): Promise<Outcome<Result>> {
    const credentials = await this.credentials(call)
    if ('next' in credentials) return credentials
    const server = call.route.url
    let url = server
    for (let redirects = 0; ; redirects += 1) {
      const outcome = await this.exchange(call, url, credentials)
      if ('result' in outcome || outcome.next !== 'follow') return outcome
      const next = redirectedUrl(url, encodeKey(call.request.key), outcome.location, server)
      if (next === undefined || redirects === REDIRECTS_MAX) return outcome
      url = next
    }
  }

  private async exchange<Result>(
    call: Call<Result>,
    url: URL,
    credentials: AwsCredentials,
  ): Promise<Outcome<Result>> {
    const { clock, http } = this.ports
    const { request, route, stallMs, signal } = call
    const [ca, proxy] = [await route.authorities(), route.proxyFor(url)]
    const { region } = route
    const { method, key, query, body } = request
    const fields = Object.entries(query ?? {}).map(([name, value]) => `${name}=${encode(value)}`)
    const target = url.pathname + encodeKey(key)
    const path = fields.length === 0 ? target : `${target}?${fields.join('&')}`
    const time = formatTime(clock.wallMs() + route.clockOffsetMs).replace(/[:-]|\.\d+/g, '')
    const headers = { ...request.headers, 'User-Agent': USER_AGENT, 'X-Amz-Date': time }
    const signed = sign(
      { service: 's3', region, host: url.host, method, path, headers },
      credentials,
    )
    let response: HttpClientResponse
    try {
      response = await http.request({
        method,
        url: url.origin + path,
        headers: signed.headers as Record<string, string>,
        body,
        expectsContinue: route.mayExpect && (body?.length ?? 0) >= EXPECT_BYTES_MIN,
        timeoutMs: this.leftMs(call),
        bytesMax: request.bytesMax + ERROR_BYTES_MAX,
        stallMs,
        ca,
        proxy,
        signal,
      })
    } catch (error) {
      return judgeError(error)
    }
    this.hasAnswered = true
    const accepted = request.accept(response)
    if (accepted !== undefined) return accepted
    if (response.status >= 300) return judgeResponse(response, region)
    return { next: 'retry', reason: "the server's answer is incomplete, or is not one of S3" }
  }

  private leftMs({ deadlineMs }: Call<unknown>): number {
    return Math.max(1, deadlineMs - this.ports.clock.monotonicMs())
  }

  private async credentials(call: Call<unknown>): Promise<AwsCredentials | Failure> {
    if (this.settings.credentials !== undefined) return this.settings.credentials
    const { awsCredentials, timers } = this.ports
    const advice = 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE, or use a role.'
    if (awsCredentials === undefined) return { next: 'refuse', reason: 'no credentials', advice }
    try {
      const ms = Math.min(STALL_MS, this.leftMs(call))
      const found = await within(timers, ms, awsCredentials({ forceRefresh: call.renews }))
      call.renews &&= found === undefined
      return found ?? { next: 'retry', reason: 'the search for credentials takes too long' }
    } catch (error) {
      const reason = `no credentials (${messageOf(error).split('\n')[0]})`
      // If the server has answered before, credentials were found then. So retry: the service that
      // issues credentials may be down for a moment, or the credentials file may be half written.
      return this.hasAnswered ? { next: 'retry', reason } : { next: 'refuse', reason, advice }
    }
  }

  /** Applies the remedy for `failure`. Returns whether another attempt is worth making. */
  private mend(call: Call<unknown>, failure: Failure): boolean {
    const { route } = call
    switch (failure.next) {
      case 'set-region':
        route.setRegion(failure.region)
        return true
      case 'set-clock':
        route.clockOffsetMs = failure.serverMs - this.ports.clock.wallMs()
        return true
      case 'bucket-in-host':
        return route.moveBucketToHost()
      case 'expect-nothing':
        route.mayExpect = false
        return true
      case 'renew-credentials':
        call.renews = true
        return this.settings.credentials === undefined
      default:
        return false
    }
  }
}

/** Names the proxy in an error's advice: the user may have meant the proxy for other programs. */
function adviceOnProxy(route: S3Route): string {
  const { url } = route
  const proxy = route.proxyFor(url)
  if (proxy === undefined) return ''
  const { host } = new URL(proxy)
  return ` Requests go through the proxy ${host}, unless NO_PROXY has ${url.hostname}.`
}

function encodeKey(key: string): string {
  return key.split('/').map(encode).join('/')
}

/** Percent-encodes by RFC 3986, as signatures require. `encodeURIComponent` misses `!'()*`. */
function encode(text: string): string {
  const escaped = (mark: string): string => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`
  return encodeURIComponent(text).replace(/[!'()*]/g, escaped)
}
