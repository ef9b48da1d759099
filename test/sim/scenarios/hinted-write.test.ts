import type { CassioClient } from '@cassiopeia/client'
import { connectClient, withCluster } from '../../../packages/kv/test/node/support'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import type { SimulatedCluster } from '../../../packages/server/src'
import { MadeHistory, rulesBroken } from '../checkers/made-history'
import { checkOrder } from '../checkers/order'

/** The schedule of `hinted-writes.ts`, by plain calls alone. The simulator's checker judges it. */

interface Case {
  /** With four nodes, the write's coordinator is no replica. */
  readonly nodes: 3 | 4
  readonly restarts?: boolean
  /** Whether hints for a node that is cut off have used up their space before the write. */
  readonly isCrowded?: boolean
  readonly read: (client: CassioClient) => Promise<unknown>
}

const ONE = { consistency: 'ONE' } as const
const ALL = { consistency: 'ALL' } as const
const get: Case['read'] = (client) => client.get('k', ALL)
const scan: Case['read'] = async (client) => {
  for await (const { value } of client.scan(ALL)) return value
  return undefined
}

/** Leaves the write 'new' only in hints. @returns the write's coordinator. */
async function stage(
  cluster: SimulatedCluster,
  client: CassioClient,
  isCrowded = false,
): Promise<number> {
  const { contactPoints } = cluster
  const replicas = client.where('k').replicas.map(({ address }) => contactPoints.indexOf(address))
  const [a, b, c] = replicas as [number, number, number]
  const coordinator = [...contactPoints.keys()].find((node) => !replicas.includes(node)) ?? c
  const [writer, other] = [
    await connectClient(cluster, { name: 'writer' }),
    await connectClient(cluster, { name: 'other' }),
  ]
  const split = (near: number[], far: number[]) => {
    cluster.heal()
    cluster.partition([[...new Set(near)], far])
    for (const node of contactPoints.keys()) {
      if (node !== coordinator) cluster.simulation.cut('writer', cluster.machine(node))
      if (node !== a) cluster.simulation.cut('other', cluster.machine(node))
    }
  }
  split([a, c, coordinator], [b])
  await cluster.advance(12_000)
  await cluster.run(writer.set('k', 'old'))
  for (let i = 0; isCrowded && i < 60; i += 1) await cluster.run(writer.set('filler', i))
  await cluster.advance(6_000)
  const timestamp = Math.floor(cluster.clientPorts().clock.wallMs()) - 7_000

  split([c, coordinator], [a, b])
  await cluster.run(writer.set('k', 'new', ONE))
  await expect(cluster.run(writer.set('k', 'failed', { timeoutMs: 300 }))).rejects.toThrow()
  await cluster.advance(6_000)
  // A and B differ, so it takes a round to confirm that this write is superseded.
  await cluster.run(other.set('k', 'superseded', { timestamp, ...ONE }))
  await cluster.run(Promise.all([writer.disconnect(), other.disconnect()]))
  return coordinator
}

test.each<[string, Case]>([
  ['a get', { nodes: 3, read: get }],
  ['other hints are at their limit: a get', { nodes: 3, isCrowded: true, read: get }],
  ['a scan', { nodes: 3, read: scan }],
  ['its coordinator is no replica, and restarts: a get', { nodes: 4, restarts: true, read: get }],
])('scenario: only hints have a write at ONE: %s at ALL returns it', (_, { nodes, ...rest }) => {
  const node = { partitionBits: 10, antiEntropy: false, repairLagMs: 60_000, hintBytesMax: 4_096 }
  return withCluster({ nodes, seed: 7, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const coordinator = await stage(cluster, client, rest.isCrowded)
    if (rest.restarts) await cluster.run(cluster.restart(coordinator))
    const { carrier, hints } = partsOf(cluster, coordinator)
    const delay = jest.spyOn(carrier, 'isLive').mockReturnValue(false)
    cluster.heal()
    await cluster.advance(6_000)
    const reading = rest.read(client)
    await cluster.advance(100)
    delay.mockRestore()
    hints.wake()
    const value = String(await cluster.run(reading))

    const history = new MadeHistory({ nodes })
      .set('old', [0, 1], 1)
      .set('new', [2, 3], 2, { level: 'ONE' })
      .set('failed', [4, 5], 3, { outcome: 'unknown' })
      .get(value, [6, 7], ['old', 'new', 'failed'].indexOf(value) + 1, { level: 'ALL' })
    expect(rulesBroken(checkOrder, history)).toEqual([])
    expect(value).toBe('new')
    await cluster.run(client.disconnect())
  })
})

/** After this time the links are closed, so that they cannot deliver the write when they heal. */
const SPLIT_MS = 60_000

test.each(['age', 'a full disk', 'a clock that is set back', 'a drain'] as const)(
  'scenario: the only hint of a write at ONE survives %s',
  (event) => {
    const age = event === 'age' && { hintAgeMaxMs: 20_000 }
    const node = { partitionBits: 10, antiEntropy: false, repairLagMs: 60_000, ...age }
    return withCluster({ nodes: 4, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      for (const each of event === 'a full disk' ? [0, 1, 2, 3] : []) {
        jest.spyOn(partsOf(cluster, each).carrier, 'isDiskFull', 'get').mockReturnValue(true)
      }
      const coordinator = await stage(cluster, client)
      await cluster.advance(SPLIT_MS)
      if (event === 'a clock that is set back') {
        cluster.skewClock(coordinator, -2 * SPLIT_MS)
        await cluster.run(cluster.restart(coordinator))
      }
      const { carrier, hints } = partsOf(cluster, coordinator)
      const delay = jest.spyOn(carrier, 'isLive').mockReturnValue(false)
      cluster.heal()
      await cluster.advance(6_000)
      const reading =
        event === 'a drain' ? cluster.drain(coordinator).then(() => get(client)) : get(client)
      await cluster.advance(event === 'a drain' ? 20_000 : 100)
      // The node cannot replay the hint while its clock is so far behind.
      if (event === 'a clock that is set back') cluster.skewClock(coordinator, 2 * SPLIT_MS)
      delay.mockRestore()
      hints.wake()
      expect(await cluster.run(reading)).toBe('new')
      await cluster.run(client.disconnect())
    })
  },
)
