import type { CassioClient } from '@cassiopeia/client'
import { CASSIO } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { exchangeProgram, releasedClient, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** Enough keys that nodes of both versions lead some, and enough callers for excerpts. */
const KEYS = ['a', 'b', 'c', 'd']
const CALLERS = 24

/** Lets callers of both SDKs take a lock, and returns their fences in the order of holding. */
async function takeInTurn(clients: CassioClient[], key: string): Promise<bigint[]> {
  const fences: bigint[] = []
  let holders = 0
  const take = async (_: unknown, i: number) => {
    const client = clients[i % clients.length]!
    const held = await client.coordination.lock(key)
    holders += 1
    fences.push(held.fence)
    await client.set(`${key}:data`, i, { fence: held.fence })
    expect(holders).toBe(1)
    holders -= 1
    await held.release()
  }
  await Promise.all(Array.from({ length: CALLERS }, take))
  return fences
}

test('processes: beside 0.6.0, both SDKs crowd at locks: one holder, and rising fences', async () => {
  const plan = { release: '64f81c06', flags: ['--partition-bits', '10'] } as const
  const mixed = await startMixedCluster(cleanup, 2, plan)
  const { cluster } = mixed
  const clients = [await cluster.client(), await releasedClient(mixed, cleanup)]
  const fences = KEYS.map((): bigint[] => [])
  const crowds = () =>
    Promise.all(KEYS.map(async (key, i) => fences[i]!.push(...(await takeInTurn(clients, key)))))
  const held = await Promise.all(KEYS.map((key) => clients[1]!.coordination.lead(`${key}!`, key)))
  await crowds()
  await exchangeProgram(cluster, cluster.nodes[1]!, CASSIO)
  await crowds()
  for (const each of fences) {
    expect(each.filter((fence, i) => i > 0 && fence <= each[i - 1]!)).toEqual([])
  }
  for (const [i, key] of KEYS.entries()) {
    expect(await clients[0]!.coordination.leader(`${key}!`)).toBe(key)
    await held[i]!.release()
    expect(await clients[0]!.coordination.leader(`${key}!`)).toBeUndefined()
  }
})
