import { KeyedRandom } from '@cassiopeia/env'
import { ScriptRunner } from '../../packages/lua/src'
import { scripts, textOf } from '../../packages/lua/test/support'
import { Cleanup } from '../integration/world'
import { amount, chooseSeed } from '../seed'
import { oddExpression, scriptOf } from './odd-scripts'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const BATCHES = amount(60)
const BATCH = 50
const SEED = String(chooseSeed())

describe('conformance: scripts', () => {
  testWith('redis-server')(
    'conformance: random uses of the libraries of scripts: the same results and errors as in Redis',
    async () => {
      const redis = await RawRedis.open(await startRedis(cleanup))
      cleanup.add(() => redis.close())
      const run = scripts(() => null, new ScriptRunner(() => 0))
      const random = new KeyedRandom(SEED, 'odd scripts')
      const found: unknown[] = []
      for (let i = 0; i < BATCHES && found.length < 20; i += 1) {
        const expressions = Array.from({ length: BATCH }, () => oddExpression(random))
        const script = scriptOf(expressions)
        const theirs = textsIn((await redis.reply('EVAL', script, 0)).raw)
        const own = textOf(run(script)) as string[]
        expressions.forEach((expression, at) => {
          if (theirs[at] !== own[at]) found.push([expression, theirs[at], own[at]])
        })
      }
      const replay = `CASSIO_TEST_SEED=${SEED} npx jest test/conformance/scripts`
      expect([replay, found]).toEqual([replay, []])
    },
  )

  testWith('redis-server')('conformance: odd numbers as the size of c0: as in Redis', async () => {
    const redis = await RawRedis.open(await startRedis(cleanup))
    cleanup.add(() => redis.close())
    const sizes = '2.9 -0.5 -1 2^32 2^63 2^64 1e160 -1e160 1/0 -1/0 0/0'.split(' ')
    const script = scriptOf(
      sizes.map((size) => `struct.unpack('dc0', struct.pack('d', ${size}) .. 'abc')`),
    )
    const own = textOf(scripts(() => null, new ScriptRunner(() => 0))(script))
    expect(own).toEqual(textsIn((await redis.reply('EVAL', script, 0)).raw))
  })
})

/** The texts in an array, byte for byte. */
function textsIn(raw: string): string[] {
  if (!raw.startsWith('*')) throw new Error(raw)
  const texts: string[] = []
  for (let at = raw.indexOf('$'); at < raw.length; ) {
    const start = raw.indexOf('\r\n', at) + 2
    const length = Number(raw.slice(at + 1, start - 2))
    texts.push(raw.slice(start, start + length))
    at = start + length + 2
  }
  return texts
}
