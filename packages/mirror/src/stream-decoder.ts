import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellFault,
  errorFromWire,
  parseStamp,
  readKeyNotation,
  readValueNotation,
  setCellExpiryMs,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'

export type StreamLine =
  | { readonly event: 'change'; readonly cell: Buffer }
  | {
      readonly event: 'begin' | 'ready' | 'heartbeat'
      /** How far the sender's data may lag behind the cluster. Infinity if that is unknown. */
      readonly staleMs: number
      readonly wallMs: number | undefined
      readonly elapsedMs: number
    }

const HEAD_BYTES_MAX = 16 * 1024
/** A line must fit a value of 16 MiB, for which JSON may need six characters per byte. */
const LINE_BYTES_MAX = 100 * 1024 * 1024
const NO_BYTES: Buffer = Buffer.alloc(0)
const NEWLINE = 10

/** Parses the HTTP response to `GET /v1/watch?values=present`, as its bytes arrive. Pure. */
export class StreamDecoder {
  /** The HTTP headers or the chunk-size line, as far as they have been read. */
  private framing = ''
  private status: number | undefined
  private isChunked = false
  /** The bytes that remain of this chunk, or of a body without chunks. */
  private leftBytes = 0
  private parts: Buffer[] = []
  private lineBytes = 0
  private hasBegun = false

  /**
   * @param bytes They are copied, so the caller may reuse the buffer.
   * @param onLine Called for each line that these bytes complete.
   * @throws CassioError: the error that the sender reports; CASSIO_PROTOCOL for a malformed
   * response; CASSIO_CONNECTION at the end of the response.
   */
  push(bytes: Buffer, onLine: (line: StreamLine) => void): void {
    for (let at = 0; at < bytes.length; ) {
      if (this.leftBytes === 0) {
        const end = bytes.indexOf(NEWLINE, at) + 1 || bytes.length
        this.frame(bytes.toString('latin1', at, end))
        at = end
        continue
      }
      const body = bytes.subarray(at, Math.min(bytes.length, at + this.leftBytes))
      at += body.length
      this.leftBytes -= body.length
      this.split(body, onLine)
      if (this.leftBytes === 0 && !this.isChunked) throw this.end()
    }
  }

  /** Returns the error to report when the response ends. A healthy stream never ends. */
  end(): CassioError {
    const { status } = this
    if (status === undefined || status === 200) {
      return new CassioError('CASSIO_CONNECTION', 'the stream has ended')
    }
    try {
      return problemError(JSON.parse(Buffer.concat(this.parts).toString()), status)
    } catch {
      return problemError({}, status)
    }
  }

  private frame(text: string): void {
    this.framing += text
    const { framing } = this
    if (framing.length > HEAD_BYTES_MAX) throw malformed('its head is too long')
    if (!framing.endsWith(this.status === undefined ? '\r\n\r\n' : '\n')) return
    this.framing = ''
    if (this.status === undefined) {
      const status = /^HTTP\/1\.[01] (\d{3})/.exec(framing)?.[1]
      if (status === undefined) throw malformed('it is not HTTP')
      this.status = Number(status)
      this.isChunked = /\r\ntransfer-encoding:\s*chunked/i.test(framing)
      if (this.isChunked) return
      this.leftBytes = Number(/\r\ncontent-length:\s*(\d+)/i.exec(framing)?.[1] ?? Infinity)
    } else if (framing === '\r\n') return
    else {
      const size = /^([0-9a-f]{1,8})[;\r]/i.exec(framing)?.[1]
      if (size === undefined) throw malformed('a chunk has no size')
      this.leftBytes = Number.parseInt(size, 16)
    }
    if (this.leftBytes === 0) throw this.end()
  }

  private split(body: Buffer, onLine: (line: StreamLine) => void): void {
    let from = 0
    // The body of an error response is one JSON document, so it is not split into lines.
    const next = () => (this.status === 200 ? body.indexOf(NEWLINE, from) : -1)
    for (let end = next(); end >= 0; end = next()) {
      const text = Buffer.concat([...this.parts, body.subarray(from, end)]).toString()
      this.parts = []
      this.lineBytes = 0
      from = end + 1
      const line = parseLine(text)
      if (line === undefined) continue
      this.hasBegun ||= line.event === 'begin'
      if (!this.hasBegun) throw malformed('it lacks the event "begin"')
      onLine(line)
    }
    if (from === body.length) return
    this.parts.push(Buffer.from(body.subarray(from)))
    this.lineBytes += body.length - from
    if (this.lineBytes > LINE_BYTES_MAX) throw malformed('a line is too long')
  }
}

type Fields = Readonly<Record<string, unknown>>

/** @returns undefined for an unknown event, from a newer release. */
function parseLine(text: string): StreamLine | undefined {
  let fields: Fields
  try {
    fields = JSON.parse(text)
    if (fields.event === 'change') return { event: 'change', cell: cellOf(fields) }
  } catch (error) {
    throw malformed((error as Error).message)
  }
  const { event } = fields
  if (event === 'error') throw problemError(fields, Number(fields.status))
  if (event !== 'begin' && event !== 'ready' && event !== 'heartbeat') return undefined
  const time = (name: string) => {
    const ms = fields[name]
    return typeof ms === 'number' && ms >= 0 && ms < Infinity ? ms : undefined
  }
  const staleMs = time('staleMs') ?? Infinity
  return { event, staleMs, wallMs: time('wallMs'), elapsedMs: time('elapsedMs') ?? 0 }
}

function cellOf({ key: given, value, stamp = 0, deleted, expired, expiresAtMs }: Fields): Buffer {
  const key = Buffer.from(readKeyNotation(given))
  const isDeleted = deleted === true
  if (!isDeleted && value === undefined) throw new RangeError('a change has no value')
  const { kind, bytes } = isDeleted
    ? { kind: ValueKind.bytes, bytes: NO_BYTES }
    : readValueNotation(value)
  // In a tombstone, a nonzero expiry only records that the value expired rather than was deleted.
  const expiryMs = isDeleted ? Number(expired === true) : Number(expiresAtMs ?? 0)
  const flags = (isDeleted ? CellFlag.tombstone : 0) | (expiryMs > 0 ? CellFlag.expires : 0)
  const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
  writeCell(cell, 0, key, bytes, flags, kind)
  setCellExpiryMs(cell, 0, expiryMs)
  parseStamp(String(stamp)).copy(cell, CELL_STAMP_AT)
  const fault = cellFault(cell, 0, cell.length)
  if (fault !== undefined) throw new RangeError(fault)
  return cell
}

function problemError({ code, detail }: Fields, status: number): CassioError {
  const message = typeof detail === 'string' ? detail : `the answer has the status ${status}`
  const usual = { 401: 'CASSIO_UNAUTHORIZED', 403: 'CASSIO_FORBIDDEN' }[status]
  return errorFromWire({ code: code ?? usual ?? 'CASSIO_UNAVAILABLE', message })
}

function malformed(why: string): CassioError {
  return new CassioError('CASSIO_PROTOCOL', `the answer is not a stream of values: ${why}`)
}
