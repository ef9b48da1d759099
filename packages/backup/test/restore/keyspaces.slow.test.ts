import { storedList } from '@cassiopeia/collections'
import { sleep } from '@cassiopeia/env'
import { isLocked, unpackCells } from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import { readContents, Scratch, takeCut } from '../../src'
import { keyspaceCells, recordsFor } from '../../src/cells/keyspace-cells'
import {
  dataType,
  fill,
  inSmallPages,
  prove,
  type RunOptions,
  SECRET,
  Site,
  textsIn,
} from './world'

const NODE = { secret: SECRET, repairLagMs: 100 }
/** Five of these exceed what is restored as one value. */
const PAGE = Array.from({ length: 20 }, (_, i) => Buffer.alloc(45_000, i))

/** Restores until more than 80 keys were added, and interrupts the run there. */
async function restorePart(site: Site, options: RunOptions): Promise<void> {
  const stop = new AbortController()
  const interrupted = site.restore({
    ...{ ...options, alter: inSmallPages, reportEveryMs: 1, signal: stop.signal },
    onPass(kind, pass) {
      const { timers } = site.cluster.clientPorts()
      const poll = () => (pass.changes.keys.added > 80 ? stop.abort() : timers.after(0, poll))
      if (kind === 'write') poll()
    },
  })
  await expect(interrupted).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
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

deepTest(
  'keyspaces: created, dropped, purged and reused within a chain: points are exact',
  async () => {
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
  },
)

deepTest(
  'keyspaces: idle while backups run: its proof advances, so increments are empty',
  async () => {
    await using site = await Site.start(5, { nodes: 3, node: { ...NODE, repairIntervalMs: 2_000 } })
    await site.run(site.client.keyspaces.create('idle'))
    await fill(site, 'idle', 20, 'x')
    await site.backUp()
    await site.cluster.advance(8_000)
    await site.backUp()

    expect(wholeIn(await site.backUp())).toEqual({ idle: false })
  },
)

test('keyspaces: one alone, under another name, interrupted: nothing else changes', async () => {
  await using site = await Site.start(6, { node: NODE })
  await site.run(site.client.keyspaces.create('shop', { quotaBytes: 2 ** 30 }))
  await fill(site, 'shop', 200, 'old')
  await fill(site, 'default', 1, 'old')
  await site.backUp()
  await fill(site, 'shop', 201, 'new')
  await fill(site, 'default', 2, 'new')
  const options = { keyspace: 'shop', as: 'copy' }
  await restorePart(site, options)

  expect((await site.restore(options)).changes.keys.added).toBeLessThan(200)

  expect(Object.values(await textsIn(site, 'copy'))).toEqual(Array(200).fill('old'))
  expect((await site.run(site.client.keyspaces.list())).at(-1)!.quotaBytes).toBe(2 ** 30)
  expect(Object.values(await textsIn(site, 'shop'))).toEqual(Array(201).fill('new'))
  const { changes } = await site.restore({ keyspace: 'shop' })
  expect(changes.keys).toMatchObject({ changed: 200, deleted: 1 })
  expect(await textsIn(site, 'default')).toEqual({ k0: 'new', k1: 'new' })
  await expect(site.restore({ keyspace: 'shoop' })).rejects.toThrow('it has: default, shop')
})

test('keyspaces: created anew between two runs of a restore: it gets all its keys', async () => {
  await using site = await Site.start(13, { node: NODE })
  const { keyspaces } = site.client
  await site.run(keyspaces.create('shop'))
  await fill(site, 'shop', 200, 'old')
  await site.backUp()
  await restorePart(site, { keyspace: 'shop', as: 'copy' })
  await site.run(keyspaces.drop('copy', { purge: true }))
  await site.run(keyspaces.create('copy'))
  await fill(site, 'copy', 1, 'new')

  await site.restore({ keyspace: 'shop', as: 'copy' })

  expect(Object.values(await textsIn(site, 'copy'))).toEqual(Array(200).fill('old'))
})

test('keyspaces: another takes its name during a restore: that one keeps its keys', async () => {
  await using site = await Site.start(14, { node: NODE })
  const { keyspaces } = site.client
  for (const name of ['shop', 'next']) await site.run(keyspaces.create(name))
  await fill(site, 'shop', 1, 'old')
  await site.backUp()
  await fill(site, 'shop', 1, 'new')
  await fill(site, 'next', 2, 'next')
  const confirm = async () => {
    for (const name of ['shop', 'next']) await keyspaces.drop(name)
    await keyspaces.undrop('next', { as: 'shop' })
    return true
  }

  const restored = site.restore({ keyspace: 'shop', confirm })

  await expect(restored).rejects.toMatchObject({ code: 'CASSIO_NO_KEYSPACE' })
  expect(await textsIn(site, 'shop')).toEqual({ k0: 'next', k1: 'next' })
})

test('keyspaces: --missing, continued: only those that it has created get a quota', async () => {
  await using site = await Site.start(15, { node: NODE })
  const { keyspaces } = site.client
  for (const name of ['kept', 'lost']) await site.run(keyspaces.create(name, { quotaBytes: 1e9 }))
  await fill(site, 'lost', 200, 'old')
  await site.backUp()
  await site.run(keyspaces.change('kept', { quotaBytes: null }))
  await site.run(keyspaces.drop('lost', { purge: true }))
  await restorePart(site, { onlyMissing: true })

  await site.restore({ onlyMissing: true })

  expect((await site.run(keyspaces.list())).slice(1)).toMatchObject([
    { name: 'kept', quotaBytes: null },
    { name: 'lost', quotaBytes: 1e9 },
  ])
})

test('keyspaces: keys of leases: are not restored, and present ones are not deleted', async () => {
  await using site = await Site.start(16, { node: NODE })
  const { keyspaces } = site.client
  const shop = site.client.keyspace('shop')
  const announce = async (name: string) => {
    const lease = await shop.lease(name, { ttlMs: 60_000 })
    await lease.set(name, 'up')
    return lease
  }
  for (const name of ['gap', 'shop']) await site.run(keyspaces.create(name))
  await site.run(keyspaces.drop('gap', { purge: true }))
  const earlier = await site.run(announce('earlier'))
  await site.backUp()
  await site.run(earlier.release())
  await site.run(announce('later'))

  expect((await site.restore()).changes.leftOut.leased).toBe(1)

  expect(await site.run(shop.getMany(['earlier', 'later']))).toEqual([undefined, 'up'])
})

deepTest(
  'keyspaces: saved alone: the chain has nothing else, and restores nothing else',
  async () => {
    await using site = await Site.start(18, { node: NODE })
    const { client } = site
    const only = { only: 'shop' }
    for (const name of ['shop', 'next']) {
      await site.run(client.keyspaces.create(name))
      await fill(site, name, 3, name)
    }
    await site.run(client.access.addUser('ann', { grants: [] }))
    await site.run(client.transaction(async (all) => ['a', 'b'].map((key) => all.set(key, 'x'))))
    await prove(site)
    const { manifest } = await site.backUp(only)
    expect(manifest).toMatchObject({ cellCount: 3, access: undefined, packs: { records: [] } })
    await site.run(client.keyspace('shop').del('k0'))
    expect(wholeIn(await site.backUp(only))).toEqual({ shop: false })
    await site.restore({ keyspace: 'shop', as: 'copy' })
    expect(await textsIn(site, 'copy')).toEqual({ k1: 'shop', k2: 'shop' })
    for (const name of ['shop', 'next']) await site.run(client.keyspaces.drop(name))
    await expect(site.backUp(only)).rejects.toMatchObject({ code: 'CASSIO_NO_KEYSPACE' })
    // The previous point has a proof of this one, but none of its cells.
    await site.run(client.keyspaces.undrop('next', { as: 'shop' }))
    expect(wholeIn(await site.backUp(only))).toEqual({ shop: true })

    await expect(site.backUp()).rejects.toThrow('have only the keyspace shop')
    for (const options of [{}, { keyspace: 'default' }, { prefix: Buffer.from('a') }]) {
      await expect(site.restore(options)).rejects.toThrow('has only the keyspace shop')
    }
  },
)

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

deepTest(
  'keyspaces: transfers between two: every cut has each completely or not at all',
  async () => {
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
      // The same, with only the records that a backup of each keyspace alone has.
      let sumAlone = 0
      for (const { id } of cut.keyspaces!) {
        const { partitionBits } = cut
        const records = () => recordsFor(id, cut.records(), partitionBits)
        const alone = { ...keyspaceCells(cut, id), records }
        for await (const part of readContents(alone, new Scratch(ports, '/'), { nowMs: 0 })) {
          if (part.type === 'keys') sumAlone += Number(`${part.keys[0]?.value.bytes ?? 0}`)
        }
      }
      expect(sumAlone).toBe(0)
      await cut.close()
      return sum
    }

    for (let ms = 0; ms < 8; ms += 1) {
      const transfers = async () => [await transfer(), await transfer(), await transfer()]
      expect((await site.run(Promise.all([sumOfCut(ms), transfers()])))[0]).toBe(0)
    }

    expect(locks).toBeGreaterThan(0)
  },
)

deepTest('a restore gives 400 grants, and the node restarts after 300: it ends', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  const { client, cluster } = site
  await site.run(client.keyspaces.create('shop'))
  const grants = Array.from(
    { length: 10 },
    (_, n) => ({ kind: 'read', prefix: `${n}/`, keyspace: 'shop' }) as const,
  )
  for (let n = 0; n < 40; n += 1) await site.run(client.access.addUser(`u${n}`, { grants }))
  await site.backUp()
  await site.run(client.keyspaces.drop('shop', { purge: true }))
  await cluster.advance(120_000)
  const { submit } = Dispatcher.prototype
  let sent = 0
  const spy = jest.spyOn(Dispatcher.prototype, 'submit')
  spy.mockImplementation(function (this: Dispatcher, call) {
    if ('method' in call.body && call.body.method === 'access' && ++sent === 300) {
      cluster.kill(0)
      void cluster.restart(0)
    }
    return submit.call(this, call)
  })
  await site.restore({ onlyMissing: true }).finally(() => spy.mockRestore())
  const { users } = await site.run(client.access.users())
  expect(users.flatMap((user) => user.grants)).toHaveLength(400)
})
