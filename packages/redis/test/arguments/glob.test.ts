import { KeyedRandom } from '@cassiopeia/env'
import { Glob, PATTERN_BYTES_MAX } from '../../src/arguments/glob'

const matches = (pattern: string, key: string) =>
  new Glob(Buffer.from(pattern, 'latin1')).matches(Buffer.from(key, 'latin1'))

/** What a pattern means, tried out way by way. */
function slowMatches(pattern: string, key: string): boolean {
  if (pattern === '') return key === ''
  const [first] = pattern
  if (first === '*') {
    const rest = pattern.slice(1)
    return Array.from({ length: key.length + 1 }, (_, i) => key.slice(i)).some((tail) =>
      slowMatches(rest, tail),
    )
  }
  if (key === '') return false
  const tail = key.slice(1)
  if (first === '?') return slowMatches(pattern.slice(1), tail)
  if (first !== '[') {
    const literal = first === '\\' && pattern.length > 1 ? pattern.slice(1) : pattern
    return literal[0] === key[0] && slowMatches(literal.slice(1), tail)
  }
  let rest = pattern.slice(1)
  const isInverted = rest.startsWith('^')
  if (isInverted) rest = rest.slice(1)
  let isMember = false
  while (rest !== '' && rest[0] !== ']') {
    const range = /^([^\\]|\\$)-(.)/s.exec(rest)
    const escaped = /^\\(.)/s.exec(rest)
    if (escaped !== null) {
      isMember ||= escaped[1] === key[0]
      rest = rest.slice(2)
    } else if (range !== null) {
      const [low, high] = [range[1]!, range[2]!].sort()
      isMember ||= low! <= key[0]! && key[0]! <= high!
      rest = rest.slice(3)
    } else {
      isMember ||= rest[0] === key[0]
      rest = rest.slice(1)
    }
  }
  return isMember !== isInverted && slowMatches(rest.slice(1), tail)
}

describe('glob', () => {
  test.each([
    ['*', '', true],
    ['*', 'anything', true],
    ['user:*', 'user:1', true],
    ['user:*', 'use', false],
    ['h?llo', 'hello', true],
    ['h?llo', 'hllo', false],
    ['h[ae]llo', 'hallo', true],
    ['h[^e]llo', 'hello', false],
    ['h[a-b]llo', 'hbllo', true],
    ['h[b-a]llo', 'hbllo', true],
    ['\\*', '*', true],
    ['\\*', 'a', false],
    ['a\\', 'a\\', true],
    ['[\\]]', ']', true],
    ['[ab', 'b', true],
    ['[^', 'x', true],
    ['[]', 'x', false],
    ['\xff?', '\xff\x00', true],
  ] as const)('glob: %j on %j: %s', (pattern, key, expected) => {
    expect([matches(pattern, key), slowMatches(pattern, key)]).toEqual([expected, expected])
  })

  test('glob: random patterns and keys: as a slow model says', () => {
    const random = new KeyedRandom(1, 'glob')
    const draw = (letters: string, length: number) =>
      Array.from({ length }, () => letters[random.below(letters.length)]).join('')
    const wrong: unknown[] = []
    let matched = 0
    for (let i = 0; i < 50_000; i += 1) {
      const pattern = draw(random.chance(0.5) ? 'ab*?' : 'abc*?[]^-\\', random.below(9))
      const key = draw('abc-]', random.below(7))
      const expected = slowMatches(pattern, key)
      const glob = new Glob(Buffer.from(pattern))
      if (expected) matched += 1
      if (glob.matches(Buffer.from(key)) !== expected) wrong.push([pattern, key, expected])
      if (expected && !key.startsWith(glob.prefix.toString())) wrong.push([pattern, key, 'prefix'])
    }
    expect(wrong).toEqual([])
    expect(matched).toBeGreaterThan(1_000)
  })

  test('glob: long patterns: positions beyond the first 32 count, too', () => {
    const text = 'abcdefghij'.repeat(20)
    expect(matches(text, text)).toBe(true)
    expect(matches(`${text}?`, text)).toBe(false)
    expect(matches(`${text.slice(0, 100)}*${text.slice(150)}`, text)).toBe(true)
    expect(matches(`${text.slice(0, 100)}*x${text.slice(150)}`, text)).toBe(false)
  })

  test('glob: a pattern that makes backtracking exponential: each byte is read once', () => {
    const key = Buffer.alloc(65_535, 'a')
    const evil = new Glob(Buffer.from(`${'a*'.repeat(500)}b`))
    expect(evil.matches(key)).toBe(false)
    expect(() => new Glob(Buffer.alloc(PATTERN_BYTES_MAX))).not.toThrow()
    expect(() => new Glob(Buffer.alloc(PATTERN_BYTES_MAX + 1))).toThrow(/the limit is 1023/)
  })
})
