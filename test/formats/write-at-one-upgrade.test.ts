import type { CassioClient } from '@cassiopeia/client'
import { FeatureLevel } from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { CASSIO } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { byTier } from '../tiers'
import { exchangeProgram, releasedClient, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const KEYS = Array.from({ length: 8 }, (_, i) => `k${i}`)
const TURNS = byTier(10, 200)
const ALL = { consistency: 'ALL' } as const

/** Writes a key at ONE and at QUORUM, beside rounds that change nothing and increments. */
async function exercise(client: CassioClient, other: CassioClient, key: string): Promise<void> {
  await client.set(key, 'text')
  // An increment of a text fails, and its round writes the key again.
  const rewrite = () => expect(other.increment(key)).rejects.toThrow()
  for (let turn = 0; turn < TURNS; turn += 1) {
    const consistency = turn % 4 === 3 ? 'QUORUM' : 'ONE'
    const writing = client.set(key, `turn ${turn}`, { consistency })
    await Promise.all([writing, rewrite(), other.increment('sum')])
    await rewrite()
    expect(await client.get(key, ALL)).toBe(`turn ${turn}`)
  }
}

test('processes: beside 0.6.0, writes at ONE and atomic calls: reads at ALL see them', async () => {
  const plan = { release: '64f81c06', flags: ['--partition-bits', '10'] } as const
  const mixed = await startMixedCluster(cleanup, 2, plan)
  const { cluster } = mixed
  const [present, old] = [await cluster.client(), await releasedClient(mixed, cleanup)]
  await until('the feature level has risen', async () => {
    return (await present.status()).featureLevel! >= FeatureLevel.weakWrites
  })
  // The SDK would hide a failure of the present node, by repeating the read through another.
  const redis = new Redis(`redis://${cluster.addresses[2]}`)
  cleanup.add(() => redis.disconnect())
  await redis.call('CASSIO.CONSISTENCY', 'ALL')
  for (const releasedNodes of [2, 1]) {
    if (releasedNodes === 1) await exchangeProgram(cluster, cluster.nodes[1]!, CASSIO)
    await Promise.all(
      KEYS.map((key, i) => (i % 2 ? exercise(present, old, key) : exercise(old, present, key))),
    )
    for (const key of KEYS) expect(await redis.get(key)).toBe(`turn ${TURNS - 1}`)
    const values: unknown[] = []
    for await (const { value } of present.scan({ prefix: 'k', ...ALL })) values.push(value)
    expect(values).toEqual(KEYS.map(() => `turn ${TURNS - 1}`))
  }
  expect(Number(await present.get('sum'))).toBe(2 * KEYS.length * TURNS)
})
