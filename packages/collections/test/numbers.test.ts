import { formatScore } from '@cassiopeia/protocol'
import { hincrbyfloat, hset } from '../src/hash'

const FIELD = Buffer.from('f')

function sum(before: string, by: string): string {
  const hash = hset(undefined, [FIELD, Buffer.from(before)]).next!
  return String(hincrbyfloat(hash, FIELD, Buffer.from(by)).reply)
}

describe('data types: numbers', () => {
  // Read off Redis 7.0.15.
  test.each([
    [3.1, '3.1000000000000001'],
    [1.5, '1.5'],
    [-0.00001, '-1.0000000000000001e-05'],
    [0.0001, '0.0001'],
    [1e16, '10000000000000000'],
    [1e17, '1e+17'],
    [123456789012345680, '1.2345678901234568e+17'],
    [2 ** -25, '2.9802322387695312e-08'],
    [-0, '0'],
    [Number.NEGATIVE_INFINITY, '-inf'],
  ])('data types: the score %d is given as %s', (score, text) => {
    expect(formatScore(score)).toBe(text)
  })

  test.each([
    ['0.1', '0.2', '0.3'],
    ['0.3', '-0.3', '0'],
    ['5.0e3', '0.1', '5000.10000000000000009'],
    ['1e18', '0.1', '1000000000000000000.125'],
    ['0x10', '0.1', '16.1'],
    ['0', '-1e-20', '0'],
  ])('data types: HINCRBYFLOAT: %s and %s: %s', (before, by, after) => {
    expect(sum(before, by)).toBe(after)
  })

  test.each([
    ['1', 'x', 'ERR value is not a valid float'],
    ['1', 'inf', 'ERR value is NaN or Infinity'],
    [' 1', '1', 'ERR hash value is not a float'],
    ['1e5000', '1', 'ERR hash value is not a float'],
    [`${'9'.repeat(5_000)}x`, '1', 'ERR hash value is not a float'],
    ['1e-99999999999', '1', 'ERR hash value is not a float'],
    ['-inf', '1', 'ERR increment would produce NaN or Infinity'],
  ])('data types: HINCRBYFLOAT: %.20s and %s: %s', (before, by, text) => {
    expect(() => sum(before, by)).toThrow(text)
  })
})
