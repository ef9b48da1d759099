import {
  type AwsCredentials,
  digestInSteps,
  formatTime,
  type HttpClient,
  type HttpClientResponse,
  jitteredBackoffMs,
  messageOf,
  type Ports,
  Sleeper,
  within,
} from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { sign } from 'aws4'
import type { BucketCallOptions } from '../bucket'
import { type Failure, judgeError, judgeResponse } from './failures'
import { bucketUrl, type S3Settings } from './settings'

const TIMEOUT_MS = 300_000
/** With the pauses below, a server that fails at once is tried for about a minute. */
const ATTEMPTS_MAX = 11
/** A server that has never answered is most likely a mistyped address, so it is given up sooner. */
const FIRST_ATTEMPTS_MAX = 4
const PAUSE_MIN_MS = 200
const PAUSE_MAX_MS = 20_000
/** An attempt may take this long, and a second more for each 128 KiB. */
const ATTEMPT_MS = 20_000
const BYTES_PER_MS = 131
/** Room for the document of an error. */
const ERROR_BYTES_MAX = 64 * 1024

export type S3Ports = Pick<
  Ports,
  'clock' | 'timers' | 'random' | 'disk' | 'logger' | 'awsCredentials'
> & { readonly http: HttpClient }

export interface S3Request<Result> {
  readonly method: 'GET' | 'PUT' | 'DELETE'
  /** Empty for a listing. */
  readonly key: string
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer
  /** The size of the largest right answer, and of the usual one. */
  readonly bytesMax: number
  readonly bytesExpected: number
  /** The request's purpose, for messages: "read s3://…". */
  readonly action: string
  /** Returns undefined for an error, and for a success that cannot be right. */
  accept(response: HttpClientResponse): { readonly result: Result } | undefined
}

type Outcome<Result> = { readonly result: Result } | Failure

/**
 * Signs, sends and repeats the requests to one bucket. All of them are idempotent.
 *
 * Three refusals are mended once in each call: expired credentials, a wrong clock, a wrong region.
 */
export class S3Requests {
  private region: string
  private clockOffsetMs = 0
  private hasAnswered = false
  private ca: string | undefined

  constructor(
    private readonly bucket: string,
    private readonly settings: S3Settings,
    private readonly ports: S3Ports,
  ) {
    this.region = settings.region
  }

  async send<Result>(request: S3Request<Result>, options: BucketCallOptions): Promise<Result> {
    const { clock, random, logger } = this.ports
    const { signal, timeoutMs = TIMEOUT_MS } = options
    const deadlineMs = clock.monotonicMs() + timeoutMs
    const applied = request.method === 'GET' ? 'none' : 'unknown'
    const headers = { ...request.headers, ...(await this.digestsOf(request.body)) }
    const whole = { ...request, headers }
    const mended = new Set<Failure['next']>()
    let renews = false
    for (let attempt = 1; ; attempt += 1) {
      const outcome: Outcome<Result> = await this.attempt(whole, deadlineMs, renews, signal)
      if ('result' in outcome) return outcome.result
      if (signal?.aborted) throw new CassioError('CASSIO_ABORTED', 'interrupted', { applied })
      const message = `cannot ${request.action}: ${outcome.reason}`
      renews = outcome.next === 'renew-credentials'
      if (outcome.next !== 'retry') {
        if (mended.has(outcome.next) || !this.mend(outcome)) {
          throw new CassioError('CASSIO_BUCKET_REFUSED', message, { advice: outcome.advice })
        }
        mended.add(outcome.next)
        continue
      }
      const isNew = outcome.isUnreachable && !this.hasAnswered
      const pauseMs = jitteredBackoffMs(attempt - 1, PAUSE_MIN_MS, PAUSE_MAX_MS, random.unit())
      const isLate = clock.monotonicMs() + pauseMs >= deadlineMs
      if (isLate || attempt >= (isNew ? FIRST_ATTEMPTS_MAX : ATTEMPTS_MAX)) {
        const tries = `${attempt} attempt${attempt === 1 ? '' : 's'} at ${this.url.origin}`
        throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', `${message} (${tries})`, { applied })
      }
      logger.debug('bucket-retry', { attempt, error: message })
      await this.pause(pauseMs, signal)
    }
  }

