import { sleep } from '@cassiopeia/env'
import { isLocked, unpackCells } from '@cassiopeia/protocol'
import { storedList } from '@cassiopeia/server'
import { readContents, Scratch, takeCut } from '../../src'
import { dataType, inSmallPages, SECRET, Site } from './world'

const NODE = { secret: SECRET, repairLagMs: 100 }
/** Five of these exceed what is restored as one value. */
const PAGE = Array.from({ length: 20 }, (_, i) => Buffer.alloc(45_000, i))

async function textsIn(site: Site, name: string): Promise<Record<string, unknown>> {
  const found: Record<string, unknown> = {}
  await site.run(async () => {
    for await (const { key, value } of site.client.keyspace(name).scan()) found[key] = value
  })
  return found
}

function fill(site: Site, name: string, count: number, value: string): Promise<unknown> {
  const entries = Array.from({ length: count }, (_, i) => [`k${i}`, value] as const)
  return site.run(site.client.keyspace(name).setMany(entries))
}

async function prove(site: Site): Promise<void> {
  await site.cluster.advance(200)
  await site.run(site.client.repair())
}

function wholeIn({ manifest }: Awaited<ReturnType<Site['backUp']>>): Record<string, boolean> {
  return Object.fromEntries(manifest.keyspaces!.map(({ name, isWhole }) => [name, isWhole]))
}

test('keyspaces: into a new cluster: keys, settings and grants follow the new ids', async () => {
  await using from = await Site.start(1, { node: NODE })
  const { keyspaces, access } = from.client
  const settings = { ttlMs: 60_000, level: 'ONE', hashTags: true } as const
  const shop = from.client.keyspace('shop')
  await from.run(async () => {
    await keyspaces.create('gone')
    await keyspaces.create('shop', settings)
    await from.client.set('a', 'default')
    await shop.set('{cart}a', 'never', { ttlMs: Infinity })
    await shop.set('fenced', 'f', { ttlMs: Infinity, fence: 7n })
    const staged = shop.stage('list')
    for (let page = 0; page < 5; page += 1) await staged.append(dataType(storedList(PAGE)))
    await staged.commit({ ttlMs: Infinity })
    await shop.set('session', 's', { ttlMs: 3_600_000 })
    await keyspaces.change('shop', { quotaBytes: 1 })
    const grants = ['shop', 'gone'].map(
      (keyspace) => ({ kind: 'write', prefix: '', keyspace }) as const,
    )
    await access.addUser('ann', { grants })
    await keyspaces.drop('gone')
  })
  expect(wholeIn(await from.backUp())).toEqual({ shop: true })
  await using to = await Site.start(2, { node: { ...NODE, partitionBits: 11 } }, from)
  // It gets the id that 'gone' had.
  await to.run(to.client.keyspaces.create('other'))
  await to.run(to.client.keyspaces.create('another'))

  const { changes } = await to.restore()

  expect(changes).toMatchObject({ keys: { added: 5 }, keyspaces: { added: 1 } })
  expect((await to.run(to.client.keyspaces.list())).at(-1)).toMatchObject({
    ...settings,
    name: 'shop',
    quotaBytes: 1,
  })
  const restored = to.client.keyspace('shop')
  await to.run(async () => {
    expect((await restored.itemPages('list').next()).value!.collection).toMatchObject({
      count: 100,
    })
    for (const key of ['{cart}a', 'fenced', 'list']) expect(await restored.ttl(key)).toBe(Infinity)
    expect(await restored.ttl('session')).toBeGreaterThan(60_000)
    await expect(restored.del('fenced', { fence: 6n })).rejects.toMatchObject({
      code: 'CASSIO_FENCED',
    })
    expect((await to.client.access.users()).users[0]!.grants).toMatchObject([{ keyspace: 'shop' }])
  })
  expect(await textsIn(to, 'default')).toEqual({ a: 'default' })
  await to.cluster.advance(20_000)
  await to.run(restored.del('{cart}a'))
  expect((await to.restore()).changes.keys).toMatchObject({ added: 1, unchanged: 4 })
})

