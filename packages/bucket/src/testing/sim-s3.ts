import {
  formatTime,
  type HttpClientRequest,
  type HttpClientResponse,
  KeyedRandom,
  type SimHttpContext,
  type Simulation,
} from '@cassiopeia/env'

/** The faults to inject. A number from 0 to 1 is the share of requests that the fault hits. */
export interface S3Faults {
  /** Connections are refused. */
  isDown?: boolean
  /** Each request waits for up to this long, before or after its effect. */
  delayMsMax?: number
  /** The share of requests that get 503 or 500. A write may take effect all the same. */
  errors?: number
  /** The share of requests that take effect, but whose connection breaks before the answer. */
  lostAnswers?: number
  /** The shares of writes that store one wrong byte, and of reads that return one. */
  wrongWrites?: number
  wrongReads?: number
  /** The speed of a link that all requests share. */
  bytesPerSecond?: number
  /** Deletes are denied, as by a policy. */
  refusesDeletes?: boolean
  /** Requests with these access keys get ExpiredToken. */
  expiredKeys?: readonly string[]
}

export interface SimS3Request {
  readonly method: string
  /** Empty for a listing. */
  readonly key: string
  /** The name of the process that sent the request. */
  readonly from: string
}

const ORIGIN = 'http://s3.test:9000'
/** S3 refuses a request whose timestamp is further than this from the server's clock. */
const SKEW_MAX_MS = 15 * 60_000
/** A transfer that `bytesPerSecond` slows down advances in steps of at most this duration. */
const TRANSFER_STEP_MS = 5_000

/** An S3 server with one bucket in a simulated world. It does not check signatures. */
export class SimS3 {
  /** The objects, by their full keys. Tests may change this map. */
  readonly objects: Map<string, Buffer> = new Map()
  /** The keys of the objects that a lifecycle rule has archived. */
  readonly archived: Set<string> = new Set()
  faults: S3Faults = {}
  /** The most entries in a page of a listing. It is small, so that tests exercise paging. */
  pageEntriesMax = 7
  region = 'us-east-1'
  /** Called and awaited before a request takes effect. */
  onRequest: ((request: SimS3Request) => void | Promise<void>) | undefined
  /** The environment variables that point a client at this server. */
  readonly variables: Readonly<Record<string, string>>
  private readonly random: KeyedRandom
  private transfers = 0

  constructor(
    simulation: Pick<Simulation, 'http' | 'seed'>,
    readonly bucket: string = 'acme',
    origin: string = ORIGIN,
  ) {
    this.variables = Object.freeze({
      AWS_ENDPOINT_URL: origin,
      AWS_ACCESS_KEY_ID: 'simulated',
      AWS_SECRET_ACCESS_KEY: 'simulated',
    })
    this.random = new KeyedRandom(simulation.seed, 's3')
    simulation.http.serve(origin, (request, context) => this.serve(request, context))
  }

  private async serve(
    request: HttpClientRequest,
    context: SimHttpContext,
  ): Promise<HttpClientResponse> {
    if (this.faults.isDown) throw broken('ECONNREFUSED')
    const url = new URL(request.url)
    const [, bucket, ...parts] = url.pathname.split('/')
    const key = decodeURIComponent(parts.join('/'))
    const refusal = this.refusalOf(request, context.wallMs())
    if (refusal !== undefined) return refusal
    if (bucket !== this.bucket) return failure(404, 'NoSuchBucket')
    const delayMs = this.random.unit() * (this.faults.delayMsMax ?? 0)
    const waitsFirst = this.random.chance(0.5)
    if (delayMs > 0 && waitsFirst) await context.sleep(delayMs)
    if (this.faults.bytesPerSecond) await this.transfer(request.body?.length ?? 0, context)
    await this.onRequest?.({ method: request.method, key, from: context.from })
    const fails = this.happens(this.faults.errors)
    if (fails && this.random.chance(0.5)) return failure(503, 'SlowDown')
    const response = key === '' ? this.list(url.searchParams) : this.perform(request, key)
    if (delayMs > 0 && !waitsFirst) await context.sleep(delayMs)
    if (this.faults.bytesPerSecond) await this.transfer(response.body.length, context)
    if (this.happens(this.faults.lostAnswers)) throw broken('ECONNRESET')
    return fails ? failure(500, 'InternalError') : response
  }

  private async transfer(bytes: number, context: SimHttpContext): Promise<void> {
    this.transfers += 1
    for (let left = bytes; left > 0; ) {
      const bytesPerMs = (this.faults.bytesPerSecond ?? Infinity) / 1_000 / this.transfers
      await context.sleep(Math.min(TRANSFER_STEP_MS, left / bytesPerMs))
      left -= bytesPerMs * TRANSFER_STEP_MS
    }
    this.transfers -= 1
  }

