import { connect, type IncomingHttpHeaders } from 'node:http2'
import type { GrpcProbe, ProbeResult } from '../../ports/probes'

/**
 * A client for gRPC's health protocol. The request and the response have one field each, so
 * encoding them by hand is simpler than loading libraries for gRPC and Protocol Buffers.
 */

const STATUSES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN']
/** Each message is preceded by a compression flag and a 4-byte length. */
const PREFIX_BYTES = 5
/** The Protocol Buffers tags of field 1 as a string (request) and as a varint (response). */
const SERVICE_TAG = 0x0a
const STATUS_TAG = 0x08

export function grpcHealth(probe: GrpcProbe, signal: AbortSignal): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    const { url, service, skipsVerification, serverName } = probe
    const tls = { rejectUnauthorized: !skipsVerification, servername: serverName }
    const session = connect(url, tls).on('error', reject)
    const end = () => session.destroy()
    signal.addEventListener('abort', end)
    const stream = session.request({
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    const fields: IncomingHttpHeaders = {}
    let answer = Buffer.alloc(0)
    stream.on('response', (headers) => Object.assign(fields, headers))
    stream.on('trailers', (trailers) => Object.assign(fields, trailers))
    stream.on('data', (chunk: Buffer) => {
      if (answer.length < PREFIX_BYTES + 2) answer = Buffer.concat([answer, chunk])
    })
    stream.on('error', (error: Error) => reject(error.cause ?? error))
    stream.on('close', () => {
      signal.removeEventListener('abort', end)
      end()
      resolve(resultOf(fields, answer))
    })
    stream.end(requestOf(service))
  })
}

function requestOf(service: string): Buffer {
  const name = Buffer.from(service)
  const length: number[] = []
  for (let rest = name.length; rest > 0 || length.length === 0; rest >>= 7) {
    length.push(rest > 127 ? (rest & 127) | 128 : rest)
  }
  const frame = Buffer.from([...Buffer.alloc(PREFIX_BYTES), SERVICE_TAG, ...length, ...name])
  frame.writeUInt32BE(frame.length - PREFIX_BYTES, 1)
  return frame
}

function resultOf(fields: IncomingHttpHeaders, answer: Buffer): ProbeResult {
  const { 'grpc-status': status, 'grpc-message': message = '' } = fields
  if (status === undefined) return { code: 0, output: 'the answer is not one of gRPC' }
  if (status !== '0') return { code: 0, output: `gRPC status ${status} ${message}`.trim() }
  const code = answer[PREFIX_BYTES] === STATUS_TAG ? (answer[PREFIX_BYTES + 1] ?? 0) : 0
  return { code, output: STATUSES[code] ?? `serving status ${code}` }
}