test('keyspaces: created, dropped, purged and reused within a chain: points are exact', async () => {
  await using site = await Site.start(3, { node: NODE })
  const { keyspaces } = site.client
  for (const name of ['idle', 'away', 'reused']) {
    await site.run(keyspaces.create(name))
    await fill(site, name, 3, name)
  }
  await prove(site)
  await site.backUp()
  await site.run(keyspaces.drop('away'))
  await site.run(keyspaces.drop('reused', { purge: true }))
  await site.run(keyspaces.create('reused'))
  await fill(site, 'reused', 1, 'new')
  await site.run(site.client.keyspace('idle').del('k0'))
  const second = await site.backUp()
  expect(second.point.number).toBe(1)
  expect(wholeIn(second)).toEqual({ idle: false, reused: true })
  await site.run(keyspaces.undrop('away', { as: 'back' }))
  await site.run(site.client.keyspace('back').del('k1'))
  await prove(site)
  expect(wholeIn(await site.backUp())).toMatchObject({ idle: false, back: true })

  await using to = await Site.start(4, { node: NODE }, site)
  await to.restore()

  expect(await textsIn(to, 'idle')).toEqual({ k1: 'idle', k2: 'idle' })
  expect(await textsIn(to, 'back')).toEqual({ k0: 'away', k2: 'away' })
  expect(await textsIn(to, 'reused')).toEqual({ k0: 'new' })
})

test('keyspaces: idle while backups run: its proof advances, so increments are empty', async () => {
  await using site = await Site.start(5, { nodes: 3, node: { ...NODE, repairIntervalMs: 2_000 } })
  await site.run(site.client.keyspaces.create('idle'))
  await fill(site, 'idle', 20, 'x')
  await site.backUp()
  await site.cluster.advance(8_000)
  await site.backUp()

  expect(wholeIn(await site.backUp())).toEqual({ idle: false })
})

test('keyspaces: one alone, under another name, interrupted: nothing else changes', async () => {
  await using site = await Site.start(6, { node: NODE })
  await site.run(site.client.keyspaces.create('shop', { quotaBytes: 2 ** 30 }))
  await fill(site, 'shop', 200, 'old')
  await fill(site, 'default', 1, 'old')
  await site.backUp()
  await fill(site, 'shop', 201, 'new')
  await fill(site, 'default', 2, 'new')
  const stop = new AbortController()
  const options = { keyspace: 'shop', as: 'copy', alter: inSmallPages, reportEveryMs: 1 }
  const interrupted = site.restore({
    ...{ ...options, signal: stop.signal },
    onPass(_, pass) {
      const { timers } = site.cluster.clientPorts()
      const poll = () => (pass.changes.keys.added > 80 ? stop.abort() : timers.after(0, poll))
      poll()
    },
  })
  await expect(interrupted).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })

  expect((await site.restore(options)).changes.keys.added).toBeLessThan(200)

  expect(Object.values(await textsIn(site, 'copy'))).toEqual(Array(200).fill('old'))
  expect((await site.run(site.client.keyspaces.list())).at(-1)!.quotaBytes).toBe(2 ** 30)
  expect(Object.values(await textsIn(site, 'shop'))).toEqual(Array(201).fill('new'))
  const { changes } = await site.restore({ keyspace: 'shop' })
  expect(changes.keys).toMatchObject({ changed: 200, deleted: 1 })
  expect(await textsIn(site, 'default')).toEqual({ k0: 'new', k1: 'new' })
  await expect(site.restore({ keyspace: 'shoop' })).rejects.toThrow('it has: default, shop')
})

test('keyspaces: purged and its number reused under a cut: the cut keeps its keys', async () => {
  await using site = await Site.start(7, { node: NODE })
  const { client } = site
  const ports = site.cluster.clientPorts()
  await site.run(client.keyspaces.create('shop'))
  await fill(site, 'shop', 50, 'old')
  const cut = await site.run(takeCut(client, ports))
  await site.run(client.keyspaces.drop('shop', { purge: true }))
  await site.run(client.keyspaces.create('shop'))
  await fill(site, 'shop', 60, 'new')

  const values: string[] = []
  await site.run(async () => {
    const options = { nowMs: 0, keyspaceId: cut.keyspaces![0]!.id }
    for await (const part of readContents(cut, new Scratch(ports, '/'), options)) {
      if (part.type === 'keys') values.push(...part.keys.map(({ value }) => `${value.bytes}`))
    }
    await cut.close()
  })

  expect(values).toEqual(Array(50).fill('old'))
})

