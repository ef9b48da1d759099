import { KeyedRandom } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { StreamDecoder, type StreamLine } from '../src/stream-decoder'
import { cellOf } from './cells'

const stamp = '7-1-00000000000000ab'
const BODY = Buffer.from(
  [
    { event: 'begin', elapsedMs: 3 },
    { event: 'change', key: 'é\n', stamp, value: 'ü', expiresAtMs: 9 },
    { event: 'of a later version' },
    { event: 'ready', staleMs: 4, wallMs: 5, elapsedMs: 6 },
    { event: 'change', key: { $bytes: '/w==' }, stamp, deleted: true },
  ]
    .map((line) => `${JSON.stringify(line)}\n`)
    .join(''),
)
const LINES = [
  { event: 'begin', staleMs: Infinity, wallMs: undefined, elapsedMs: 3 },
  { event: 'change', cell: cellOf('é\n', 'ü', stamp, 9) },
  { event: 'ready', staleMs: 4, wallMs: 5, elapsedMs: 6 },
  { event: 'change', cell: cellOf(Buffer.from([255]), undefined, stamp).fill(0, 7, 8) },
]

function cut(bytes: Buffer, random: KeyedRandom): Buffer[] {
  const parts: Buffer[] = []
  for (let at = 0; at < bytes.length; at += parts.at(-1)!.length) {
    parts.push(bytes.subarray(at, at + 1 + random.below(40)))
  }
  return parts
}

function answerOf(random: KeyedRandom): Buffer {
  if (random.chance(0.3)) return Buffer.concat([Buffer.from('HTTP/1.1 200 OK\r\n\r\n'), BODY])
  const head = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n'
  const chunks = cut(BODY, random).flatMap((part) => [
    `${part.length.toString(16)}\r\n`,
    part,
    '\r\n',
  ])
  return Buffer.concat([head, ...chunks].map((part) => Buffer.from(part)))
}

function decode(parts: readonly Buffer[]): StreamLine[] {
  const decoder = new StreamDecoder()
  const lines: StreamLine[] = []
  for (const part of parts) decoder.push(part, (line) => lines.push(line))
  return lines
}

describe('stream decoder', () => {
  test('stream decoder: any chunks and packets: the same lines', () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const random = new KeyedRandom(seed, 'stream')
      expect([seed, decode(cut(answerOf(random), random))]).toEqual([seed, LINES])
    }
  })

  test('stream decoder: a changed byte: lines, or an error with a code', () => {
    for (let seed = 1; seed <= 1_000; seed += 1) {
      const random = new KeyedRandom(seed, 'damage')
      const bytes = answerOf(random)
      bytes[random.below(bytes.length)] = random.below(256)
      try {
        decode(cut(bytes, random))
      } catch (error) {
        expect([seed, error]).toEqual([seed, expect.any(CassioError)])
      }
    }
  })

  test.each([
    [
      '403 No\r\nContent-Length: 42\r\n\r\n{"code":"CASSIO_FORBIDDEN","detail":"no"}\n',
      'CASSIO_FORBIDDEN',
    ],
    ['502 Proxy\r\nContent-Length: 3\r\n\r\n<p>', 'CASSIO_UNAVAILABLE'],
    ['200 OK\r\n\r\n{"event":"heartbeat"}\n', 'CASSIO_PROTOCOL'],
    ['200 OK\r\n\r\nnull\n', 'CASSIO_PROTOCOL'],
    ['200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n', 'CASSIO_CONNECTION'],
  ])('stream decoder: the answer %j: %s', (answer, code) => {
    const parts = [Buffer.from(`HTTP/1.1 ${answer}`)]
    expect(() => decode(parts)).toThrow(expect.objectContaining({ code }))
  })
})