  private refusalOf({ headers }: HttpClientRequest, nowMs: number): HttpClientResponse | undefined {
    const [, key, region] =
      /Credential=(.+?)\/\d+\/(.+?)\//.exec(headers?.Authorization ?? '') ?? []
    if (key === undefined) return failure(403, 'AccessDenied')
    if (region !== this.region) {
      return failure(400, 'AuthorizationHeaderMalformed', { 'x-amz-bucket-region': this.region })
    }
    if (this.faults.expiredKeys?.includes(key)) return failure(400, 'ExpiredToken')
    const timeAt = (ms: number): string => formatTime(ms).replace(/[:-]|\.\d+/g, '')
    const time = headers!['X-Amz-Date']!
    if (time >= timeAt(nowMs - SKEW_MAX_MS) && time <= timeAt(nowMs + SKEW_MAX_MS)) return undefined
    return failure(403, 'RequestTimeTooSkewed', { date: formatTime(nowMs) })
  }

  private perform({ method, headers, body }: HttpClientRequest, key: string): HttpClientResponse {
    if (method === 'PUT') {
      this.objects.set(key, this.damaged(body!, this.faults.wrongWrites))
      return answer(200, '', { etag: '"simulated"' })
    }
    if (method === 'DELETE') {
      if (this.faults.refusesDeletes) return failure(403, 'AccessDenied')
      this.objects.delete(key)
      return answer(204, '')
    }
    const bytes = this.objects.get(key)
    if (bytes === undefined) return failure(404, 'NoSuchKey')
    if (this.archived.has(key)) return failure(403, 'InvalidObjectState')
    const range = /^bytes=(\d+)-(\d+)$/.exec(headers?.Range ?? '')
    if (range === null) return answer(200, this.damaged(bytes, this.faults.wrongReads))
    const [first, last] = [Number(range[1]), Math.min(Number(range[2]), bytes.length - 1)]
    if (first >= bytes.length) return failure(416, 'InvalidRange')
    const part = this.damaged(bytes.subarray(first, last + 1), this.faults.wrongReads)
    return answer(206, part, { 'content-range': `bytes ${first}-${last}/${bytes.length}` })
  }

  private list(query: URLSearchParams): HttpClientResponse {
    const prefix = query.get('prefix') ?? ''
    const after = query.get('continuation-token') ?? ''
    const entryOf = (key: string): string => {
      const end = query.has('delimiter') ? key.indexOf('/', prefix.length) : -1
      return end < 0 ? key : key.slice(0, end + 1)
    }
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix))
    const rest = [...new Set(keys.map(entryOf))].filter((entry) => entry > after).sort()
    const page = rest.slice(0, this.pageEntriesMax)
    const entries = page.map((entry) =>
      this.objects.has(entry)
        ? tag('Contents', text('Key', entry) + text('Size', `${this.objects.get(entry)!.length}`))
        : tag('CommonPrefixes', text('Prefix', entry)),
    )
    const goesOn = page.length < rest.length
    const next = goesOn ? text('NextContinuationToken', page.at(-1)!) : ''
    const end = text('IsTruncated', `${goesOn}`) + next
    return answer(200, tag('ListBucketResult', entries.join('') + end))
  }

  /** Returns a copy of `bytes`, in which one bit is flipped with the given probability. */
  private damaged(bytes: Buffer, chance: number | undefined): Buffer {
    const copy = Buffer.from(bytes)
    if (copy.length > 0 && this.happens(chance)) copy[this.random.below(copy.length)]! ^= 0x10
    return copy
  }

  private happens(chance: number | undefined): boolean {
    return chance !== undefined && this.random.chance(chance)
  }
}

function answer(status: number, body: Buffer | string, headers = {}): HttpClientResponse {
  return { status, headers, body: typeof body === 'string' ? Buffer.from(body) : body }
}

function failure(status: number, code: string, headers = {}): HttpClientResponse {
  return answer(status, tag('Error', text('Code', code)), headers)
}

function broken(code: string): Error {
  return Object.assign(new Error(`connection failed: ${code}`), { code })
}

function tag(name: string, content: string): string {
  return `<${name}>${content}</${name}>`
}

function text(name: string, content: string): string {
  return tag(
    name,
    content.replace(/[&<>]/g, (mark) => `&#${mark.charCodeAt(0)};`),
  )
}
