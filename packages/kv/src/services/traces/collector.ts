import type { HttpClient, HttpClientRequest, Ports, TlsFiles } from '@cassiopeia/env'
import { gzipBlock, wrongOptions } from '@cassiopeia/protocol'
import { TRACE_TIMEOUT_MS_MAX, type TraceOptions } from '../../base/common/trace-options'
import { VERSION } from '../../base/common/version'
import { askedPauseMs, type PartialSuccess, partialSuccessIn } from './otlp-answer'

/** OpenTelemetry's default timeout for one export. */
const TIMEOUT_MS = 10_000
const ANSWER_BYTES_MAX = 64 * 1024
/** How often the certificate files are reread, so that renewed certificates are used. */
const READ_FILES_MS = 60_000
/** The HTTP statuses after which OTLP, OpenTelemetry's protocol, allows another attempt. */
const RETRYABLE: ReadonlySet<number> = new Set([429, 502, 503, 504])

export interface ExportFailure {
  /** An HTTP status, error code or file error. Never the response body, which may echo secrets. */
  readonly reason: string
  readonly isRetryable: boolean
  /** The pause that the collector has asked for; 0 if none. */
  readonly askedMs: number
}

type Pem = Pick<HttpClientRequest, 'ca' | 'cert' | 'key'>

/** Sends spans to an OpenTelemetry collector, by OTLP/HTTP. It does not retry. */
export class Collector {
  /** The only part of the address that may be logged: path and query may hold secrets. */
  readonly origin: string
  private readonly url: string
  private readonly http: HttpClient
  private readonly headers: Readonly<Record<string, string>>
  private readonly secrets: readonly string[]
  private readonly files: TlsFiles | undefined
  private pem: Pem | undefined
  private readMs = Number.NEGATIVE_INFINITY

  /** @throws CassioError CASSIO_CONFIG if the ports cannot send such requests. */
  constructor(
    private readonly options: TraceOptions,
    private readonly ports: Pick<Ports, 'clock' | 'http' | 'network'>,
  ) {
    const { endpoint, headers = {}, compression, caFile, certFile, keyFile } = options
    const hasFiles = (caFile ?? certFile) !== undefined
    if (ports.http === undefined) throw wrongOptions('node', ['traces needs ports with http'])
    if (hasFiles && ports.network.tls === undefined) {
      throw wrongOptions('node', ['the certificates of traces need a network with TLS'])
    }
    const { origin, href, pathname, searchParams } = new URL(endpoint)
    const given = Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value])
    this.origin = origin
    this.url = href
    this.http = ports.http
    this.headers = {
      'user-agent': `Cassiopeia-OTLP-Exporter-JavaScript/${VERSION}`,
      ...Object.fromEntries(given),
      'content-type': 'application/json',
      ...(compression === 'gzip' && { 'content-encoding': 'gzip' }),
    }
    const ownPath = pathname.replace(/\/v1\/traces$/, '')
    this.secrets = [...Object.values(headers), ...searchParams.values(), ownPath]
    this.files = hasFiles ? { ca: caFile, cert: certFile, key: keyFile } : undefined
  }

  /** Makes one attempt. Never rejects. */
  async export(json: Buffer, signal: AbortSignal): Promise<PartialSuccess | ExportFailure> {
    const { compression, timeoutMs = TIMEOUT_MS } = this.options
    const unreadable = this.files && (await this.readFiles(this.files))
    if (unreadable !== undefined) return { reason: unreadable, isRetryable: true, askedMs: 0 }
    try {
      const { status, headers, body } = await this.http.request({
        method: 'POST',
        url: this.url,
        headers: this.headers,
        body: compression === 'gzip' ? gzipBlock(json) : json,
        timeoutMs: timeoutMs || TRACE_TIMEOUT_MS_MAX,
        bytesMax: ANSWER_BYTES_MAX,
        signal,
        ...this.pem,
      })
      if (status >= 200 && status <= 299) return partialSuccessIn(body, this.secrets)
      const isRetryable = RETRYABLE.has(status)
      const askedMs = isRetryable ? askedPauseMs(headers, this.ports.clock.wallMs()) : 0
      return { reason: `status ${status}`, isRetryable, askedMs }
    } catch (error) {
      const { code = 'no answer' } = error as { code?: unknown }
      return { reason: String(code), isRetryable: code !== 'EMSGSIZE', askedMs: 0 }
    }
  }

  /**
   * Rereads the certificate files if that is due. After a failure the next export reads them again,
   * because a renewal may have replaced only one of the files so far.
   * @returns what is wrong with the files; undefined if they can be used.
   */
  private async readFiles(files: TlsFiles): Promise<string | undefined> {
    const { clock, network } = this.ports
    if (clock.monotonicMs() < this.readMs + READ_FILES_MS) return undefined
    try {
      const { ca, cert, key } = await network.tls!.readFiles(files)
      const text = (pem: string | Uint8Array | undefined) => pem && Buffer.from(pem).toString()
      this.pem = { ca: text(ca), cert: text(cert), key: text(key) }
      this.readMs = clock.monotonicMs()
      return undefined
    } catch (error) {
      return (error as Error).message
    }
  }
}
