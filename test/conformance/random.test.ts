import { KeyedRandom } from '@cassiopeia/env'
import { Cluster } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { amount, chooseSeed } from '../seed'
import { byTier } from '../tiers'
import { comparable } from './compare'
import { oddRequest } from './odd-requests'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/**
 * The limit for small collections, and the number of requests. With 0 all collections are large.
 */
const RUNS = [
  ['8KiB', amount(byTier(500, 1_500))],
  ['0', amount(byTier(300, 1_000))],
  ['30', amount(byTier(300, 1_000))],
] as const
const SEED = String(chooseSeed())

/** What these commands tell is each server's own, or in another order, as after EXEC; errors, and the type of the answer, are not. */
const OWN = /^(hello|info|memory|command|client|time|exec)$/i
function isOwn([name]: readonly string[], theirs: string, ours: string): boolean {
  // Whether EXEC ran its commands, and how many, is the same.
  const [theirHead, ourHead] = [theirs, ours].map((reply) => reply.split('\r\n')[0])
  if (/^exec$/i.test(name!) && theirHead !== ourHead) return false
  return OWN.test(name!) && theirs[0] === ours[0] && !theirs.startsWith('-')
}

/** Redis 7.0 negates the least number, which overflows, and finds elements that RANK says to skip. */
const overflows = ([name, ...args]: readonly string[]) =>
  /^lpos$/i.test(name!) && args.includes(String(-(2n ** 63n)))

/** Of a wrong option and a key of the wrong type, Redis names the key here. Nodes check options first. */
function namesOtherMistake([name]: readonly string[], theirs: string, ours: string): boolean {
  return name === 'zdiffstore' && theirs.startsWith('-WRONGTYPE') && ours.startsWith('-ERR syntax')
}

describe('conformance: odd requests', () => {
  testWith('redis-server').each(RUNS)(
    'conformance: random requests, most of them odd, small collections up to %s: answered as Redis does, to the byte',
    async (bytesMax, requests) => {
      const flags = ['--sync', 'none', '--small-collection-bytes-max', bytesMax]
      const plan = { nodes: 1, rf: 1, flags }
      const cluster = await Cluster.start(cleanup, plan)
      const redis = await RawRedis.open(await startRedis(cleanup))
      const ours = await RawRedis.open(cluster.addresses[0]!)
      cleanup.add(() => [redis, ours].map((connection) => connection.close()))
      const random = new KeyedRandom(SEED, 'odd requests')
      const found: unknown[] = []
      for (let i = 0; i < requests && found.length < 20; i += 1) {
        const words = oddRequest(random)
        if (overflows(words)) continue
        const pair = await Promise.all([redis, ours].map((each) => each.reply(...words)))
        const [theirs, own] = comparable(words, pair)
        if (namesOtherMistake(words, theirs!, own!)) continue
        if (theirs !== own && !isOwn(words, theirs!, own!)) found.push([i, words, theirs, own])
      }
      const replay = `CASSIO_TEST_SEED=${SEED} npx jest test/conformance/random`
      expect([replay, found]).toEqual([replay, []])
    },
  )
})
