/** Changes the text and the bytes of tokens. */
import { KeyedRandom } from '@cassiopeia/env'
import {
  CassioError,
  issueToken,
  isTokenOf,
  narrowToken,
  readToken,
  TOKEN_PREFIX,
  tokenKey,
} from '@cassiopeia/protocol'
import { testSeeds } from '../seed'
import { Mutator } from './mutator'

const KEY = tokenKey('a secret of some length', 'cluster')
const LIMITS = [
  ...[{ readOnly: true }, { prefix: 'orders/' }, { expiresAtMs: 1.85e12 }, { keyspace: 'shop' }],
  ...[{ from: '10.0.0.0/8' }, { from: '::1' }, { certificate: 'AB:'.repeat(32) }],
]

testSeeds('fuzz: tokens: refused, or the same token as before', 1, async (seed) => {
  const random = new KeyedRandom(seed, 'fuzz')
  const mutator = new Mutator(random)
  for (let i = 0; i < 3_000; i += 1) {
    const claims = { user: 'ryan', tokenEpoch: i, issuedMs: 1.8e12, expiresAtMs: 1.9e12 }
    let token = issueToken(KEY, claims, random.bytes(12))
    while (random.chance(0.6)) token = narrowToken(token, mutator.pick(LIMITS))
    const bytes = Buffer.from(token.slice(TOKEN_PREFIX.length), 'base64url')
    const text = random.chance(0.2)
      ? mutator.text(token)
      : TOKEN_PREFIX + mutator.bytes(bytes).toString('base64url')
    try {
      const read = readToken(text)
      if (isTokenOf(KEY, read)) expect(read).toEqual(readToken(token))
    } catch (error) {
      if (!(error instanceof CassioError && error.code === 'CASSIO_INVALID')) throw error
    }
  }
})
