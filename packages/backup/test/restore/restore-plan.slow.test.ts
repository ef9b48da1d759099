import { StoredValue } from '@cassiopeia/client'
import { pack } from '@cassiopeia/protocol'
import { choosePoint, loadTest, openPoint, Repository, type RestorePlan, Scratch } from '../../src'
import { fill, KEY, prove, SECRET, Site, textsIn } from './world'

const NODE = { secret: SECRET, repairLagMs: 100 }
const GRANTS = [{ kind: 'write', prefix: '', keyspace: 'shop' }] as const

async function shopWithUser(seed: number, nodes = 1): Promise<Site> {
  const site = await Site.start(seed, { nodes, node: NODE })
  for (const name of ['shop', 'logs']) await site.run(site.client.keyspaces.create(name))
  await site.run(site.client.access.addUser('ann', { password: 'saved', grants: GRANTS }))
  await fill(site, 'shop', 1, 'old')
  return site
}

async function grantsOf(site: Site) {
  return (await site.run(site.client.access.users())).users.flatMap(({ grants }) => grants)
}

test('plan: an empty successor, a damaged point and too few nodes: one question has them all', async () => {
  await using lost = await shopWithUser(1, 2)
  await prove(lost)
  const intact = await lost.backUp()
  await fill(lost, 'shop', 1, 'new')
  lost.bucket.objects.delete(`${(await lost.backUp()).point.name}/cells-000000`)
  await using fresh = await Site.start(2, { node: NODE }, lost)
  await fresh.cluster.advance(lost.cluster.simulation.nowMs)
  await fresh.backUp()
  const plans: RestorePlan[] = []
  const answer = (yes: boolean) => async (plan: RestorePlan) => plans.push(plan) > 0 && yes

  expect((await fresh.restore({ confirm: answer(false) })).outcome).toBe('declined')
  expect(await fresh.run(fresh.client.keyspaces.list())).toHaveLength(1)
  await fresh.restore({ confirm: answer(true) })

  const fit = (name: string) => ({ saved: { name }, replicas: { replicationFactor: 1 } })
  const proposals = [
    { about: 'line', proposed: { line: intact.point.line } },
    { about: 'point', proposed: { name: intact.point.name } },
    { about: 'replicas', fits: [fit('shop'), fit('logs')] },
  ]
  expect(plans).toMatchObject([{ proposals }, { proposals }])
  expect(await textsIn(fresh, 'shop')).toEqual({ k0: 'old' })
})

test('plan: --rf 9, and users without a secret: one refusal names both', async () => {
  await using lost = await shopWithUser(3)
  await lost.backUp()
  await using open = await Site.start(4, {}, lost)
  await expect(open.restore({ replicas: { replicationFactor: 9 } })).rejects.toMatchObject({
    message: expect.stringMatching(/^\(1\) .* nodes for --rf; \(2\) the backup has 1 user/),
    advice: expect.stringMatching(/at most --rf 1,.*--skip-users/),
  })
})

test('users: their cluster was emptied: they are set back, after a question', async () => {
  await using site = await shopWithUser(5)
  await site.backUp()
  await site.run(site.client.keyspaces.drop('shop', { purge: true }))
  const plans: RestorePlan[] = []
  await site.restore({ confirm: async (plan) => plans.push(plan) > 0 })
  expect(plans).toMatchObject([{ changes: { users: { changed: 1 } } }])
  expect(await grantsOf(site)).toMatchObject([{ keyspace: 'shop' }])

  await site.run(site.client.keyspaces.drop('shop', { purge: true }))
  await site.restore({ onlyMissing: true })
  expect(await grantsOf(site)).toMatchObject([{ keyspace: 'shop' }])
})

test('users: a new cluster has one of them: it is named, and gets its grants in new keyspaces', async () => {
  await using lost = await shopWithUser(6)
  await lost.backUp()
  await using fresh = await Site.start(7, { node: NODE }, lost)
  await fresh.run(fresh.client.access.addUser('ann', { grants: [{ kind: 'metrics' }] }))
  expect((await fresh.restore()).changes.leftOut.users).toEqual(['ann'])
  expect((await grantsOf(fresh)).map(({ kind }) => kind).sort()).toEqual(['metrics', 'write'])
})

