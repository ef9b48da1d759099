import { CassioClient } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { deepOnly, deepTest } from '../../../../test/tiers'
import { Authority } from '../../../kv/src/cluster/topology/authority'
import { takeCut } from '../../src'
import { startCutCluster } from './cut-cluster'

const node = { partitionBits: 10, repairLagMs: 100 }
/** An idle watch hears from its node every 5 s, and that node from the replicas every 2 s. */
const IDLE_STALE_MS_MAX = 8_000

/** The nodes `behind` are half of an even group. The others end a move without them. */
interface Halves {
  readonly cluster: SimulatedCluster
  readonly ahead: number[]
  readonly behind: number[]
  readonly wish: object
}

async function twoNodes(): Promise<Halves> {
  const options = { nodes: 2, node: { ...node, replicationFactor: 2 } }
  const cluster = await startCluster({ simulated: true, seed: 1, ...options })
  await cluster.advance(1_500)
  const behind = cluster.node(0).leadsVoters ? 1 : 0
  const wish = { remove: [cluster.contactPoints[behind]], replicationFactor: 1 }
  return { cluster, ahead: [1 - behind], behind: [behind], wish }
}

async function twoDatacenters(): Promise<Halves> {
  const layout = { datacenters: { east: 3, west: 3 }, latencyMs: 30 }
  const options = { ...layout, node: { ...node, home: 'east,west' } }
  const cluster = await startCluster({ simulated: true, seed: 1, ...options })
  await cluster.advance(1_500)
  return { cluster, ahead: [0, 1, 2], behind: [3, 4, 5], wish: { home: ['east'] } }
}

function authorityOf(cluster: SimulatedCluster, index: number): Authority {
  return Reflect.get(cluster.node(index), 'membership').changes.authority
}

async function connect(cluster: SimulatedCluster, name: string, index: number) {
  const ports = cluster.clientPorts(name)
  const client = new CassioClient({ contactPoints: [cluster.contactPoints[index]!], ports })
  await cluster.run(client.connect())
  return { client, ports }
}

afterEach(() => jest.restoreAllMocks())

test.each([
  ['one of two nodes is removed', twoNodes] as const,
  ...deepOnly(['a home of 3 + 3 shrinks to one datacenter', twoDatacenters]),
])('even factor: %s: the other half makes no cut, and its watches fail', async (_, stage) => {
  const { cluster, ahead, behind, wish } = await stage()
  const { client, ports } = await connect(cluster, 'behind', behind[0]!)
  const writer = (await connect(cluster, 'ahead', ahead[0]!)).client
  await cluster.run(client.set('key', 'old'))
  const watch = client.watch({ key: 'key' })
  await cluster.run(watch.started)
  const next = watch.next().catch((error) => error)
  await cluster.advance(6_000)

  cluster.partition([
    [...ahead, 'ahead'],
    [...behind, 'behind'],
  ])
  await cluster.advance(9_000)
  expect(watch.staleMs).toBeGreaterThan(IDLE_STALE_MS_MAX)
  await cluster.advance(6_000)
  const first = cluster.node(ahead[0]!)
  const change = first.onClientCall('members', { action: 'change', wish }, first.nowMs() + 60_000)
  await cluster.run(change as Promise<unknown>)
  await cluster.run(writer.set('key', 'new', { timeoutMs: 60_000 }))

  const cut = takeCut(client, ports).catch((error) => error)
  expect(await cluster.run(cut)).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
  expect(await cluster.run(next)).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
  await cluster.run(Promise.all([client.disconnect(), writer.disconnect()]))
  await cluster.close()
})

test('even factor: one of two replicas is down: cuts succeed, and watches stay current', async () => {
  const { cluster, client, cut, read, fill } = await startCutCluster(3, { replicationFactor: 2 })
  await fill(20)
  const watch = client.watch({ prefix: 'other/' })
  await cluster.run(watch.started)
  const next = watch.next()
  cluster.kill(2)
  await cluster.advance(30_000)
  expect(watch.staleMs).toBeLessThan(IDLE_STALE_MS_MAX)
  const { watches } = cluster.node(0).context
  const watcher = await cluster.run(watches.open({ prefix: Buffer.from('k/') }))
  for (let i = 0; i < 8; i += 1) {
    const hurriedMs = cluster.node(0).nowMs()
    watches.hurry(watcher)
    await cluster.advance(150)
    watcher.take()
    expect(watcher.currentMs).toBeGreaterThanOrEqual(hurriedMs)
  }
  watcher.close()
  const taken = await cut()
  expect(Object.keys(await read(taken))).toHaveLength(20)
  await cluster.run(taken.close())
  await cluster.run(client.set('other/1', 'x', { consistency: 'ONE' }))
  expect((await cluster.run(next)).value).toMatchObject({ key: 'other/1' })
  await cluster.run(client.disconnect())
  await cluster.close()
})

test('even factor: a voter has a change that it has not applied: it confirms no epoch', async () => {
  const { cluster, client } = await startCutCluster(3)
  await cluster.advance(5_000)
  const voters = [0, 1, 2].map((index) => authorityOf(cluster, index))
  const epochs = () => voters.map(({ restingEpoch }) => restingEpoch)
  const { epoch } = cluster.node(0).context.view.map
  expect(epochs()).toEqual([epoch, epoch, epoch])
  const created = client.keyspaces.create('shop')
  await cluster.simulation.runUntil(() => voters.some(({ map }) => map!.epoch > epoch))
  expect(epochs().filter((each) => each === epoch).length).toBeLessThan(2)
  await cluster.run(created)
  await cluster.run(client.disconnect())
  await cluster.close()
})

test('even factor: all replicas are up, half of them far away: a cut needs no voters', async () => {
  const { cluster } = await twoDatacenters()
  await cluster.advance(3_000)
  const { client, ports } = await connect(cluster, 'near', 0)
  const asked = jest.spyOn(Authority.prototype, 'restingEpoch', 'get').mockReturnValue(null)
  await cluster.run((await cluster.run(takeCut(client, ports))).close())
  expect(asked).not.toHaveBeenCalled()
  await cluster.run(client.disconnect())
  await cluster.close()
})

deepTest('even factor: a dead voter of the first map is replaced: cuts go on', async () => {
  const { cluster, client, cut } = await startCutCluster(4, { replicationFactor: 2 })
  await cluster.advance(5_000)
  const dead = [0, 1, 2, 3].find((index) => authorityOf(cluster, index).restingEpoch === 1)!
  cluster.kill(dead)
  await cluster.advance(330_000)
  await cluster.run((await cut()).close())
  expect(cluster.node((dead + 1) % 4).context.view.map.voters).toHaveLength(3)
  await cluster.run(client.disconnect())
  await cluster.close()
})
