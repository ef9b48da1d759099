import { storedList } from '@cassiopeia/collections'
import { deepTest } from '../../../../test/tiers'
import { LeaseGuard } from '../../src/restore/lease-guard'
import { dataType, fill, prove, SECRET, Site, textsIn } from './world'

const NODE = { secret: SECRET, repairLagMs: 100 }
/** Five of these exceed what is restored as one value. */
const PAGE = Array.from({ length: 20 }, (_, i) => Buffer.alloc(45_000, i))
const SITES = { datacenters: { east: 1, west: 1 }, latencyMs: 130, node: { ...NODE, home: 'east' } }
const NEAR = { ...SITES, latencyMs: 20 }

test('datacenters: a runner outside the home: holds are short, and late writes get in', async () => {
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

test('datacenters: a keyspace with another home: is saved, or the point says that it lacks it', async () => {
  await using site = await Site.start(9, SITES)
  const replicas = { factors: { west: 1 }, home: ['west'] }
  await site.run(site.client.keyspaces.create('far', replicas))
  await fill(site, 'far', 1, 'far')
  expect((await site.backUp()).heldMs).toBeGreaterThan(250)
  site.cluster.cutDatacenter('west')
  await site.cluster.advance(10_000)
  const east = await site.clientIn('east')
  const { manifest } = await site.backUp({}, east)
  expect(manifest.lacking).toMatchObject([{ name: 'far' }])

  await using small = await Site.start(10, { node: NODE }, site)
  await small.restore({ atMs: manifest.takenAtMs - 1 })
  expect(await textsIn(small, 'far')).toEqual({ k0: 'far' })
})

deepTest(
  'datacenters: a file from outside the home: is saved from there, and read back',
  async () => {
    await using site = await Site.start(11, { ...SITES, datacenters: { east: 2, west: 2 } })
    const west = await site.clientIn('west')
    const content = Buffer.alloc(700_000, 'abc')
    const { key } = await site.run(west.files.put(content))
    await site.backUp({}, west)
    await site.run(west.files.delete(key))

    await site.restore()

    const read = async () => Buffer.concat(await (await west.files.get(key))!.content.toArray())
    expect((await site.run(read)).equals(content)).toBe(true)
  },
)

deepTest(
  'datacenters: a restore: sets back a keyspace outside its home, with all types',
  async () => {
    await using site = await Site.start(20, NEAR)
    await site.run(site.client.keyspaces.create('shop', { level: 'LOCAL_QUORUM', ttlMs: 1e6 }))
    const east = (await site.clientIn('east')).keyspace('shop')
    const west = (await site.clientIn('west')).keyspace('shop')
    await site.run(async () => {
      await east.set('plain', 'p')
      await east.set('fenced', 'f', { fence: 7n })
      const staged = east.stage('list')
      for (let page = 0; page < 5; page += 1) await staged.append(dataType(storedList(PAGE)))
      await staged.commit()
    })
    await site.backUp()
    for (const onlyMissing of [true, false]) {
      const keys = ['plain', 'fenced', ...(onlyMissing ? [] : ['list'])]
      for (const key of keys) await site.run(west.del(key))
      await site.run(west.set('later', 'l'))
      expect((await site.restore({ onlyMissing })).changes.keys.added).toBe(keys.length)
    }

    site.cluster.cutDatacenter('west')

    expect(await site.run(west.getMany(['plain', 'fenced', 'later']))).toEqual([
      'p',
      'f',
      undefined,
    ])
    const count = async () => {
      let items = 0
      for await (const page of west.itemPages('list', { consistency: 'LOCAL_ONE' })) {
        items += page.items.length
      }
      return items
    }
    expect(await site.run(count)).toBe(100)
  },
)

test('datacenters: one is away: a restore advises --home-only, which works', async () => {
  await using site = await Site.start(21, NEAR)
  await fill(site, 'default', 1, 'old')
  await site.backUp()
  await fill(site, 'default', 2, 'new')
  site.cluster.cutDatacenter('west')
  await site.cluster.advance(10_000)

  await expect(site.restore()).rejects.toMatchObject({
    advice: expect.stringContaining('--home-only'),
  })
  await site.restore({ isHomeOnly: true })

  expect(await textsIn(site, 'default')).toEqual({ k0: 'old' })
})

test('datacenters: one goes while a restore writes: it advises --home-only', async () => {
  await using site = await Site.start(21, NEAR)
  await fill(site, 'default', 1, 'old')
  await site.backUp()
  await fill(site, 'default', 1, 'new')
  const { change } = LeaseGuard.prototype
  const spy = jest.spyOn(LeaseGuard.prototype, 'change')
  spy.mockImplementationOnce(function (this: LeaseGuard, ...call) {
    site.cluster.kill(1)
    return change.apply(this, call)
  })

  await expect(site.restore().finally(() => spy.mockRestore())).rejects.toMatchObject({
    advice: expect.stringContaining('--home-only'),
  })
})

deepTest.each([
  ['before a restore', undefined],
  ['while it writes, and its lease lapses', 'write'],
])('datacenters: most voters go %s: it does not advise --home-only', async (_, pass) => {
  const datacenters = { east: 1, west: 1, south: 1 }
  await using site = await Site.start(22, { ...NEAR, datacenters })
  const { cluster } = site
  await fill(site, 'default', 1, 'old')
  await site.backUp()
  await fill(site, 'default', 2, 'new')
  // The error then also names a lost connection, which must not be taken for an absent replica.
  const reset = () => {
    cluster.simulation.resetConnections('restore-1', 'node-0')
    cluster.clientPorts().timers.after(7_000, reset)
  }
  const killVoters = () => {
    for (const node of [1, 2]) cluster.kill(node)
    cluster.clientPorts().timers.after(7_000, reset)
  }
  if (pass === undefined) killVoters()

  const result = site.restore({ onPass: (kind) => void (kind === pass && killVoters()) })

  await expect(result).rejects.toMatchObject({
    code: 'CASSIO_UNAVAILABLE',
    message: expect.stringContaining('2 of 3 voters do not answer'),
    advice: expect.stringContaining('cassio members --lost'),
  })
})

test('datacenters: a cut without most voters: says that it may lack keyspaces', async () => {
  const datacenters = { east: 1, west: 1, south: 1 }
  await using site = await Site.start(23, { ...SITES, datacenters })
  const [east, west] = [await site.clientIn('east'), await site.clientIn('west')]
  expect((await site.backUp({}, east)).lacksVoters).toBe(false)
  site.cluster.cutDatacenter('east')
  await site.cluster.advance(20_000)
  await site.run(west.keyspaces.create('new', { factors: { west: 1 } }))

  const { manifest, lacksVoters } = await site.backUp({}, east)

  expect([manifest.keyspaces, lacksVoters]).toEqual([undefined, true])
})