test('roles: a saved role would give a later member too many grants: refused before any key is written', async () => {
  await using site = await shopWithUser(9)
  const { access } = site.client
  await site.backUp()
  await fill(site, 'shop', 1, 'new')
  const prefixes = Array.from(
    { length: 64 },
    (_, i) => ({ kind: 'read', prefix: `${i}/` }) as const,
  )
  await site.run(access.revoke('ann', GRANTS[0]))
  await site.run(access.addUser('bob', { grants: [...prefixes, { kind: 'role', prefix: 'ann' }] }))
  for (const isDryRun of [true, false]) {
    await expect(site.restore({ isDryRun })).rejects.toThrow('bob can have 64 grants')
  }
  expect(await textsIn(site, 'shop')).toEqual({ k0: 'new' })
})

test('roles: a wider role has the name of a saved one: the memberships left out are named', async () => {
  await using site = await shopWithUser(10)
  const { access } = site.client
  await site.run(access.addUser('bob', { grants: [{ kind: 'role', prefix: 'ann' }] }))
  await site.backUp()
  for (const name of ['ann', 'bob']) await site.run(access.removeUser(name))
  await site.run(access.addUser('ann', { grants: [{ kind: 'superuser' }] }))
  for (const isDryRun of [true, false]) {
    const { leftOut } = (await site.restore({ onlyMissing: true, isDryRun })).changes
    expect(leftOut.memberships).toEqual([{ member: 'bob', role: 'ann' }])
  }
  expect(await grantsOf(site)).toMatchObject([{ kind: 'superuser' }])
})

test("SQL: its expired marks are not the user's keys, and --missing names a schema that it keeps", async () => {
  await using site = await Site.start(8, {})
  const { client } = site
  const mark = new StoredValue('messagePack', pack({ '': [Buffer.alloc(8), 0, []] }))
  await site.run(client.set('sql/t/1', mark, { ttlMs: 1_000 }))
  await site.run(client.set('session', 's', { ttlMs: 1_000 }))
  await site.run(client.set('sql/.schema', 'with the table'))
  await site.backUp()
  await site.run(client.set('sql/.schema', 'without it'))
  await site.cluster.advance(2_000)
  const { leftOut } = (await site.restore({ onlyMissing: true })).changes
  expect(leftOut).toMatchObject({ expired: 1, sqlSchemas: ['default'] })
})

test("SQL: --missing keeps a user's value that only resembles the mark of a deleted row", async () => {
  await using site = await Site.start(8, {})
  const { client } = site
  await site.run(client.set('sql/t/1', 'saved'))
  await site.backUp()
  await site.run(client.set('sql/t/1', { '': ['newer'] }, { ttlMs: 60_000 }))
  await site.restore({ onlyMissing: true })
  expect(await site.run(client.get('sql/t/1'))).toEqual({ '': ['newer'] })
})

test.each([
  ['nothing goes wrong, and a key expires', undefined, 0],
  ['a key is lost', (site: Site) => site.client.keyspace('shop').del('k0'), 1],
  ['a value is changed', (site: Site) => site.client.keyspace('shop').set('k0', 'other'), 1],
])('test of a point: %s: it counts the differences', async (_, harm, differences) => {
  await using site = await shopWithUser(9)
  await site.run(site.client.set('brief', 'b', { ttlMs: 5_000 }))
  await site.backUp()
  await using node = await Site.start(10, { node: NODE }, site)
  const ports = node.cluster.clientPorts()
  const [repository, scratch] = [
    new Repository(site.bucket, ports.random, { key: KEY }),
    new Scratch(ports, '/'),
  ]
  const point = await openPoint(repository, await choosePoint(repository), scratch)
  let isComparing = false
  async function* cells(...call: Parameters<typeof point.cells>) {
    if (isComparing) await Promise.all([harm?.(node), node.cluster.simulation.sleep(6_000)])
    isComparing = false
    yield* point.cells(...call)
  }
  const onPass = (kind: string) => {
    isComparing = kind === 'compare'
  }

  const result = await node.run(
    loadTest().testPoint(node.client, { ...point, cells }, { ports, scratch, onPass }),
  )

  expect(result).toMatchObject({
    isPassed: differences === 0,
    differences,
    restored: { keys: { added: 2 } },
  })
})
