import {
  CODECS,
  type Codec,
  type ColumnSpec,
  type CqlFrame,
  CqlFrameReader,
  type CqlRequest,
  type CqlResponse,
  type CqlVersion,
  compressFrames,
  encodeSegments,
  expandFrame,
  isCompressed,
  loadClient,
  type QueryParameters,
  SegmentReader,
} from '@cassiopeia/cql'
import type { Connection } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { NOT_BEGUN } from '../../src/cql/client-errors'
import { codeNameOf } from './cluster'

const { decodeResponse, encodeRequest } = loadClient()

export const STARTUP = { kind: 'startup', options: new Map([['CQL_VERSION', '3.0.0']]) } as const

export function parametersOf(given: Partial<QueryParameters> = {}): QueryParameters {
  const none = { names: undefined, pagingState: undefined, timestamp: undefined }
  return { ...NOT_BEGUN, ...none, values: [], skipsMetadata: false, pageSize: 0, ...given }
}

export function query(text: string, pageSize = 0): CqlRequest {
  return { kind: 'query', text, parameters: parametersOf({ pageSize }) }
}

/** A connection that sends whatever a test wants. */
export class RawDriver {
  closed = false
  receivedBytes = 0
  /** The columns of results that come without metadata. */
  knownColumns: readonly ColumnSpec[] | undefined
  readonly answers: CqlResponse[] = []
  readonly byStream = new Map<number, CqlResponse>()
  readonly connection: Connection
  private readonly reader: CqlFrameReader
  private segments: SegmentReader | undefined
  private codec: Codec | undefined
  private stream = 0

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly version: CqlVersion = 4,
  ) {
    const onFrame = (frame: CqlFrame) => {
      const plain = isCompressed(frame) ? expandFrame(frame, this.codec!) : frame
      this.answers.push(decodeResponse(plain, this.knownColumns))
      this.byStream.set(frame.stream, this.answers.at(-1)!)
    }
    this.reader = new CqlFrameReader({ onFrame, onRefusal() {} }, { readsResponses: true })
    const { network } = cluster.clientPorts()
    this.connection = network.dial(parseAddress(cluster.contactPoints[0]!), {
      onData: (chunk) => {
        this.receivedBytes += chunk.length
        const reader = this.segments ?? this.reader
        reader.push(chunk)
        while (this.segments?.hasBacklog) this.segments.resume()
      },
      onClose: () => {
        this.closed = true
      },
    })
  }

  /** Asks STARTUP, and from then on uses the framing that it has chosen. */
  async startUp(compression = ''): Promise<string> {
    const options = new Map([...STARTUP.options, ['COMPRESSION', compression]])
    const answer = await this.ask({ kind: 'startup', options })
    if (answer !== 'ready' && answer !== 'authenticate') return answer
    if (this.version === 5) this.segments = new SegmentReader(this.reader, compression !== '')
    else this.codec = CODECS.get(compression)
    return answer
  }

  encode(request: CqlRequest, version = this.version): Buffer {
    const frames = [encodeRequest({ version, stream: this.stream++ }, request)]
    if (this.segments)
      return Buffer.concat(encodeSegments(frames, this.segments.usesLz4, () => true))
    return (this.codec ? compressFrames(frames, this.codec, () => true) : frames)[0]!
  }

  send(request: CqlRequest | Buffer, version?: CqlVersion): void {
    this.connection.write(Buffer.isBuffer(request) ? request : this.encode(request, version))
  }

  /** @returns undefined if the node closes the connection instead. */
  async answerTo(
    request: CqlRequest | Buffer,
    version?: CqlVersion,
  ): Promise<CqlResponse | undefined> {
    this.send(request, version)
    await this.cluster.simulation.runUntil(() => this.answers.length > 0 || this.closed, 10_000)
    return this.answers.shift()
  }

  /** @returns the kind of the answer; for an error, its code and message. */
  async ask(request: CqlRequest | Buffer, version?: CqlVersion): Promise<string> {
    const answer = await this.answerTo(request, version)
    if (answer?.kind !== 'error') return answer?.kind ?? 'closed'
    return `${codeNameOf(answer.error)}: ${answer.error.message}`
  }
}
