import { join } from 'node:path'
import { type CqlSession, loadClient } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { CommandWorld, SECRET } from '../../access/command-world'

describe('backups of CQL tables', () => {
  const world = new CommandWorld()
  const address = join(world.directory, 'db')
  const on = (line: string) => world.run(line.replace('@', `${address} --unencrypted`))
  let cql: CqlSession

  beforeAll(async () => {
    await world.start({ node: { partitionBits: 10 } })
    const nodes = world.cluster.contactPoints.map(parseAddress)
    cql = new (loadClient().CqlSession)(nodePorts(), nodes, { password: SECRET })
    await on('keyspace shop --create')
    await cql.run('CREATE TABLE shop.orders (id int PRIMARY KEY, item text)')
    await cql.run("INSERT INTO shop.orders (id, item) VALUES (1, 'tea')")
    expect((await on('backup @')).out).toContain('2 keyspaces, 1 table')
  })
  afterAll(() => {
    cql?.close()
    return world.close()
  })

  test('backups: listings and tests name the tables', async () => {
    expect((await on('backups @ --verify')).out).toContain('tables from here on: shop.orders')
    expect(JSON.parse((await on('backups @ --json')).out).tables).toEqual(['shop.orders'])
    expect((await on('backups @ --test')).out).toMatch(/, 1 table .*\n.*: 0 differences\npassed$/)
  })

  test('restore --table: asks, and replaces the table', async () => {
    await cql.run('DELETE FROM shop.orders WHERE id = 1')
    expect(await on('restore @ --table shop.orders')).toMatchObject({
      code: 2,
      err: expect.stringContaining('tables: 0 to add, 1 to replace (shop.orders)'),
    })
    const { out } = await on('restore @ --table orders --keyspace shop --yes --json')
    expect(JSON.parse(out).tables).toMatchObject({ replaced: ['shop.orders'], cells: 1 })
    expect((await on('restore @ --table shop.orders --as before')).out).toContain('before.orders')
    for (const table of ['shop.orders', 'before.orders']) {
      expect(await cql.run(`SELECT * FROM ${table}`)).toEqual([{ id: 1, item: 'tea' }])
    }
  })

  test.each([
    ['restore @ --missing', 0, 'Left out: the CQL tables of the restore point (shop.orders)'],
    ['restore @ --keyspace shop --to -', 0, 'Left out: the CQL tables of the keyspace (orders)'],
    ['export - --keyspace shop', 0, 'Left out: the CQL tables of the keyspace (orders)'],
    ['restore @ --table orders', 2, '--table needs a name like shop.orders'],
    [
      'restore @ --table shop.order',
      2,
      'the restore point has no table shop.order; it has: shop.orders',
    ],
    ['restore @ --table shop.orders --keyspace other', 2, 'name different keyspaces'],
    ['restore @ --table shop.orders --missing', 2, 'exclude each other'],
  ])('%s: exits with %i, and says why', async (line, code, text) => {
    expect(await on(line)).toMatchObject({ code, err: expect.stringContaining(text) })
  })
})
