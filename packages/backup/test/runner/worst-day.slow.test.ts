import { MemoryBucket } from '@cassiopeia/bucket'
import { byTier, deepTest } from '../../../../test/tiers'
import { ClientCluster, isComplete, Repository, type RestorePlan, Runner, takeCut } from '../../src'
import { controlOf } from '../../src/common/control'
import { fill, prove, SECRET, Site, textsIn } from '../restore/world'

const NODE = { secret: SECRET, repairLagMs: 100 }

deepTest(
  'twins: the home that was given up runs again: the restore shows both, and proposes the survivor',
  async () => {
    await using site = await Site.start(1, {
      datacenters: { east: 1, west: 1 },
      node: { home: 'east' },
      latencyMs: 20,
    })
    const { cluster } = site
    const west = await site.clientIn('west')
    await site.run(west.set('k0', 'before the loss', { consistency: 'EACH_QUORUM' }))
    await site.backUp({}, west)
    await cluster.advance(1_000)
    cluster.powerCut(0)
    cluster.cutDatacenter('east')
    await cluster.advance(30_000)
    const change = { lost: ['east'], home: ['west'], acceptLoss: true }
    await site.run(west.members({ action: 'change', change }))
    do await cluster.advance(1_000)
    while ((await site.run(west.members())).move !== null)
    await site.run(west.set('k0', 'after the loss'))
    const survivor = await site.backUp({}, west)
    await site.run(cluster.restart(0))
    await cluster.advance(20_000)
    const east = await site.clientIn('east')
    const stale = [await site.backUp({}, east), await site.backUp({}, east)]
    expect(survivor.twin).toBeUndefined()
    expect(stale.map(({ point }) => point.line)).toEqual(Array(2).fill(`${survivor.point.line}.2`))

    await using fresh = await Site.start(2, {}, site)
    const plans: RestorePlan[] = []
    await fresh.restore({ confirm: async (plan) => plans.push(plan) > 0 })

    expect(plans).toMatchObject([{ proposals: [{ about: 'line', lines: [{}, {}] }] }])
    expect(await textsIn(fresh, 'default')).toEqual({ k0: 'after the loss' })
  },
)

test.each(byTier([-3_600_000], [-3_600_000, 365 * 86_400_000]))(
  'clocks: the node that is asked is %d ms off: the cut has the time of the others',
  async (skewMs) => {
    await using site = await Site.start(3, { nodes: 3 })
    const { cluster, client } = site
    const { clock } = cluster.clientPorts()
    const cut = () =>
      controlOf(client).callOnce<{ takenAtMs: number }>('cut', {}, {}, cluster.contactPoints[0])
    cluster.skewClock(0, skewMs)
    // At first no other node has seen the jump.
    for (const waitMs of [0, 10_000]) {
      await cluster.advance(waitMs)
      expect(Math.abs((await site.run(cut())).takenAtMs - clock.wallMs())).toBeLessThan(1_000)
    }
  },
)

test('a cache with one replica and a node down: the rest is saved, and all say what is missing', async () => {
  await using site = await Site.start(4, { nodes: 3, node: NODE })
  const { cluster, client } = site
  await site.run(client.keyspaces.create('orders'))
  for (const name of ['cache', 'dropped']) {
    await site.run(client.keyspaces.create(name, { replicationFactor: 1 }))
  }
  await site.run(client.keyspaces.drop('dropped'))
  const grants = [{ kind: 'write', prefix: '', keyspace: 'cache' }] as const
  await site.run(client.access.addUser('ann', { grants }))
  await fill(site, 'cache', 9, 'cached')
  await prove(site)
  const complete = await site.backUp()
  await fill(site, 'orders', 1, 'ordered')
  cluster.kill(2)
  await cluster.advance(10_000)

  const partial = await site.backUp()

  expect(partial).toMatchObject({
    point: { number: 1 },
    manifest: { lacking: [{ name: 'cache' }] },
  })
  const problems = async () => {
    await cluster.advance(2_000)
    const status = await site.run(client.status())
    return status.problems!.filter(({ kind }) => kind === 'backup-incomplete')
  }
  expect(await problems()).toMatchObject([
    { message: expect.stringMatching(/the keyspace cache$/) },
  ])
  const ports = cluster.clientPorts()
  const saveOnly = (only: string) => {
    const repository = new Repository(new MemoryBucket(`s3://${only}`), ports.random)
    return site.run(
      new Runner(new ClientCluster(client, ports), repository, ports, { only }).backUp(),
    )
  }
  expect((await saveOnly('orders')).manifest).toMatchObject({ cellCount: 1, lacking: undefined })
  await expect(saveOnly('cache')).rejects.toThrow('in these keyspaces: cache')
  await expect(site.run(takeCut(client, ports))).rejects.toThrow('in these keyspaces: cache')

  await site.run(cluster.restart(2))
  await cluster.advance(5_000)
  const plans: RestorePlan[] = []
  const { changes } = await site.restore({ confirm: async (plan) => plans.push(plan) > 0 })
  const keyspaces = [{ name: 'cache', earlier: { name: complete.point.name } }]
  expect(plans).toMatchObject([{ proposals: [{ about: 'lacking', keyspaces }] }])
  expect([changes.leftOut.keyspaces, isComplete(changes)]).toEqual([['cache'], false])
  expect(Object.keys(await textsIn(site, 'cache'))).toHaveLength(9)
  expect((await site.run(client.access.users())).users[0]!.grants).toMatchObject([
    { keyspace: 'cache' },
  ])
  await expect(site.restore({ keyspace: 'cache' })).rejects.toThrow('lacks the keyspace cache')

  await site.run(client.keyspace('cache').del('k0'))
  const { point, manifest } = await site.backUp()
  expect([point.number, manifest.lacking, await problems()]).toEqual([2, undefined, []])
  await using fresh = await Site.start(5, { node: NODE }, site)
  await fresh.restore()
  expect(Object.keys(await textsIn(fresh, 'cache'))).toHaveLength(8)
  expect(await textsIn(fresh, 'orders')).toEqual({ k0: 'ordered' })
})