test('keyspaces: transfers between two: every cut has each completely or not at all', async () => {
  await using site = await Site.start(12, { nodes: 3, node: NODE })
  const { client } = site
  const ports = site.cluster.clientPorts()
  for (const name of ['a', 'b']) await site.run(client.keyspaces.create(name))
  let [moved, locks] = [0, 0]
  const transfer = () =>
    client.transaction(async (transaction) => {
      moved += 1
      transaction.keyspace('a').set('n', `${-moved}`)
      transaction.keyspace('b').set('n', `${moved}`)
    })
  await site.run(transfer())
  const sumOfCut = async (afterMs: number) => {
    await sleep(ports.timers, afterMs)
    const cut = await takeCut(client, ports)
    for await (const { cells } of cut.cells()) {
      locks += unpackCells(cells).filter((cell) => isLocked(cell, 0)).length
    }
    let sum = 0
    for await (const part of readContents(cut, new Scratch(ports, '/'), { nowMs: 0 })) {
      if (part.type === 'keys') for (const { value } of part.keys) sum += Number(`${value.bytes}`)
    }
    await cut.close()
    return sum
  }

  for (let ms = 0; ms < 8; ms += 1) {
    const transfers = async () => [await transfer(), await transfer(), await transfer()]
    expect((await site.run(Promise.all([sumOfCut(ms), transfers()])))[0]).toBe(0)
  }

  expect(locks).toBeGreaterThan(0)
})

describe('datacenters', () => {
  const SITES = { datacenters: { east: 2, west: 2 }, latencyMs: 130, node: NODE }

  test('a runner outside the home: holds are short, and late writes get in', async () => {
    await using site = await Site.start(8, SITES)
    const west = await site.clientIn('west')
    const east = await site.clientIn('east')
    const early = await site.backUp({}, west)
    expect(early.heldMs).toBeLessThan(80)
    await prove(site)
    await site.backUp()
    site.cluster.cutDatacenter('west')
    await site.run(west.set('late', 'west', { consistency: 'LOCAL_QUORUM' }))
    await site.cluster.advance(10_000)
    await site.backUp({}, east)
    await site.backUp({}, east)
    site.cluster.heal()
    await site.cluster.advance(10_000)
    await prove(site)
    expect((await site.backUp()).point.number).toBe(3)
    await site.run(site.client.del('late', { consistency: 'EACH_QUORUM' }))

    await site.restore()

    site.cluster.cutDatacenter('west')
    expect(await site.run(west.get('late', { consistency: 'LOCAL_ONE' }))).toBe('west')
  })

  test('a keyspace with another home: is saved, or the backup fails and names it', async () => {
    await using site = await Site.start(9, SITES)
    const replicas = { factors: { west: 2 }, home: ['west'] }
    await site.run(site.client.keyspaces.create('far', replicas))
    await fill(site, 'far', 1, 'far')
    expect((await site.backUp()).heldMs).toBeGreaterThan(250)
    site.cluster.cutDatacenter('west')
    await site.cluster.advance(10_000)
    await expect(site.backUp()).rejects.toThrow('in these keyspaces: far')

    await using small = await Site.start(10, { node: NODE }, site)
    await expect(small.restore()).rejects.toThrow('far had the replicas west=2 (home)')
    await small.restore({ replicas: { replicationFactor: 1 } })
    expect(await textsIn(small, 'far')).toEqual({ k0: 'far' })
  })

  test('a file from outside the home: is saved from there, and read back', async () => {
    await using site = await Site.start(11, SITES)
    const west = await site.clientIn('west')
    const content = Buffer.alloc(700_000, 'abc')
    const { key } = await site.run(west.files.put(content))
    await site.backUp({}, west)
    await site.run(west.files.delete(key))

    await site.restore()

    const read = async () => Buffer.concat(await (await west.files.get(key))!.content.toArray())
    expect((await site.run(read)).equals(content)).toBe(true)
  })
})
