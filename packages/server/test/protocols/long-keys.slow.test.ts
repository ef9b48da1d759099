/**
 * No long key, field or member may get into a plain `Map` or `Set`, where many of them cost
 * quadratic time: see `KeyMap`.
 *
 * The sandbox keeps the replaced methods away from other files.
 * @jest-sandbox
 */
import { HASHED_LENGTH_MAX, KeyMap } from '@cassiopeia/protocol'
import { byTier } from '../../../../test/tiers'
import { collect, connectClient, withCluster } from '../../../kv/test/node/support'
import { fill, ON_KEYS, withKeys } from '../../../redis/test/permissions/examples'
import { Caller } from '../../../redis/test/permissions/support'
import { RespClient } from '../../../redis/test/resp-client'

const LONG = 'x'.repeat(HASHED_LENGTH_MAX)
const EXAMPLES = byTier(
  ON_KEYS.filter(([name]) => /^(watch|mget|mset|del|blpop|zadd|[sz]unionstore)$/.test(name!)),
  ON_KEYS,
)
const node = { partitionBits: 10 }

/** Returns the places that gave a long text to a plain collection during `work`. */
async function placesDuring(work: () => Promise<unknown>): Promise<string[]> {
  const places = new Set<string>()
  const methods = [
    [Map.prototype, 'set'],
    [Set.prototype, 'add'],
  ] as unknown as [Record<string, (...args: unknown[]) => unknown>, string][]
  const undos = methods.map(([prototype, name]) => {
    const original = prototype[name]!
    prototype[name] = function (this: object, ...args) {
      if (typeof args[0] === 'string' && args[0].length > HASHED_LENGTH_MAX) {
        const place = /packages\/\w+\/(?:src|test)\/[^:]+:\d+/.exec(
          new Error().stack!.split('\n').slice(2).join(),
        )
        places.add(place?.[0] ?? 'a library')
      }
      return original.apply(this, args)
    }
    return () => Object.assign(prototype, { [name]: original })
  })
  try {
    await work()
  } finally {
    for (const undo of undos) undo()
  }
  return [...places].sort()
}

test('long keys: a plain map gets one: its place is found', async () => {
  const places = await placesDuring(async () => {
    new KeyMap([[`${LONG}a`, 1]])
    new Set([`${LONG}a`])
  })
  expect(places).toEqual([expect.stringContaining('long-keys.slow.test.ts')])
})

test.each(byTier([3], [1, 3]))(
  "long keys: Redis' commands on %i nodes, with long fields and members: no plain map gets them",
  async (nodes) => {
    const places = await placesDuring(() =>
      withCluster({ nodes, seed: 'long keys', node }, async (cluster) => {
        const caller = new Caller(await RespClient.dial(cluster), cluster)
        const lengthen = (word: string) => (/^[fvwd]$/.test(word) ? LONG + word : word)
        await fill(caller, LONG)
        for (const example of EXAMPLES) {
          const words = withKeys(example, () => LONG).map(lengthen)
          await caller.ask(words)
          await caller.ask('MULTI')
          await caller.ask(words)
          await caller.ask('EXEC')
          if (example[0] === 'unlink') await fill(caller, LONG)
          if (example[0] === 'spop') await caller.ask(['SADD', `${LONG}e`, `${LONG}v`])
          if (example[0] === 'bzmpop') await caller.ask(['ZADD', `${LONG}z`, '1', `${LONG}v`])
        }
      }),
    )
    expect(places).toEqual([])
  },
)

test('long keys: calls of the SDK, a watch, a mirror and a repair: no plain map gets them', async () => {
  const places = await placesDuring(() =>
    withCluster({ nodes: 3, seed: 'long keys', node }, async (cluster) => {
      const client = await connectClient(cluster)
      const [a, b, c] = [`${LONG}a`, `${LONG}b`, `${LONG}c`]
      const [watch, mirror] = [client.watch({ prefix: 'x' }), client.mirror('x')]
      const use = async () => {
        await Promise.all([watch.started, mirror.ready])
        cluster.kill(2)
        await client.setMany(
          [a, b].map((key) => [key, 1]),
          { ttlMs: 1_000 },
        )
        await Promise.all([client.increment(a), client.increment(a), client.getMany([a, b])])
        await client.transaction(async (tx) => tx.set(b, await tx.get(a)))
        const lease = await client.lease('long')
        await lease.set(c, 1)
        await lease.release()
        await cluster.restart(2)
        await collect(client.scan({ prefix: 'x' }))
        await client.repair()
      }
      await cluster.run(use())
      await cluster.advance(2_000)
      await cluster.run(Promise.all([watch.return(), mirror.close()]))
    }),
  )
  expect(places).toEqual([])
})
