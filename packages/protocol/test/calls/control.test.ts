import {
  CassioError,
  decodeCall,
  decodeFault,
  decodeGoodbye,
  decodeResult,
  encodeCall,
  encodeFault,
  encodeResult,
  isRefusal,
  MessageType,
  pack,
  ReplicaOutcome,
} from '../../src'
import { check, SeededRandom } from '../support'

describe('control', () => {
  it('control: call, result, fault: across the wire', () => {
    const body = encodeCall(7, 1234.5, 'scan', { limit: 1, key: Buffer.from('k') })
    expect([body.readUInt32BE(0), body.readDoubleBE(4)]).toEqual([7, 1234.5])
    expect(decodeCall(body)).toEqual({
      method: 'scan',
      params: { limit: 1, key: Buffer.from('k') },
    })
    expect(decodeCall(encodeCall(0xffffffff, 0, 'map', undefined)).params).toBeNull()
    expect(decodeResult(encodeResult(1, { a: [1] }))).toEqual({ a: [1] })
    expect(decodeResult(encodeResult(1, undefined))).toBeNull()
    const fault = decodeFault(encodeFault(2, new CassioError('CASSIO_CLOSED', 'x')))
    expect(fault.code).toBe('CASSIO_CLOSED')
  })

  it.each<[string, Buffer]>([
    ['nothing', Buffer.alloc(12)],
    ['a number', Buffer.concat([Buffer.alloc(12), pack(5)])],
    ['null', Buffer.concat([Buffer.alloc(12), pack(null)])],
    ['no method', Buffer.concat([Buffer.alloc(12), pack({ params: 1 })])],
    ['a method that is no text', Buffer.concat([Buffer.alloc(12), pack({ method: 1 })])],
    ['damage', Buffer.concat([Buffer.alloc(12), Buffer.from([0xc1])])],
  ])('control: a call with %s: a RangeError', (_what, body) => {
    expect(() => decodeCall(body)).toThrow(RangeError)
  })

  it('control: a damaged goodbye: an error that says so, never a throw (seed 71)', () => {
    const random = new SeededRandom(71)
    for (let i = 0; i < 2_000; i += 1) {
      const error = decodeGoodbye(random.bytes(random.below(30)))
      check(error.code === 'CASSIO_PROTOCOL', () => `round ${i}: ${error.code}`)
    }
  })

  it('messages: types and outcomes: numbers are unique, refusals are told apart', () => {
    for (const numbers of [Object.values(MessageType), Object.values(ReplicaOutcome)]) {
      expect(new Set(numbers).size).toBe(numbers.length)
    }
    const refusals = Object.entries(ReplicaOutcome).filter(([, outcome]) => isRefusal(outcome))
    expect(refusals.map(([name]) => name)).toEqual([
      'overloaded',
      'staleMap',
      'stampAhead',
      'expired',
      'invalid',
      'storage',
      'diskFull',
      'damaged',
      'belowRepairCutoff',
      'promised',
      'hides',
      'lost',
    ])
  })
})
