import { KeyedRandom } from '@cassiopeia/env'
import { comparable, Operations, TYPES } from '../../packages/collections/test/operations'
import { Cleanup } from '../integration/world'
import { amount, chooseSeed } from '../seed'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const OPERATIONS = amount(1_000)
const SHOWN_MAX = 500
const SEED = String(chooseSeed())
const NUMBERS =
  `0.1 0.2 -0.3 3 3.0e3 1e18 -1e17 1e16 123456789012345678 1e-20 -1e-20 5e-5 2.98023223876953125e-8
  0x1.8p3 .5 5. +7 1e400 -1e4940 1e5000 1e-5000 inf -infinity nan 1e 1e309 0.30000000000000004`.split(
    /\s+/,
  )

describe('conformance: data types', () => {
  testWith('redis-server')(
    'conformance: random commands on hashes, lists, sets, sorted sets: answered as by Redis',
    async () => {
      const redis = await RawRedis.open(await startRedis(cleanup))
      cleanup.add(() => redis.close())
      const operations = new Operations(new KeyedRandom(SEED, 'data types'), NUMBERS)
      const found: unknown[] = []
      for (const type of [...TYPES, 'lexical'] as const) {
        let value: Buffer | undefined
        for (let i = 0; i < OPERATIONS && found.length < 10; i += 1) {
          const { words, run } = type === 'lexical' ? operations.lexical() : operations.next(type)
          const answer = await redis.ask(...words)
          const outcome = run(value)
          value = outcome.value
          const [theirs, ours] = [answer, outcome.answer].map((each) =>
            // Whether Redis keeps the sign of a zero depends on how it stores the set.
            comparable(words, each).replaceAll('"-0"', '"0"'),
          )
          if (ours === theirs) continue
          found.push([words.join(' '), theirs!, ours!].map((each) => each.slice(0, SHOWN_MAX)))
        }
      }
      const replay = `CASSIO_TEST_SEED=${SEED} npx jest test/conformance/data-types`
      expect([replay, found]).toEqual([replay, []])
    },
  )
})
