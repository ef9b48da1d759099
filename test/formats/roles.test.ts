/** Roles in the cluster map and in backups, as feature level 8 writes them. */
import { SECRET, Site } from '../../packages/backup/test/restore/world'
import { TableWorld } from '../../packages/tables/test/cql/cluster'
import { filesOf, freeze, frozen, putFiles, thaw } from './frozen'

const OPTIONS = { node: { secret: SECRET, segmentBytes: 4_096 } }
const MEMBER = 'm'.repeat(128)
const VERSION_AT = 4

/** Makes two backups, of which only the second has roles. */
async function make() {
  await using site = await Site.start('roles', OPTIONS)
  const cql = new TableWorld(site.cluster, { password: SECRET })
  const put = jest.spyOn(site.bucket, 'put')
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
  await cql.run(`CREATE KEYSPACE shop WITH replication = ${replication}`)
  await cql.run('CREATE TABLE shop.t (k int PRIMARY KEY)')
  await cql.run('CREATE ROLE staff')
  await site.backUp()
  await cql.run('CREATE ROLE boss WITH SUPERUSER = true')
  await cql.run(`CREATE USER ${MEMBER} WITH PASSWORD 'frozen'`)
  await cql.run(`GRANT staff TO ${MEMBER}`)
  await cql.run('GRANT CREATE, SELECT ON ALL KEYSPACES TO staff')
  await cql.run('GRANT ALTER ON KEYSPACE shop TO staff')
  await cql.run('GRANT DROP ON shop.t TO staff')
  await site.cluster.advance(2_000)
  await site.backUp()
  cql.close()
  const objects = put.mock.calls.map(([name, bytes]) => [name, bytes as Buffer] as const)
  return { files: filesOf(site.cluster.machine(0)), objects: freeze(objects) }
}

async function expectRoles({ cluster }: Site): Promise<void> {
  const member = new TableWorld(cluster, { username: MEMBER, password: 'frozen' })
  const root = new TableWorld(cluster, { password: SECRET })
  const rows = await member.run(`LIST ALL OF ${MEMBER}`)
  expect(rows.map(({ permission, resource }) => `${permission} ${resource}`)).toEqual([
    'CREATE <all keyspaces>',
    'SELECT <all keyspaces>',
    'ALTER <keyspace shop>',
    'DROP <table shop.t>',
  ])
  expect(await member.run('SELECT * FROM shop.t')).toEqual([])
  expect(await root.run('LIST ROLES OF boss')).toMatchObject([{ super: true, login: false }])
  for (const world of [member, root]) world.close()
}

test('formats: roles: a node reads them from its files', async () => {
  const { files } = await frozen('roles-1', make)
  await using site = await Site.start('roles', OPTIONS)
  const { cluster } = site
  cluster.kill(0)
  await cluster.advance(60_000)
  cluster.machine(0).disk.wipe()
  putFiles(cluster.machine(0), files)
  await cluster.run(cluster.restart(0))
  await expectRoles(site)
})

test('formats: roles: are restored into another cluster, and only they need version 3', async () => {
  for (const { objects } of [await frozen('roles-1', make), await make()]) {
    const manifests = thaw(objects).filter(([name]) => name.endsWith('/manifest'))
    expect(manifests.map(([, bytes]) => bytes[VERSION_AT])).toEqual([2, 3])
    await using site = await Site.start('another', OPTIONS)
    for (const [name, bytes] of thaw(objects)) await site.bucket.put(name, bytes)
    await site.restore()
    await expectRoles(site)
  }
})
