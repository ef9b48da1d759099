import { KeyedRandom } from '@cassiopeia/env'
import { crc32 } from '@cassiopeia/protocol'
import { testSeeds } from '../../../test/seed'
import { encodeRequest } from '../src/client'
import { CqlError, CqlErrorCode } from '../src/common/errors'
import * as wire from '../src/wire'

const { CODECS } = wire
const PAYLOAD_MAX = 2 ** 17 - 1
const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')
/** The frame has 13 bytes more than the token. */
const frameWith = (token: Buffer): Buffer =>
  encodeRequest({ version: 5, stream: 1 }, { kind: 'authResponse', token })
const wrapped = (frames: Buffer[], usesLz4: boolean, mayCompress = () => true): Buffer =>
  Buffer.concat(wire.encodeSegments(frames, usesLz4, mayCompress))

/** Random bytes, or a random pattern that repeats. */
function someBytes(random: KeyedRandom, size: number): Buffer {
  return Buffer.alloc(size, random.bytes(1 + random.below(random.chance(0.7) ? 90 : 3_000)))
}

function collector(usesLz4: boolean, bodyBytesMax = 2 ** 20) {
  const tokens: Buffer[] = []
  const refusals: wire.FrameRefusal[] = []
  const handlers: wire.FrameHandlers = {
    onFrame: ({ body }) => tokens.push(body.subarray(4)),
    onRefusal: (refusal) => refusals.push(refusal),
  }
  const frames = new wire.CqlFrameReader(handlers, { bodyBytesMax })
  return { tokens, refusals, reader: new wire.SegmentReader(frames, usesLz4) }
}

test.each([
  [false, '0e0002e7a74f050000010f0000000500000001615d11b6b8'],
  [true, '0e000000046cd551050000010f0000000500000001615d11b6b8'],
])("segments: a frame as Python's driver wraps it (LZ4: %s): is read", (usesLz4, bytes) => {
  const { reader, tokens } = collector(usesLz4)
  reader.push(hex(bytes))
  expect(tokens).toEqual([hex('61')])
})

testSeeds('segments: random frames in random chunks: arrive as they were', 4, async (seed) => {
  const random = new KeyedRandom(seed, 'segments')
  const usesLz4 = seed % 2 === 0
  const sent = Array.from({ length: 40 }, () => {
    const nearEdge =
      (1 + random.below(2)) * (usesLz4 ? 127 * 1024 : PAYLOAD_MAX) - 14 + random.below(3)
    return someBytes(random, random.chance(0.15) ? nearEdge : random.below(2 ** random.below(16)))
  })
  const all = wrapped(sent.map(frameWith), usesLz4, () => random.chance(0.5))
  const { reader, tokens, refusals } = collector(usesLz4)
  for (let at = 0, size = 0; at < all.length; at += size) {
    size = random.below(2 ** random.below(18))
    reader.push(all.subarray(at, at + size))
    all.subarray(at, at + size).fill(0)
    if (reader.hasBacklog && random.chance(0.5)) reader.resume()
  }
  while (reader.hasBacklog) reader.resume()
  expect([refusals, reader.bufferedBytes]).toEqual([[], 0])
  expect(tokens.map((token) => crc32(token))).toEqual(sent.map((token) => crc32(token)))
})

testSeeds('segments: a flipped bit: nothing from there on is delivered', 2, async (seed) => {
  const random = new KeyedRandom(seed, 'bits')
  for (let i = 0; i < 200; i++) {
    const usesLz4 = i % 2 === 0
    const good = wrapped([frameWith(someBytes(random, random.below(2_000)))], usesLz4)
    const bad = Buffer.from(good)
    bad[random.below(random.chance(0.5) ? 8 : bad.length)]! ^= 1 << random.below(8)
    const { reader, tokens, refusals } = collector(usesLz4)
    reader.push(Buffer.concat([good, bad, good]))
    reader.push(good)
    expect([tokens.length, reader.bufferedBytes]).toEqual([1, 0])
    expect(refusals).toMatchObject([{ stream: -1, isFatal: true }])
  }
})

testSeeds('segments: damage with a right checksum: refused or delivered', 2, async (seed) => {
  const random = new KeyedRandom(seed, 'payloads')
  for (let i = 0; i < 300; i++) {
    const bytes = wrapped([frameWith(someBytes(random, random.below(4_000)))], true)
    const payload = bytes.subarray(8, -4)
    payload[random.below(random.chance(0.3) ? 12 : payload.length)] = random.below(256)
    bytes.writeUInt32LE(crc32(payload, crc32(hex('fa2d55ca'))), bytes.length - 4)
    const { reader, tokens, refusals } = collector(true)
    reader.push(bytes)
    expect([tokens.length + refusals.length > 0, reader.bufferedBytes]).toEqual([true, 0])
  }
})

