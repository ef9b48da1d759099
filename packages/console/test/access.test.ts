import { covers, isReadOnly, permitsOf } from '../src/permits'
import { expiryOf, plainText } from '../src/tls-summary'

const DAY_MS = 86_400_000

describe('console: access', () => {
  test('console: prefixes: compared as bytes, whether they are text or not', () => {
    const firstByteOfUmlaut = { $bytes: 'ww==' }
    expect([covers([firstByteOfUmlaut], 'ä'), covers(['a'], { $bytes: 'Yf8=' })]).toEqual([
      true,
      true,
    ])
    expect([covers(['ab'], 'a'), covers([], 'a'), covers([''], 'a')]).toEqual([false, false, true])
  })

  test('console: a session that may change neither keys nor files: is read-only', () => {
    const session = { rights: 'read', hasSecret: true, read: [''], abilities: ['metrics'] } as const
    const reader = permitsOf(session)
    const writer = permitsOf({ ...session, rights: 'write', write: ['a'] })
    expect([isReadOnly(reader), isReadOnly(writer)]).toEqual([true, false])
  })

  test.each([
    [60, 'good', 'in 60 d'],
    [3, 'warn', 'in 3 d'],
    [-2, 'bad', 'expired 2 d ago'],
  ])('console: a certificate with %i days left: %s', (days, tone, text) => {
    expect(expiryOf({ expiresAtMs: days * DAY_MS }, 0)).toEqual({ tone, text })
  })

  test('console: unencrypted connections: lists only the kinds that exist', () => {
    const none = { peers: 0, sdk: 0, redis: 0, http: 0 }
    expect([plainText(none), plainText({ ...none, redis: 2, http: 1 })]).toEqual([
      'none',
      '2 Redis, 1 HTTP',
    ])
  })
})
