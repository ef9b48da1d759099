import { KeyedRandom } from '@cassiopeia/env'
import { PREAMBLE } from '@cassiopeia/protocol'
import { protocolOf } from '../../../src/base/transport/protocol-of'

describe('protocol of a connection', () => {
  test.each([
    ['GET /live HTTP/1.1\r\n', 'http'],
    ['HEAD /ready HTTP/1.0\n', 'http'],
    ['POST /a HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n', 'http'],
    ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'http2'],
    ['GET /voil\xc3\xa0 HTTP/1.1\r\n', 'http'],
    ['GET /voil\xc3\xa0', undefined],
    ['GET /live\r\n', 'redis'],
    ['GET key\r\n', 'redis'],
    ['SET a HTTP/1.1 EX 5\r\n', 'redis'],
    ['SET a b', 'redis'],
    ['*1\r\n$4\r\nPING\r\n', 'redis'],
    ['\r\n', 'redis'],
    ['\0', 'redis'],
    [PREAMBLE.toString('latin1'), 'native'],
    ['\x01', 'cql'],
    ['\x04\0\0\0\x05\0\0\0\0', 'cql'],
    ['\x06\x10', 'cql'],
    ['\x07', 'redis'],
    ['B\0', 'cql'],
    ['A\x10', 'cql'],
    ['B', undefined],
    ['A\r\n', 'redis'],
    ['B\n', 'redis'],
    ['A\tb', 'redis'],
    ['AUTH a\r\n', 'redis'],
    ['C\0', 'redis'],
    ['G', undefined],
    ['GET key', undefined],
    ['GET /live HTTP/1.1\r', undefined],
    [`GET ${'a'.repeat(20_000)}`, 'redis'],
  ])('protocol of a connection: %j: %s', (text, protocol) => {
    expect(protocolOf(Buffer.from(text, 'latin1'))).toBe(protocol)
  })

  test('protocol of a connection: the first bytes arrive in pieces: the result is the same', () => {
    const random = new KeyedRandom('protocol-of', 'lines')
    const words = ['GET', 'set', 'a', '/live', 'HTTP/1.1', 'HTTP/1', 'HTTP', 'H', ' ', '"x y"']
    for (let i = 0; i < 2_000; i += 1) {
      const count = 1 + random.below(5)
      const picked = Array.from({ length: count }, () => words[random.below(words.length)])
      const line = Buffer.from(`${picked.join(' ')}\r\n`)
      const whole = protocolOf(line)
      for (let length = 1; length < line.length; length += 1) {
        const early = protocolOf(line.subarray(0, length)) ?? whole
        expect([line.toString(), length, early]).toEqual([line.toString(), length, whole])
      }
    }
  })
})
