import { amount, chooseSeed } from '../../../../test/seed'
import {
  decodeTrace,
  encodeTrace,
  FrameReader,
  FrameWriter,
  MessageType,
  parseTraceparent,
  type TraceContext,
  withTracestate,
} from '../../src'
import { check, SeededRandom } from '../support'

const seed = chooseSeed()
const IDS = { traceId: '0123456789abcdef'.repeat(2), spanId: 'fedcba9876543210' }
const parentWith = (version: string, rest: string) =>
  `${version}-${IDS.traceId}-${IDS.spanId}-${rest}`

/** The rules of W3C Trace Context, one after the other. */
function model(text: string): TraceContext | undefined {
  const [version = '', traceId = '', spanId = '', flags = '', ...later] = text.split('-')
  const isHex = (field: string, length: number) =>
    field.length === length && [...field].every((digit) => '0123456789abcdef'.includes(digit))
  if (!isHex(version, 2) || !isHex(traceId, 32) || !isHex(spanId, 16) || !isHex(flags, 2)) return
  if (version === 'ff' || (version === '00' && later.length > 0)) return
  if ([...later.join('')].some((each) => each <= ' ' || each > '~')) return
  if (BigInt(`0x${traceId}`) === 0n || BigInt(`0x${spanId}`) === 0n) return
  return Number(`0x${flags}`) % 2 === 1 ? { traceId, spanId } : undefined
}

function damaged(random: SeededRandom, text: string): string {
  const characters = [...text]
  for (let edits = random.below(3); edits > 0; edits -= 1) {
    const added = random.pick(['', '-', '0', 'f', 'F', 'g', ' ', '\n', '\0', 'é', ','])
    characters.splice(random.below(characters.length + 1), random.below(2), added)
  }
  return characters.join('')
}

describe('trace context', () => {
  test.each([
    [parentWith('00', '01'), IDS],
    [parentWith('00', '03'), IDS],
    [parentWith('01', '01-later'), IDS],
    [parentWith('00', '02'), undefined],
    [parentWith('00', '01-later'), undefined],
    [parentWith('ff', '01'), undefined],
    [parentWith('00', '01').toUpperCase(), undefined],
    [`${parentWith('00', '01')}, ${parentWith('00', '01')}`, undefined],
    [`00-${'0'.repeat(32)}-${IDS.spanId}-01`, undefined],
    [`00-${IDS.traceId}-${'0'.repeat(16)}-01`, undefined],
  ])('traceparent %s: %j', (text, context) => {
    expect(parseTraceparent(text)).toEqual(context)
  })

  const long = (key: string, length: number) => `${key}=${'x'.repeat(length)}`
  test.each([
    ['spaces and empty members', ' ot=th:8 ,,\t1@a=b c', 'ot=th:8,1@a=b c'],
    ['an invalid member', 'a=1,B=2', undefined],
    ['33 members', Array.from({ length: 33 }, (_, i) => `k${i}=1`).join(), undefined],
    ['too long', [long('a', 256), long('b', 256), 'c=1'].join(), `${long('a', 256)},c=1`],
  ])('tracestate with %s', (_, text, state) => {
    expect(withTracestate(IDS, text).state).toBe(state)
  })

  test(`seed ${seed}: damaged tracestates: whole members in their order, which TRACE keeps`, () => {
    const random = new SeededRandom(seed)
    for (let i = 0; i < amount(500); i += 1) {
      const member = (_: unknown, at: number) => long(`k${at}`, 1 + random.below(160))
      const text = damaged(random, Array.from({ length: random.below(9) }, member).join())
      const context = withTracestate(IDS, text)
      const kept = context.state?.split(',') ?? []
      const given = text.split(',').map((each) => each.trim())
      expect(given.filter((each) => kept.includes(each))).toEqual(kept)
      expect(context.state ?? '').toMatch(/^[ -~]{0,512}$/)
      const body = encodeTrace(7, context)
      expect(decodeTrace(body, 0, body.length)).toEqual({ id: 7, parent: context })
    }
  })

  test('TRACE: its bytes', () => {
    expect(MessageType.TRACE).toBe(12)
    expect(encodeTrace(0x01020304, IDS).toString('latin1')).toBe(
      `\x01\x02\x03\x04${parentWith('00', '01')}`,
    )
  })

  test(`seed ${seed}: damaged TRACE messages in split frames: read as the model reads them`, () => {
    const random = new SeededRandom(seed)
    const writer = new FrameWriter()
    const expected: unknown[] = []
    for (let i = 0; i < amount(5_000); i += 1) {
      const id = random.u32()
      const ids = {
        traceId: random.bytes(16).toString('hex'),
        spanId: random.bytes(8).toString('hex'),
      }
      const whole = encodeTrace(id, ids)
      const later = whole.toString('latin1', 6).concat(random.pick(['', '-', '-later']))
      const text = damaged(random, random.chance(0.7) ? whole.toString('latin1', 4) : `cc${later}`)
      const body = Buffer.concat([whole.subarray(0, 4), Buffer.from(text, 'latin1')])
      const sent = random.chance(0.1) ? body.subarray(0, random.below(body.length)) : body
      writer.write(MessageType.TRACE, sent)
      const parent = model(sent.toString('latin1', 4))
      expected.push(parent && { id, parent })
    }
    let count = 0
    const reader = new FrameReader(2 ** 20, (_, buffer, from, to) => {
      const read = JSON.stringify(decodeTrace(buffer, from, to))
      check(read === JSON.stringify(expected[count]), () => buffer.toString('hex', from, to))
      count += 1
    })
    const bytes = Buffer.concat(writer.take())
    for (let at = 0, end = 0; at < bytes.length; at = end) {
      end = at + 1 + random.below(300)
      reader.push(bytes.subarray(at, end))
    }
    expect(count).toBe(expected.length)
  })
})