test('segments: a self-contained one with half a frame, or within a frame: refused', () => {
  const firstPart = wrapped([frameWith(Buffer.alloc(PAYLOAD_MAX))], false).subarray(0, -23)
  const half = wrapped([frameWith(Buffer.alloc(9)).subarray(0, 13)], false)
  for (const bytes of [half, Buffer.concat([firstPart, half])]) {
    const { reader, tokens, refusals } = collector(false)
    reader.push(bytes)
    expect([tokens, refusals[0]?.error.message]).toEqual([[], expect.stringMatching(/self-cont/)])
  }
})

test('segments: a small chunk that expands to megabytes: is expanded in steps', () => {
  const bytes = wrapped(Array(30).fill(frameWith(Buffer.alloc(100_000))), true)
  const { reader, tokens } = collector(true)
  reader.push(bytes)
  expect([bytes.length < 20_000, tokens.length, reader.hasBacklog]).toEqual([true, 1, true])

  const limited = collector(true, 32_768)
  limited.reader.push(bytes.subarray(0, 8))
  expect(limited.refusals[0]?.error.message).toMatch(/too big: length 100013/)
})

test.each([
  ['lz4', 'no size', '0000'],
  ['lz4', 'too few bytes', '00000009 10 61'],
  ['lz4', 'too many bytes', '00000002 1f 61 0100 ffff00 00'],
  ['lz4', 'an offset before its start', '00000005 10 61 0200 00'],
  ['lz4', 'the offset 0', '00000005 10 61 0000 00'],
  ['lz4', 'a literal beyond its end', '00000005 50 61'],
  ['snappy', 'an endless size', 'ffffffffff01'],
  ['snappy', 'too few bytes', '09 00 61'],
  ['snappy', 'too many bytes', '02 00 61 fe 0100'],
  ['snappy', 'a length of -5, which leads back to its tag', '09 fc faffffff 00'],
  ['snappy', 'a negative offset', '02 00 61 03 ffffffff'],
  ['snappy', 'half an offset', '05 00 61 01'],
])('compression: a block of %s with %s: refused', (name, _, body) => {
  expect(() => CODECS.get(name)!.expand(hex(body))).toThrow(/no valid/)
})

test('compression: an LZ4 match of 4 GB in a block that states 100 bytes: refused', () => {
  const body = Buffer.concat([
    hex('00000064 2f 6162 0200'),
    Buffer.alloc(2 ** 24, 255),
    hex('0000'),
  ])
  expect(() => CODECS.get('lz4')!.expand(body)).toThrow(/no valid/)
})

test('compression: a repetition within the last 12 bytes: stays literal, as LZ4 requires', () => {
  const block = CODECS.get('lz4')!.compress(Buffer.from(`abcdefgh${'x'.repeat(40)}-+abcde12345`))
  expect(`${block.subarray(-12)}`).toBe('-+abcde12345')
})

testSeeds('compression: damaged blocks: refused, or free of other memory', 2, async (seed) => {
  const random = new KeyedRandom(seed, 'blocks')
  for (const codec of CODECS.values()) {
    const codes = new Set<unknown>()
    for (let i = 0; i < 400; i++) {
      const plain = someBytes(random, random.below(600))
      const block = codec.compress(plain)
      expect(codec.expand(block).equals(plain)).toBe(true)
      const body = block.subarray(0, random.chance(0.8) ? block.length : random.below(block.length))
      const at = random.below(body.length + 1)
      body.subarray(at, at + 1 + random.below(5)).fill(random.chance(0.5) ? 255 : random.below(256))
      const frame = { version: 4, flags: 1, stream: 0, opcode: 0, body } as const
      try {
        const size = wire.expandedBytes(frame, codec, 10_000)
        const expanded = wire.expandFrame(frame, codec).body
        const own = new Set(body)
        expect([expanded.length, expanded.every((byte) => own.has(byte))]).toEqual([size, true])
      } catch (error) {
        codes.add(error instanceof CqlError ? error.code : error)
      }
    }
    codes.delete(CqlErrorCode.invalid)
    expect([...codes]).toEqual([CqlErrorCode.protocol])
  }
})