  private get url(): URL {
    return bucketUrl(this.bucket, this.settings.endpoint, this.region)
  }

  /**
   * Buckets with Object Lock require Content-MD5, and every server knows it. It is signed, so TLS
   * makes a second hash of the body unnecessary.
   */
  private async digestsOf(body: Buffer | undefined): Promise<Record<string, string>> {
    if (body === undefined) return {}
    const { timers } = this.ports
    const md5 = await digestInSteps('md5', body, timers)
    const isTls = this.url.protocol === 'https:'
    const sha256 = isTls ? undefined : await digestInSteps('sha256', body, timers)
    return {
      'Content-Type': 'application/octet-stream',
      'Content-Length': `${body.length}`,
      'Content-MD5': md5.toString('base64'),
      'X-Amz-Content-Sha256': sha256?.toString('hex') ?? 'UNSIGNED-PAYLOAD',
    }
  }

  private async attempt<Result>(
    request: S3Request<Result>,
    deadlineMs: number,
    renews: boolean,
    signal: AbortSignal | undefined,
  ): Promise<Outcome<Result>> {
    const { clock, http } = this.ports
    const leftMs = (): number => Math.max(1, deadlineMs - clock.monotonicMs())
    const credentials = await this.credentials(renews, Math.min(ATTEMPT_MS, leftMs()))
    if ('next' in credentials) return credentials
    const ca = await this.readAuthorities()
    const { url, region } = this
    const { method, key, query, body } = request
    const fields = Object.entries(query ?? {}).map(([name, value]) => `${name}=${encode(value)}`)
    const target = url.pathname + key.split('/').map(encode).join('/')
    const path = fields.length === 0 ? target : `${target}?${fields.join('&')}`
    const time = formatTime(clock.wallMs() + this.clockOffsetMs).replace(/[:-]|\.\d+/g, '')
    const headers = { ...request.headers, 'X-Amz-Date': time }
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
        timeoutMs: Math.min(leftMs(), ATTEMPT_MS + request.bytesExpected / BYTES_PER_MS),
        bytesMax: request.bytesMax + ERROR_BYTES_MAX,
        ca,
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

  private async credentials(renews: boolean, ms: number): Promise<AwsCredentials | Failure> {
    if (this.settings.credentials !== undefined) return this.settings.credentials
    const { awsCredentials, timers } = this.ports
    const advice = 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE, or use a role.'
    if (awsCredentials === undefined) return { next: 'refuse', reason: 'no credentials', advice }
    try {
      const found = await within(timers, ms, awsCredentials({ forceRefresh: renews }))
      return found ?? { next: 'retry', reason: 'the search for credentials takes too long' }
    } catch (error) {
      const reason = `no credentials (${messageOf(error).split('\n')[0]})`
      // A service that has given credentials before may be down for a moment.
      return this.hasAnswered ? { next: 'retry', reason } : { next: 'refuse', reason, advice }
    }
  }

  private async readAuthorities(): Promise<string | undefined> {
    const { caFile } = this.settings
    if (caFile === undefined) return undefined
    try {
      this.ca ??= (await this.ports.disk.readFile(caFile)).toString()
      return this.ca
    } catch (error) {
      throw new CassioError('CASSIO_CONFIG', `cannot read AWS_CA_BUNDLE: ${messageOf(error)}`)
    }
  }

  /** @returns whether the next attempt may fare better. */
  private mend(failure: Failure): boolean {
    switch (failure.next) {
      case 'set-region':
        this.region = failure.region
        return true
      case 'set-clock':
        this.clockOffsetMs = failure.serverMs - this.ports.clock.wallMs()
        return true
      default:
        return failure.next === 'renew-credentials' && this.settings.credentials === undefined
    }
  }

  private async pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
    const sleeper = new Sleeper(this.ports.timers)
    const wake = (): void => sleeper.wake()
    signal?.addEventListener('abort', wake)
    await sleeper.sleep(ms)
    signal?.removeEventListener('abort', wake)
  }
}

/** Signatures need RFC 3986, which reserves five more characters than JavaScript does. */
function encode(text: string): string {
  const escaped = (mark: string): string => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`
  return encodeURIComponent(text).replace(/[!'()*]/g, escaped)
}
