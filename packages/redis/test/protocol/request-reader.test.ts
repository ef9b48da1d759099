import { KeyedRandom } from '@cassiopeia/env'
import { MemoryPages } from '../../../kv/src/base/common/memory-pages'
import { type RequestLimits, RequestReader } from '../../src/protocol/request-reader'
import { encodeRequest } from '../resp-client'

const LIMITS: RequestLimits = {
  argumentsMax: 100,
  argumentBytesMax: 10_000,
  requestBytesMax: 100_000,
}

/** Shared by all readers, as in a node. */
const pages = new MemoryPages()

/** Feeds pieces and reads whatever is whole after each, as a session does; with `random` some requests are held. */
function readAll(pieces: readonly Buffer[], limits = LIMITS, random?: KeyedRandom) {
  const reader = new RequestReader(limits, pages)
  const requests: string[][] = []
  const take = () => requests.push(reader.argumentsAfter(0).map((each) => each.toString('latin1')))
  let isHeld = false
  for (const piece of pieces) {
    const chunk = Buffer.from(piece)
    reader.feed(chunk)
    if (isHeld && random?.chance(0.5) !== true) {
      take()
      isHeld = false
    }
    while (!isHeld && reader.next()) {
      isHeld = random?.chance(0.2) === true
      if (!isHeld) take()
    }
    reader.settle(isHeld)
    reader.keep(isHeld)
    // The memory of a chunk serves for the next one, on whatever connection.
    chunk.fill(0xdb)
  }
  if (isHeld) take()
  while (reader.next()) take()
  return { requests, fault: reader.fault, reader }
}

const read = (text: string | Buffer, limits = LIMITS) =>
  readAll([Buffer.from(text as string)], limits)

function cut(bytes: Buffer, random: KeyedRandom, most: number): Buffer[] {
  const pieces: Buffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const size = 1 + random.below(most)
    pieces.push(bytes.subarray(at, at + size))
    at += size
  }
  return pieces
}

