import { BlockList } from 'node:net'
import {
  endOfToken,
  isInCidr,
  issueToken,
  isTokenOf,
  narrowToken,
  parseCidr,
  readToken,
  TOKEN_PREFIX,
  tokenKey,
} from '../../src'
import { check, SeededRandom } from '../support'

const SEED = 31
const KEY = tokenKey('a secret of some length', 'cluster')
const CLAIMS = { user: 'ryan', tokenEpoch: 7, issuedMs: 1.8e12, expiresAtMs: 1.9e12 }
const TOKEN = issueToken(KEY, CLAIMS, Buffer.alloc(12, 1))

const bytesOf = (token: string) => Buffer.from(token.slice(TOKEN_PREFIX.length), 'base64url')
const textOf = (bytes: Buffer) => TOKEN_PREFIX + bytes.toString('base64url')

function isAccepted(text: string): boolean {
  try {
    return isTokenOf(KEY, readToken(text))
  } catch (error) {
    check((error as { code?: string }).code === 'CASSIO_INVALID', () => `${error} for ${text}`)
    return false
  }
}

describe(`tokens (seed ${SEED})`, () => {
  it('tokens: narrowed: keep their id and proof, and end at the earliest time', () => {
    const once = narrowToken(TOKEN, { readOnly: true, prefix: 'orders/\n', expiresAtMs: 1.85e12 })
    const twice = readToken(narrowToken(once, { expiresAtMs: 2e12, from: '10.0.0.0/8' }))
    expect(twice).toMatchObject({ ...CLAIMS, id: readToken(TOKEN).id })
    expect(twice.caveats.map(({ type }) => type)).toEqual([
      'read',
      'prefix',
      'until',
      'until',
      'from',
    ])
    expect(twice.caveats[1]).toEqual({ type: 'prefix', prefix: Buffer.from('orders/\n') })
    expect(isTokenOf(KEY, twice)).toBe(true)
    expect(endOfToken(twice)).toBe(1.85e12)
  })

  it('tokens: another secret or cluster: refused', () => {
    const token = readToken(TOKEN)
    expect(isTokenOf(tokenKey('another secret', 'cluster'), token)).toBe(false)
    expect(isTokenOf(tokenKey('a secret of some length', 'other'), token)).toBe(false)
  })

  it('tokens: a caveat is cut out: refused', () => {
    const narrowed = bytesOf(narrowToken(TOKEN, { readOnly: true }))
    const without = Buffer.concat([bytesOf(TOKEN).subarray(0, -32), narrowed.subarray(-32)])
    expect(readToken(textOf(without)).caveats).toEqual([])
    expect(isAccepted(textOf(without))).toBe(false)
  })

  it('tokens: any bit flipped, cut off, or random bytes: refused without a crash', () => {
    const random = new SeededRandom(SEED)
    const whole = narrowToken(TOKEN, { prefix: 'a/', from: '::1', certificate: 'AB:'.repeat(32) })
    expect(isAccepted(whole)).toBe(true)
    for (let bit = 0; bit < bytesOf(whole).length * 8; bit += 1) {
      const bytes = bytesOf(whole)
      bytes[bit >> 3]! ^= 1 << (bit & 7)
      check(!isAccepted(textOf(bytes)), () => `bit ${bit}`)
    }
    for (let end = 0; end < whole.length; end += 1) {
      check(!isAccepted(whole.slice(0, end)), () => `cut at ${end}`)
    }
    for (let i = 0; i < 2_000; i += 1) {
      const text = textOf(Buffer.concat([Buffer.of(0), random.bytes(random.below(120))]))
      check(!isAccepted(text), () => text)
    }
  })

  it('tokens: a caveat of a later version: refused', () => {
    const bytes = bytesOf(TOKEN)
    const later = Buffer.concat([bytes.subarray(0, -32), Buffer.from('\0\x06rate 5'), KEY])
    expect(() => readToken(textOf(later))).toThrow('a restriction that this version does not know')
  })

  it.each([
    [{ readonly: true }, 'readonly is not a limit'],
    [{ expiresAtMs: Number.NaN }, 'milliseconds since 1970'],
    [{ from: 'example.org' }, 'an IP address'],
    [{ certificate: 'abc' }, '64 hexadecimal digits'],
    [{ prefix: 'x'.repeat(70_000) }, 'longer than 4000'],
  ])('tokens: malformed limits, case %#: refused, not ignored', (limits, message) => {
    expect(() => narrowToken(TOKEN, limits as never)).toThrow(message)
  })

  it("ranges of addresses: random ones: the same answers as Node's BlockList", () => {
    const random = new SeededRandom(SEED)
    const draw = (isFour: boolean) => {
      const parts = Array.from({ length: isFour ? 4 : 8 }, () => random.pick([0, 0, 1, 128, 255]))
      if (isFour) return parts.join('.')
      const text = parts.map((part) => (part * 256).toString(16)).join(':')
      return random.chance(0.5) ? text : text.replace(/(^|:)0(:0)+(:|$)/, '::')
    }
    for (let i = 0; i < 3_000; i += 1) {
      const isFour = random.chance(0.5)
      const [base, host, bits] = [draw(isFour), draw(isFour), random.below(isFour ? 33 : 65)]
      const family = isFour ? 'ipv4' : 'ipv6'
      const list = new BlockList()
      list.addSubnet(base, bits, family)
      const seen = isFour && random.chance(0.5) ? `::ffff:${host}` : host
      const isIn = isInCidr(seen, parseCidr(`${base}/${bits}`)!)
      check(isIn === list.check(host, family), () => `${seen} in ${base}/${bits}`)
    }
    const malformed = [
      '',
      '1.2.3',
      '1.2.3.256',
      '01.2.3.4',
      '1.2.3.4/33',
      ':::',
      '1::2::3',
      '::/129',
    ]
    expect(malformed.filter((text) => parseCidr(text) !== undefined)).toEqual([])
  })
})
