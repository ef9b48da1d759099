import type { Lease } from '@cassiopeia/client'
import { storedList } from '@cassiopeia/collections'
import { deepTest } from '../../../../test/tiers'
import { SavedCollection } from '../../src/contents/saved-collection'
import { StagedWrite } from '../../src/copy/collection-pages'
import { LeaseGuard } from '../../src/restore/lease-guard'
import { Target } from '../../src/restore/target'
import { dataType, SECRET, Site } from './world'

/** Lets the lease write a new key just before each scan of a restore. Returns these keys. */
function registerBeforeScans(lease: Lease): string[] {
  const written: string[] = []
  const { keys } = Target.prototype
  jest.spyOn(Target.prototype, 'keys').mockImplementation(async function* (this: Target, ...given) {
    written.push(`service/${written.length}`)
    await lease.set(written.at(-1)!, 'up')
    yield* keys.apply(this, given)
  })
  return written
}

afterEach(() => jest.restoreAllMocks())

test('restore: a lease writes keys meanwhile: they are not data, and are not deleted', async () => {
  await using site = await Site.start(1, {})
  const { client } = site
  await site.run(client.set('saved', 1))
  await site.backUp()
  const written = registerBeforeScans(await site.run(client.lease('agent')))
  await site.run(client.set('later', 1))
  await site.restore({ keyspace: 'default' })
  expect(Object.keys(await site.contents()).sort()).toEqual(['saved', ...written])

  await site.run(client.del('saved'))
  expect(await site.restore({ isOnce: true })).toMatchObject({ outcome: 'restored' })
})

test('restore: values that have inherited the fence of a lease: do not become its keys', async () => {
  await using site = await Site.start(2, {})
  const { client } = site
  const keys = ['changed', 'overwritten', 'deleted', 'same']
  const lease = await site.run(client.lease('worker'))
  await site.run(async () => {
    await client.set('other', 1)
    for (const key of keys) {
      await lease.set(key, 0)
      await client.transaction(async (transaction) => transaction.del(key))
      await client.set(key, 1, { ifAbsent: true })
    }
  })
  await site.backUp()
  await site.run(async () => {
    await client.set('changed', 2, { ifPresent: true })
    await client.set('overwritten', 2)
    await client.del('deleted')
  })
  await site.restore()
  await site.run(async () => {
    await lease.release()
    expect(await client.getMany(keys)).toEqual([1, 1, 1, 1])
    for (const key of keys) {
      const late = client.set(key, 3, { fence: lease.fence - 2n })
      await expect(late).rejects.toMatchObject({ code: 'CASSIO_FENCED' })
    }
  })
})

test('restore: leases hold keys that the point has: they stay, and end with the lease', async () => {
  await using site = await Site.start(3, {})
  const { client } = site
  const keys = ['fenced', 'plain', 'same']
  const lease = await site.run(client.lease('worker'))
  await site.run(async () => {
    await client.setMany(['plain', 'free'].map((key) => [key, 'saved']))
    await client.set('fenced', 'saved', { fence: lease.fence + 2n })
    await client.set('same', 'live', { fence: lease.fence + 2n })
  })
  await site.backUp()
  await site.run(async () => {
    await client.deleteAll()
    await lease.setMany(keys.map((key) => [key, 'live']))
  })
  await site.cluster.advance(6_000)
  expect((await site.restore({ isDryRun: true })).changes.leftOut.held).toBe(3)
  const { changes } = await site.restore()
  expect(changes).toMatchObject({ keys: { added: 1, changed: 0 }, leftOut: { held: 3 } })
  // With data in the cluster, keys are compared first.
  expect((await site.restore()).changes.leftOut.held).toBe(2)
  await site.run(async () => {
    expect(await client.getMany([...keys, 'free'])).toEqual(['live', 'live', 'live', 'saved'])
    await lease.release()
  })
  expect(Object.keys(await site.contents())).toEqual(['free'])
})

test('restore: a client has taken a listed key from its lease: it counts as data', async () => {
  await using site = await Site.start(4, {})
  const { client } = site
  const lease = await site.run(client.lease('worker'))
  await site.run(client.set('saved', 1))
  await site.run(client.set('unlisted', 1, { fence: lease.fence }))
  await site.backUp()
  await site.run(async () => {
    await client.del('unlisted')
    for (const key of ['saved', 'later']) {
      await lease.set(key, 2)
      await client.set(key, 3)
    }
  })
  expect((await site.restore({ confirm: async () => false })).outcome).toBe('declined')
  await site.restore()
  expect(await site.run(client.getMany(['saved', 'later', 'unlisted']))).toEqual([1, undefined, 1])
})

