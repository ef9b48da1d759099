import type { CassioClient } from '@cassiopeia/client'
import { FeatureLevel } from '@cassiopeia/protocol'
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
  for (let turn = 0; turn < TURNS; turn += 1) {
    const locking = other.transaction(async (tx) => {
      await tx.get(key)
      tx.set(`copy of ${key}`, turn)
    })
    const writing = client.set(key, turn, { consistency: turn % 4 === 3 ? 'QUORUM' : 'ONE' })
    await Promise.all([writing, locking, other.increment('sum')])
    expect(await client.get(key, ALL)).toBe(turn)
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
  for (const releasedNodes of [2, 1]) {
    if (releasedNodes === 1) await exchangeProgram(cluster, cluster.nodes[1]!, CASSIO)
    await Promise.all(
      KEYS.map((key, i) => (i % 2 ? exercise(present, old, key) : exercise(old, present, key))),
    )
    const values: unknown[] = []
    for await (const { value } of present.scan({ prefix: 'k', ...ALL })) values.push(value)
    expect(values).toEqual(KEYS.map(() => TURNS - 1))
  }
  expect(Number(await present.get('sum'))).toBe(2 * KEYS.length * TURNS)
})