describe('request reader', () => {
  test('request reader: random requests in random pieces: each comes out as it went in', () => {
    for (let seed = 0; seed < 300; seed += 1) {
      const random = new KeyedRandom(seed, 'requests')
      const expected: string[][] = []
      const parts: Buffer[] = []
      for (let i = 0; i < 20; i += 1) {
        const args = Array.from({ length: random.below(6) }, () =>
          random.bytes(random.chance(0.1) ? random.below(3_000) : random.below(12)),
        )
        const isTyped = random.chance(0.2)
        if (isTyped) {
          const words = args.map((arg) => `w${arg.toString('hex', 0, 5)}`)
          parts.push(Buffer.from(`${words.join('  ')}${random.chance(0.5) ? '\r\n' : '\n'}`))
          if (words.length > 0) expected.push(words)
        } else {
          parts.push(encodeRequest(args))
          if (args.length > 0) expected.push(args.map((arg) => arg.toString('latin1')))
        }
      }
      const pieces = cut(Buffer.concat(parts), random, seed % 3 === 0 ? 5 : 2_000)
      const { requests, fault, reader } = readAll(
        pieces,
        LIMITS,
        seed % 2 === 0 ? random : undefined,
      )
      expect([seed, fault, requests]).toEqual([seed, undefined, expected])
      expect([reader.requests, reader.assembling]).toEqual([expected.length, false])
    }
  })

  test('request reader: random bytes, or valid requests with a changed byte: a fault, or no more than was sent', () => {
    const sound = encodeRequest(['SET', 'some key', 'a value'])
    let faults = 0
    for (let seed = 0; seed < 3_000; seed += 1) {
      const random = new KeyedRandom(seed, 'garbage')
      const bytes = random.chance(0.5) ? random.bytes(60) : Buffer.concat([sound, sound])
      bytes[random.below(bytes.length)] = random.below(256)
      const { requests, fault, reader } = readAll(cut(bytes, random, 30))
      const size = requests.flat().join('').length
      expect(size).toBeLessThanOrEqual(bytes.length)
      if (fault !== undefined) {
        faults += 1
        reader.feed(sound)
        expect(reader.next()).toBe(false)
      }
    }
    expect(faults).toBeGreaterThan(1_000)
  })

  test.each([
    ['*1\r\n:4\r\nPING\r\n', "expected '$', got ':'"],
    ['*1\r\n$-1\r\n', 'invalid bulk length'],
    ['*1\r\n$x\r\n', 'invalid bulk length'],
    ['*1\r\n$\r\n', 'invalid bulk length'],
    ['*1\r\n$4294967296\r\n', 'invalid bulk length'],
    ['*1\r\n$99999999999999999999\r\n', 'invalid bulk length'],
    ['*x\r\n', 'invalid multibulk length'],
    ['*99999999999999999999\r\n', 'invalid multibulk length'],
    ['*2147483648\r\n', 'invalid multibulk length'],
    ['*1\n$4\r\n', 'invalid multibulk length'],
    ['*1\r\n$4\r\nPINGxx', 'expected CRLF after bulk'],
    ['\x16\x03\x01\x02\x00\x01\x00', "expected '*'"],
    ['\x00\x00\x00\x00', "expected '*'"],
    ['SET "a\r\n', 'unbalanced quotes in request'],
    ['SET "a"b\r\n', 'unbalanced quotes in request'],
  ])('request reader: %j: %s', (text, expected) => {
    expect(read(Buffer.from(text, 'latin1'))).toMatchObject({ requests: [], fault: expected })
    const bytewise = [...Buffer.from(text, 'latin1')].map((byte) => Buffer.from([byte]))
    expect(readAll(bytewise)).toMatchObject({ requests: [], fault: expected })
  })

  test('request reader: limits: accepted at the limit, refused one beyond', () => {
    const { argumentsMax, argumentBytesMax, requestBytesMax } = LIMITS
    const many = (count: number) => read(encodeRequest(Array.from({ length: count }, () => 'a')))
    expect(many(argumentsMax).requests).toHaveLength(1)
    expect(many(argumentsMax + 1).fault).toBe('invalid multibulk length')
    const large = (bytes: number) => read(encodeRequest(['SET', Buffer.alloc(bytes)]))
    expect(large(argumentBytesMax).requests).toHaveLength(1)
    expect(large(argumentBytesMax + 1).fault).toBe('invalid bulk length')
    // Refused by its head: nothing need have come, and nothing is set aside.
    expect(read(`*2\r\n$3\r\nSET\r\n$${argumentBytesMax + 1}\r\n`).fault).toBe(
      'invalid bulk length',
    )

    const filled = encodeRequest(Array.from({ length: 9 }, () => Buffer.alloc(argumentBytesMax)))
    const rest = requestBytesMax - filled.length - '$1234\r\n\r\n'.length
    const whole = (last: number) =>
      read(
        encodeRequest([
          ...Array.from({ length: 9 }, () => Buffer.alloc(argumentBytesMax)),
          Buffer.alloc(last),
        ]),
      )
    // Ten arguments need one digit more than nine.
    expect(whole(rest - 1).requests).toHaveLength(1)
    expect(whole(rest).fault).toBe('too big request')
    const typed = (bytes: number) => read(`${'a'.repeat(bytes)}\n`)
    expect(typed(64 * 1024).requests).toHaveLength(1)
    expect(typed(64 * 1024 + 1).fault).toBe('too big inline request')
    expect(read('a'.repeat(64 * 1024 + 1)).fault).toBe('too big inline request')
  })

  test('request reader: all requests taken: keeps no memory', () => {
    const [first, second] = [Buffer.alloc(9_000), Buffer.alloc(1)]
    const pieces = [encodeRequest(['SET', 'k', first]), encodeRequest(['SET', 'k', second])]
    const { requests, reader } = readAll(cut(Buffer.concat(pieces), new KeyedRandom(1, 'cut'), 500))
    expect([requests.length, reader.source.length]).toEqual([2, 0])
  })

  test('request reader: empty arrays: no request, and no answer', () => {
    expect(read('*0\r\n*-1\r\n\r\n\n*1\r\n$4\r\nPING\r\n').requests).toEqual([['PING']])
  })

  test.each([
    ['set a b', ['set', 'a', 'b']],
    ['  set\ta   b  ', ['set', 'a', 'b']],
    ['set "a b" \'c d\'', ['set', 'a b', 'c d']],
    ['set "\\n\\r\\t\\x41\\xff\\"\\q" ""', ['set', '\n\r\tA\xff"q', '']],
    ["set 'it\\'s' '\\n'", ['set', "it's", '\\n']],
    ['set a"b c"', ['set', 'ab c']],
  ])('request reader: typed %j', (line, expected) => {
    expect(read(`${line}\r\n`).requests).toEqual([expected])
  })

  test.each(['GET / HTTP/1.1', 'POST /x HTTP/1.0', 'Host: localhost', 'POST a'])(
    'request reader: %s: HTTP, nothing is carried out',
    (line) => {
      const { requests, reader } = read(`${line}\r\nSET a b\r\n`)
      expect([requests, reader.isHttp]).toEqual([[], true])
    },
  )

  test('request reader: limits that are raised between requests: hold for what comes then', () => {
    const reader = new RequestReader({ ...LIMITS, argumentBytesMax: 4 }, pages)
    reader.feed(Buffer.concat([encodeRequest(['AUTH', 'x']), encodeRequest(['ECHO', 'longer'])]))
    expect(reader.next()).toBe(true)
    reader.limits = LIMITS
    expect([reader.next(), reader.text(1)]).toEqual([true, 'longer'])
  })
})