deepTest.each(['root', 'ryan'])(
  'restore: by %s, a lease takes keys just then: they stay',
  async (user) => {
    await using site = await Site.start(5, { nodes: 3, node: { secret: SECRET } })
    const { client } = site
    const login =
      user === 'root'
        ? { secret: SECRET }
        : { user, password: 'a long password', tls: { ca: await site.cluster.ca() } }
    await site.run(async () => {
      await client.access.addUser('ryan', {
        password: 'a long password',
        grants: [{ kind: 'write', prefix: 'k/' }],
      })
      await client.setMany(['k/added', 'k/changed', 'k/free'].map((key) => [key, 'saved']))
    })
    await site.backUp()
    const lease = await site.run(client.lease('worker'))
    await site.run(async () => {
      await client.del('k/added')
      await client.setMany(
        ['k/changed', 'k/free', 'k/deleted', 'k/gone'].map((key) => [key, 'later']),
      )
    })
    await site.cluster.advance(6_000)
    const taken = ['k/added', 'k/changed', 'k/deleted']
    const { change } = LeaseGuard.prototype
    jest.spyOn(LeaseGuard.prototype, 'change').mockImplementation(async function (
      this: LeaseGuard,
      key,
      ways,
    ) {
      // The other keys wait. A wrong stamp of theirs would advance the clocks for the lease too.
      const take = async () =>
        taken.includes(String(key)) ? lease.set(key, 'live') : site.cluster.simulation.sleep(200)
      const early: typeof ways.early = (stamp) => take().then(() => ways.early!(stamp))
      if (user !== 'root') await take()
      return change.call(this, key, { ...ways, early })
    })
    const { changes } = await site.restore({ login, prefix: Buffer.from('k/') })
    const values = await site.run(client.getMany([...taken, 'k/free', 'k/gone']))
    expect(values).toEqual(['live', 'live', 'live', 'saved', undefined])
    expect(changes).toMatchObject({ keys: { changed: 1, deleted: 1 }, leftOut: { held: 2 } })
  },
)

test('restore: a lease takes a key before the commit of its collection: it stays', async () => {
  await using site = await Site.start(6, {})
  const { client } = site
  await site.run(async () => {
    const staged = client.stage('list')
    await staged.append(dataType(storedList([Buffer.from('item')])))
    await staged.commit()
  })
  await site.backUp()
  await site.run(client.del('list'))
  const lease = await site.run(client.lease('worker'))
  jest.spyOn(SavedCollection.prototype, 'whole').mockResolvedValue(undefined)
  const { commit } = StagedWrite.prototype
  jest.spyOn(StagedWrite.prototype, 'commit').mockImplementation(async function (
    this: StagedWrite,
    options,
  ) {
    await lease.set('list', 'live')
    return commit.call(this, options)
  })
  expect((await site.restore()).changes.leftOut.held).toBe(1)
  expect(await site.run(client.get('list'))).toBe('live')
})

test('restore: a key has not reached the home: it counts as data, and is deleted', async () => {
  const node = { hintBytesMax: 0, antiEntropy: false }
  const sites = { datacenters: { east: 1, west: 1 }, latencyMs: 5, node: { ...node, home: 'east' } }
  await using site = await Site.start(7, sites)
  const { cluster } = site
  const west = await site.clientIn('west')
  const local = { consistency: 'LOCAL_QUORUM' } as const
  const writeDuringCut = async (key: string) => {
    cluster.cutDatacenter('west')
    await cluster.advance(15_000)
    // The stamp is too recent for a plain delete with an early one.
    const timestamp = Math.floor(cluster.node(0).wallMs()) + 4_000
    await site.run(west.set(key, 1, { ...local, timestamp }))
    cluster.heal()
    await cluster.advance(6_000)
    expect(await site.run(site.client.has(key, { consistency: 'QUORUM' }))).toBe(false)
  }
  await site.backUp()
  await writeDuringCut('first')
  expect((await site.restore({ confirm: async () => false })).outcome).toBe('declined')
  await writeDuringCut('second')
  await site.restore({ prefix: Buffer.from('s') })
  expect(await site.run(west.has('second', local))).toBe(false)
})
