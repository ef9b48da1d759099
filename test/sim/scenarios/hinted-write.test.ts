import type { CassioClient } from '@cassiopeia/client'
import { HintTransport } from '../../../packages/kv/src/replication/hints/hint-transport'
import { connectClient, withCluster } from '../../../packages/kv/test/node/support'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import type { SimulatedCluster } from '../../../packages/server/src'
import { deepTest } from '../../tiers'
import { MadeHistory, rulesBroken } from '../checkers/made-history'
import { checkOrder } from '../checkers/order'
import { around } from '../planted/planted-bug'
import { picker, testWorkloads, type Workload } from '../small-workload'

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

test('scenario: an own hint whose key has no majority does not hold up a read of another key', () => {
  const node = { partitionBits: 10, antiEntropy: false, repairLagMs: 60_000 }
  return withCluster({ nodes: 6, seed: 7, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const { contactPoints } = cluster
    const holders = (key: string) =>
      client.where(key).replicas.map(({ address }) => contactPoints.indexOf(address))
    const others = [...contactPoints.keys()].filter((each) => !holders('k').includes(each))
    const keys = Array.from({ length: 900 }, (_, i) => `key-${i}`)
    const stuck = keys.find((key) => holders(key).every((each) => others.includes(each)))!
    for (const each of others.slice(1)) cluster.kill(each)
    await cluster.advance(12_000)
    await cluster.run(client.set(stuck, 1, ONE))
    await stage(cluster, client)
    cluster.heal()
    await cluster.advance(15_000)
    expect(await cluster.run(get(client))).toBe('new')
    expect(
      partsOf(cluster, others[0]!).hints.hasKeptBy(cluster.node(others[0]!).nodeId, Infinity),
    ).toBe(true)
    await cluster.run(client.disconnect())
  })
})

/** After this time the links are closed, so that they cannot deliver the write when they heal. */
const SPLIT_MS = 60_000

const EVENTS = [
  'age',
  'a full disk',
  'a failing disk',
  'a restart',
  'a clock that is set back',
  'a drain',
] as const
type Event = (typeof EVENTS)[number]

/** @returns what a read at ALL gives after the events have met the only hint of the write 'new'. */
async function readAfter(seed: number, events: readonly Event[]): Promise<unknown> {
  const has = (event: Event) => events.includes(event)
  const age = has('age') && { hintAgeMaxMs: 20_000 }
  const node = { partitionBits: 10, antiEntropy: false, repairLagMs: 60_000, ...age }
  let value: unknown
  await withCluster({ nodes: 4, seed, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const disks = (has('a full disk') ? [0, 1, 2, 3] : []).map((each) =>
      jest.spyOn(partsOf(cluster, each).carrier, 'isDiskFull', 'get').mockReturnValue(true),
    )
    const failing = (has('a failing disk') ? [0, 1, 2, 3] : []).map((each) => {
      const { disk } = cluster.machine(each).ports
      const open = disk.open.bind(disk)
      const fail = () => Promise.reject(Object.assign(new Error('EIO'), { code: 'EIO' }))
      return jest
        .spyOn(disk, 'open')
        .mockImplementation((path, mode) => (path.includes('/hints/') ? fail() : open(path, mode)))
    })
    const coordinator = await stage(cluster, client)
    await cluster.advance(SPLIT_MS)
    for (const disk of [...disks, ...failing]) disk.mockRestore()
    // A hint that the disk has refused is only in memory until the next attempt.
    if (has('a failing disk')) await cluster.advance(2_000)
    const isSetBack = has('a clock that is set back')
    if (isSetBack) cluster.skewClock(coordinator, -2 * SPLIT_MS)
    if (isSetBack || has('a restart')) await cluster.run(cluster.restart(coordinator))
    const { carrier, hints } = partsOf(cluster, coordinator)
    const delay = jest.spyOn(carrier, 'isLive').mockReturnValue(false)
    cluster.heal()
    await cluster.advance(6_000)
    const reading = has('a drain')
      ? cluster.drain(coordinator).then(() => get(client))
      : get(client)
    await cluster.advance(has('a drain') ? 20_000 : 100)
    // The node cannot replay the hint while its clock is so far behind.
    if (isSetBack) cluster.skewClock(coordinator, 2 * SPLIT_MS)
    delay.mockRestore()
    hints.wake()
    value = await cluster.run(reading)
    await cluster.run(client.disconnect())
  })
  return value
}

deepTest.each(EVENTS)('scenario: the only hint of a write at ONE survives %s', async (event) => {
  expect(await readAfter(7, [event])).toBe('new')
})

const playEvents: Workload = async (seed) => {
  const pick = picker(seed, 'own hints')
  const events = [pick(EVENTS), pick(EVENTS), pick(EVENTS)]
  const value = await readAfter(seed, events)
  return value === 'new'
    ? undefined
    : `acknowledged-write-lost: ${value} after ${events.join(', ')}`
}

testWorkloads('scenario', { 'own hints': playEvents }, [
  {
    name: 'own hints are treated like those for other nodes',
    workload: 'own hints',
    plant: around(HintTransport, 'isOther', () => true),
  },
])
