import { chooseSeed } from '../../../../test/seed'
import { SeededRandom } from '../../../placement/test/support'
import { keyHash, shortHash, shortTextHash } from '../../src'

/** FNV-1a as its specification has it. */
function fnv1a(units: Iterable<number>, bits: 32 | 64): bigint {
  const [basis, prime] =
    bits === 32 ? [0x811c9dc5n, 0x1000193n] : [0xcbf29ce484222325n, 0x100000001b3n]
  let hash = basis
  for (const unit of units) hash = BigInt.asUintN(bits, (hash ^ BigInt(unit)) * prime)
  return hash
}

function modelKeyHash(key: Uint8Array): number {
  const hash = fnv1a(key, 64)
  return Number(BigInt.asUintN(52, hash) ^ (hash >> 52n))
}

function modelShortHash(units: Iterable<number>): number {
  return Number(BigInt.asIntN(32, fnv1a(units, 32)))
}

function expectModel(bytes: Uint8Array, start: number, end: number): void {
  const key = bytes.subarray(start, end)
  expect(keyHash(bytes, start, end)).toBe(modelKeyHash(key))
  expect(shortHash(bytes, start, end)).toBe(modelShortHash(key))
}

const SEED = chooseSeed()

test("key hash: the model: gives the specification's test vectors", () => {
  expect(fnv1a(Buffer.from('foobar'), 32)).toBe(0xbf9cf968n)
  expect(fnv1a(Buffer.from('foobar'), 64)).toBe(0x85944171f73967e8n)
})

test.each([
  ['the empty key', Buffer.alloc(0)],
  ['zeros', Buffer.alloc(9)],
  ['every byte', Buffer.from(Array.from({ length: 256 }, (_, byte) => byte))],
  ['text outside ASCII', Buffer.from('ключ 🔑')],
  ['bytes that are not UTF-8', Buffer.from('ffc080eda080f5', 'hex')],
  ['the longest key', new SeededRandom(2).bytes(65_535)],
])('key hash: %s: equals the model', (_name, key) => {
  expectModel(key, 0, key.length)
})

test(`key hash: random ranges of random bytes: equal the model (seed ${SEED})`, () => {
  const random = new SeededRandom(SEED)
  for (let i = 0; i < 5_000; i++) {
    const bytes = random.bytes(random.below(80))
    const start = random.below(bytes.length + 1)
    const end = start + random.below(bytes.length - start + 1)
    expectModel(i % 2 === 0 ? Buffer.from(bytes) : Uint8Array.from(bytes), start, end)
  }
})

test(`short text hash: any code units: equals the model (seed ${SEED})`, () => {
  const random = new SeededRandom(SEED)
  for (let i = 0; i < 1_000; i++) {
    const units = Array.from({ length: random.below(20) }, () => random.below(0x1_0000))
    expect(shortTextHash(String.fromCharCode(...units))).toBe(modelShortHash(units))
  }
})
