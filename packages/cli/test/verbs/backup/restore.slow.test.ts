import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CommandWorld, run, SECRET } from '../../access/command-world'

describe('cassio restore', () => {
  const [old, fresh] = [new CommandWorld(), new CommandWorld()]
  const address = join(old.directory, 'db')
  const keyFile = old.write('backup.key', `${'k'.repeat(40)}\n`)
  const variables = { CASSIO_SECRET: SECRET, CASSIO_BACKUP_KEY_FILE: keyFile }
  const on = (world: CommandWorld, line: string) => world.run(line.replace('@', address), variables)

  beforeAll(async () => {
    const node = { partitionBits: 10 }
    await Promise.all([old.start({ node }), fresh.start({ node })])
    await on(old, 'mset user/1 a user/2 b order/1 c')
    expect(await on(old, 'backup @')).toMatchObject({ code: 0 })
  })
  afterAll(() => Promise.all([old.close(), fresh.close()]))

  test('--once: passes over the backups of the new cluster, and then does nothing', async () => {
    expect(await on(fresh, 'backup @')).toMatchObject({ code: 0 })
    const unclear = await on(fresh, 'restore @')
    expect(unclear).toMatchObject({ code: 2, err: expect.stringContaining('--cluster ID') })
    expect(unclear.err).toMatch(/backups of 2 clusters\n.* B, on .*\n.* empty, on .*this cluster\n/)
    expect(unclear.err).toContain('add --accept')
    expect((await on(fresh, 'restore @ --dry-run')).out).toMatch(/^keys: {2}3 to add/)
    const { clusterId } = JSON.parse((await on(fresh, 'status --json')).out)
    const empty = await on(fresh, `restore @ --dry-run --cluster ${clusterId}`)
    expect(empty.err).toContain('warning: the restore point has no keys or files')
    const { code, out } = await on(fresh, 'restore @ --once --json')
    expect([code, JSON.parse(out)]).toMatchObject([0, { outcome: 'restored', keys: { added: 3 } }])
    expect((await on(fresh, 'get user/2')).out).toContain('b')
    expect(await on(fresh, 'restore @ --once')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^nothing to do: this cluster was restored from /),
    })
    expect((await on(old, 'restore @ --once')).code).toBe(2)
    expect((await on(old, 'status')).out).toMatch(/^last backup to .*db: (just now|.* ago)$/m)
  })

  test('backups --test: restores its own line, and status and the metrics show that', async () => {
    expect(await on(old, 'backups @ --test')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^restored 3 keys, 0 files, .* in .*\n.*: 0 differences\npassed$/),
    })
    expect((await on(old, 'status')).out).toMatch(/^ {2}last tested .*: restored in \d/m)
    expect(old.cluster.node(0).reports.metrics()).toMatch(/^cassiopeia_backup_test_age_seconds\{/m)
    expect((await on(fresh, 'status')).out).not.toContain('last tested')
  })

  test('a damaged latest point: each command names the last intact one, and --accept takes it', async () => {
    const own = join(old.directory, 'damaged')
    const save = async () => JSON.parse((await on(old, `backup ${own} --full --json`)).out)
    const [intact, latest] = [await save(), await save()]
    const at = `--at ${new Date(intact.takenAtMs).toISOString()}`
    const pack = join(own, latest.point, 'cells-000000')
    writeFileSync(pack, readFileSync(pack).fill(0, 9, 19))
    const refused = { code: 2, err: expect.stringContaining(at) }
    const err = expect.stringContaining(`--cluster ${intact.cluster.slice(0, 8)} ${at}`)
    expect(await on(old, `restore ${own}`)).toMatchObject({ code: 2, err })
    expect((await on(old, `backups ${own} --test`)).code).toBe(1)
    rmSync(pack)
    expect(await on(old, `restore ${own} --yes`)).toMatchObject(refused)
    expect(await on(old, `backups ${own}`)).toMatchObject({ ...refused, code: 1 })
    expect(await on(old, `backups ${own} --test`)).toMatchObject({ code: 1, out: refused.err })
    const { code, out } = await on(old, `restore ${own} --accept --json`)
    expect([code, JSON.parse(out)]).toMatchObject([0, { point: intact.point, complete: true }])
    expect(readdirSync(own, { recursive: true }).join()).not.toContain('reading')

    // Without its manifest, only the cluster knows that the point has existed.
    rmSync(join(own, latest.point), { recursive: true })
    expect(await on(old, `backups ${own} --test`)).toMatchObject({
      code: 1,
      out: expect.stringMatching(/^failed: .* lacks the restore point of .* that was saved there/),
    })
  })

  test('after a wrong delete-prefix: it shows the plan, and needs --yes without a terminal', async () => {
    const { clusterId } = JSON.parse((await on(old, 'status --json')).out)
    await on(old, 'delete-prefix user/ --yes')
    const line = `restore @ --cluster ${clusterId.slice(0, 8)} --prefix user/ --missing`
    const plan = 'keys:  2 to add, 0 to change, 0 to delete, 0 unchanged'
    expect((await on(old, `${line} --dry-run`)).out).toBe(`${plan}\n14 B would be written`)
    expect(await on(old, line)).toMatchObject({ code: 2, err: expect.stringContaining('--yes') })
    expect((await on(old, `${line} --at 1h`)).err).toMatch(
      /has no restore point from .* or earlier/,
    )
    expect((await on(old, `${line} --yes`)).out).toMatch(/^keys: {2}2 added, .*\nrestored 14 B in /)

    const file = join(old.directory, 'old.jsonl')
    const exported = await run(
      ['restore', address, '--cluster', clusterId, '--to', file],
      variables,
    )
    expect(exported.out).toMatch(/^exported 3 keys/)
    expect(readFileSync(file, 'utf8')).toContain('"order/1"')
    expect((await on(old, `import ${file} --verify --extra`)).code).toBe(0)
  })

  test('--keyspace: lists, restores, exports and imports one, and names what is left out', async () => {
    const [own, file] = [join(old.directory, 'own'), join(old.directory, 'shop.jsonl')]
    await on(old, 'keyspace shop --create')
    await on(old, 'set cart full --keyspace shop')
    expect((await on(old, `backup ${own}`)).out).toContain('2 keyspaces')
    expect((await on(old, `backups ${own}`)).out).toContain('keyspaces from here on: default, shop')
    const restored = await on(fresh, `restore ${own} --keyspace shop --as copy --rf 1`)
    expect(restored.out).toMatch(/^keys: {2}1 added.*\nkeyspaces: 1 added/)

    expect((await on(old, `export ${file}`)).err).toContain('Left out: shop.')
    expect((await on(old, `restore ${own} --to ${file}`)).err).toContain('Left out: shop.')
    await on(old, `restore ${own} --to ${file} --keyspace shop`)
    expect((await on(fresh, `import ${file} --keyspace copy --verify --extra`)).out).toContain(
      '1 key: all equal',
    )
    const exported = await on(old, `export ${file} --keyspace shop --json`)
    expect(JSON.parse(exported.out)).toMatchObject({ exported: 1, snapshot: true })
    expect((await on(fresh, `import ${file}`)).err).toContain('--keyspace shop, or')
    await on(fresh, 'keyspace brief --create --ttl 1m')
    await on(fresh, `import ${file} --keyspace brief`)
    expect((await on(fresh, `import ${file} --keyspace brief --verify`)).out).toContain('all equal')
  })

  test('CASSIO_KEYSPACE: a backup has all keyspaces, and a restore needs --keyspace', async () => {
    const [all, one] = [join(old.directory, 'all'), join(old.directory, 'one')]
    const inShop = (line: string) => old.run(line, { ...variables, CASSIO_KEYSPACE: 'shop' })
    expect((await inShop(`backup ${all}`)).out).toContain('2 keyspaces')
    expect((await inShop(`backup ${all} --keyspace shop --full`)).err).toContain('all keyspaces')
    expect((await inShop(`backup ${one} --keyspace shoop --every 1m`)).err).toContain('shop')
    expect((await inShop(`backup ${one} --keyspace shop`)).out).toContain('only the keyspace shop')
    expect((await inShop(`backups ${one}`)).out).toContain('from here on: shop\n')

    expect((await inShop(`restore ${all} --prefix user/ --yes`)).err).toContain('--keyspace shop')
    expect((await inShop(`restore ${one} --keyspace shop`)).out).toContain('1 unchanged')
  })

  test.each([
    [['restore', address, '--as', 'x'], /--as needs --keyspace/],
    [['restore', address, '--keyspace', ''], /--keyspace needs a name/],
    [['restore', address, '--rf', 'many'], /--rf: /],
    [['restore', address, '--rename-datacenters', 'a=x,b=x'], /a name twice/],
    [['restore'], /needs ADDRESS/],
    [['restore', address, '--prefix', ''], /the prefix is empty/],
    [['restore', address, '--once', '--missing'], /exclude each other/],
    [['restore', address, '--at', 'yesterday'], /--at: not a time/],
    [['restore', join(address, 'other')], /has no backups/],
  ])('a wrong command (%#): says what is wrong', async (words, message) => {
    expect(await old.run(words, variables)).toMatchObject({
      code: 2,
      err: expect.stringMatching(message),
    })
  })
})
