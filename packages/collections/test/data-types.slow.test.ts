import { KeyedRandom } from '@cassiopeia/env'
import { amount, chooseSeed } from '../../../test/seed'
import { hgetall, hset } from '../src/hash'
import { sadd, smembers } from '../src/set'
import { zadd } from '../src/sorted-set'
import { zrange } from '../src/sorted-set-ranges'
import { modelOf } from './model'
import { comparable, Operations, TYPES } from './operations'

const OPERATIONS = amount(2_000)
const seed = chooseSeed()
/** The model adds these exactly. */
const NUMBERS = ['0.5', '-0.5', '3', '2.5', '-12']

/** One command that makes the same value anew. */
const REBUILT: Partial<Record<string, (value: Buffer) => Buffer | null | undefined>> = {
  hash: (value) => hset(undefined, hgetall(value)).next,
  set: (value) => sadd(undefined, smembers(value).reverse()).next,
  'sorted set': (value) => zadd(undefined, zrange(value, 0, -1, true)).next,
}

describe('data types', () => {
  test.each([...TYPES, 'lexical'] as const)(
    `data types: random commands on a %s: answered as by a model: CASSIO_TEST_SEED=${seed}`,
    (type) => {
      const operations = new Operations(new KeyedRandom(seed, type), NUMBERS)
      const model = modelOf(type)
      let value: Buffer | undefined
      for (let i = 0; i < OPERATIONS; i += 1) {
        const { words, run } = type === 'lexical' ? operations.lexical() : operations.next(type)
        const [name, , ...args] = words
        const expected = comparable(words, model[name!]!(...args))
        const before = value && Buffer.from(value)
        const outcome = run(value)
        // A test that compares long texts in words would be slow.
        if (comparable(words, outcome.answer) !== expected) {
          expect([i, words, comparable(words, outcome.answer)]).toEqual([i, words, expected])
        }
        const isIntact = before === undefined || before.equals(value!)
        if (!isIntact) throw new Error(`${name} has written in place`)
        value = outcome.value
        if (i % 50 !== 0 || value === undefined || REBUILT[type] === undefined) continue
        // However it came about, equal contents have equal bytes.
        expect([i, REBUILT[type](value)?.equals(value)]).toEqual([i, true])
      }
    },
  )
})
