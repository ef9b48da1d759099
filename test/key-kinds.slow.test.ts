import { type CellPage, Scratch, takeCut } from '@cassiopeia/backup'
import { CassioClient } from '@cassiopeia/client'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  type CassioError,
  ConsistencyLevel,
  cellKey,
  KEY_KINDS,
  type KeyKind,
  keyHash,
  kindOfCell,
  pack,
  readKeyNotation,
  setCellFlags,
  unpackCells,
} from '@cassiopeia/protocol'
import { exportPoint, FORMAT, runExport } from '@cassiopeia/transfer'
import { SECRET, Site } from '../packages/backup/test/restore/world'
import { systemPrefixesBelow } from '../packages/console/src/system-prefixes'
import { unstampedCell } from '../packages/kv/test/replication/coordinator/partition-cells'
import { sampleKey } from '../packages/protocol/test/cells/sample-key'
import { RespClient } from '../packages/redis/test/resp-client'
import { ask } from '../packages/server/test/protocols/http/http-client'

/** Tries one key of each row of `KEY_KINDS` against each feature, and compares with the row. */

/** No coordinator can write a local key: `index-upkeep.slow.test.ts` covers these. */
const KINDS = Object.entries(KEY_KINDS).filter(([name]) => name !== 'local')
const OPTIONS = { node: { secret: SECRET, smallCollectionBytesMax: 40 } }
/** An empty record of a transaction. The keys of the other kinds may have any value. */
const VALUE = Buffer.from(pack(['', '', []]))

/** Returns an answer for each kind, by the kind's name. */
function byKind<Answer>(answer: (kind: KeyKind) => Answer): Record<string, Answer> {
  return Object.fromEntries(KINDS.map(([name, kind]) => [name, answer(kind)]))
}

async function tryKinds<Answer>(answer: (kind: KeyKind) => Promise<Answer>) {
  const answers: Record<string, Answer> = {}
  for (const [name, kind] of KINDS) answers[name] = await answer(kind)
  return answers
}

function hasSample(keys: readonly (string | Buffer)[], kind: KeyKind): boolean {
  return keys.some((key) => sampleKey(kind).equals(Buffer.from(key)))
}

function samplesIn(keys: readonly (string | Buffer)[]): Record<string, boolean> {
  return byKind((kind) => hasSample(keys, kind))
}

/** Writes through the coordinator, because clients cannot name colocated keys. */
function put({ cluster }: Site, key: Buffer): Promise<void> {
  const { writes, shared } = cluster.node(0).coordinator
  const cell = unstampedCell(key, VALUE)
  setCellFlags(cell, 0, 0)
  const partition = partitionOfKey(key, shared.view!.table.partitionBits)
  const [hash, deadlineMs] = [keyHash(key, 0, key.length), shared.ports.time.refresh() + 2_000]
  return cluster.run(
    new Promise<void>((resolve, reject) => {
      const onFailed = (_token: number, error: Error) => reject(error)
      const requester = { onWritten: () => resolve(), onFailed, onFound() {}, onNotFound() {} }
      writes.put(requester, 0, ConsistencyLevel.ALL, deadlineMs, cell, 0, partition, hash)
    }),
  )
}

async function startWithSamples(): Promise<Site> {
  const site = await Site.start(1, OPTIONS)
  await tryKinds((kind) => put(site, sampleKey(kind)))
  return site
}

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) all.push(item)
  return all
}

function cutOf(site: Site) {
  return site.run(takeCut(site.client, site.cluster.clientPorts()))
}

async function cellsOf(site: Site, pages: AsyncIterable<CellPage>): Promise<Buffer[]> {
  return (await site.run(collect(pages))).flatMap(({ cells }) => unpackCells(cells))
}

async function keysOf(site: Site, pages: AsyncIterable<CellPage>): Promise<Buffer[]> {
  return (await cellsOf(site, pages)).map((cell) => cellKey(cell, 0))
}

async function redisOf({ cluster }: Site) {
  const redis = await RespClient.dial(cluster)
  await cluster.run(redis.ask('AUTH', SECRET))
  return (...words: (string | Buffer)[]) => cluster.run(redis.ask(...words))
}

function failureOf(site: Site, call: Promise<unknown>): Promise<CassioError | undefined> {
  return site.run(
    call.then(
      () => undefined,
      (error: CassioError) => error,
    ),
  )
}

describe('kinds of keys', () => {
  test.each(['partition', 'key'] as const)('scans in the order of the %s', async (order) => {
    await using site = await startWithSamples()
    const scan = (prefix: string) => {
      const options = { prefix: Buffer.from(prefix, 'latin1'), order }
      return site.run(collect(site.client.keys({ ...options, keyEncoding: 'buffer' })))
    }
    const all = await scan('')
    const found = await tryKinds(async (kind) => {
      if (hasSample(all, kind)) return 'all'
      return hasSample(await scan(kind.prefix), kind) ? 'prefix' : 'none'
    })
    expect(found).toEqual(byKind((kind) => kind.scans))
  })

  test('scans within a script, of keys that the script has written', async () => {
    await using site = await Site.start(1, OPTIONS)
    const redis = await redisOf(site)
    const script = `local before = redis.call('DBSIZE')
      redis.call('SET', KEYS[1], ARGV[1])
      return redis.call('DBSIZE') - before`
    // Clients cannot name colocated keys.
    const counts = await tryKinds(async (kind) =>
      kind.tables === undefined ? redis('EVAL', script, '1', sampleKey(kind), VALUE) : 0,
    )
    expect(counts).toEqual(byKind((kind) => Number(kind.scans === 'all')))
  })

  test('watches', async () => {
    await using site = await Site.start(1, OPTIONS)
    const watched = await tryKinds(async (kind) => {
      const prefixes = ['', kind.prefix].map((prefix) => Buffer.from(prefix, 'latin1'))
      const watches = prefixes.map((prefix) => site.client.watch({ prefix, keyEncoding: 'buffer' }))
      await site.run(Promise.all(watches.map(({ started }) => started)))
      const events = Promise.all(watches.map((watch) => collect(watch)))
      await put(site, sampleKey(kind))
      await site.cluster.advance(500)
      await site.run(Promise.all(watches.map((watch) => watch.return())))
      return (await site.run(events)).map((each) => each.length)
    })
    expect(watched).toEqual(byKind(({ isWatched }) => (isWatched ? [1, 1] : [0, 0])))
  })

  test.each(['a cut', 'a scan', 'a point'])('exports from %s', async (source) => {
    await using site = await startWithSamples()
    const ports = site.cluster.clientPorts()
    const scratch = new Scratch(ports, '/')
    const exported = async (text: string) => {
      let lines = ''
      const write = async (more: Buffer) => {
        lines += more
      }
      const target = { write, finish: write, suspend: async () => {} }
      const options = {
        header: { format: FORMAT, version: 1, exportedAt: '', clusterId: 'c', stamps: false },
        prefix: Buffer.from(text, 'latin1'),
        checkpoint: undefined,
        signal: new AbortController().signal,
        onProgress() {},
      } as const
      if (source === 'a point') {
        // A saved point and a cut are the same kind of source.
        const cut = await cutOf(site)
        await site.run(exportPoint(cut, target, { ...options, scratch }))
        await site.run(cut.close())
      } else {
        const cutter =
          source === 'a cut' ? { takeCut: () => takeCut(site.client, ports), scratch } : 'no cut'
        const clock = { nowMs: () => 0, pause: async () => {} }
        const run = runExport(site.client, target, { ...options, cutter, request: {}, clock })
        expect((await site.run(run)).lacksFences).toBe(source === 'a scan')
      }
      const keys = lines.trim().split('\n')
      return keys.flatMap((line) => JSON.parse(line).key ?? []).map(readKeyNotation)
    }
    const wanted = byKind((kind) => kind.isExported)
    expect(samplesIn(await exported(''))).toEqual(wanted)
    const byPrefix = await tryKinds(async (kind) => hasSample(await exported(kind.prefix), kind))
    expect(byPrefix).toEqual(wanted)
  })

  test('backups', async () => {
    await using site = await startWithSamples()
    const cut = await cutOf(site)
    const parts = {
      cells: await keysOf(site, cut.cells()),
      records: await keysOf(site, cut.records()),
    }
    const found = byKind((kind) => {
      const names = Object.entries(parts).filter(([, keys]) => hasSample(keys, kind))
      return names.map(([name]) => name).join() || 'none'
    })
    expect(found).toEqual(byKind((kind) => kind.backups))
  })

  test('restores: other keys than those of users return only with their file or collection', async () => {
    await using from = await startWithSamples()
    const file = await from.run(from.client.files.put(Buffer.alloc(20_000, 'chunks ')))
    await (await redisOf(from))('RPUSH', 'list', 'a'.repeat(100), 'b'.repeat(100))
    await from.backUp()
    await using to = await Site.start(2, OPTIONS, from)

    await to.restore()

    const cut = await cutOf(to)
    const keys = [...(await keysOf(to, cut.cells())), ...(await keysOf(to, cut.records()))]
    expect(samplesIn(keys)).toEqual(byKind((kind) => kind.restores === 'keys'))
    const contents = await to.contents()
    expect(contents).toEqual(await from.contents())
    expect(Object.keys(contents)).toEqual(expect.arrayContaining(['list', `file ${file.key}`]))
  })

  test('restores: delete only the kinds that they write', async () => {
    await using site = await Site.start(1, OPTIONS)
    await site.backUp()
    await tryKinds((kind) => put(site, sampleKey(kind)))

    await site.restore()

    const cut = await cutOf(site)
    const cells = [...(await cellsOf(site, cut.cells())), ...(await cellsOf(site, cut.records()))]
    const left = cells.filter((cell) => cell.includes(VALUE)).map((cell) => cellKey(cell, 0))
    const isLeft = (kind: KeyKind) => kind.restores !== 'keys' && kind.backups !== 'none'
    expect(samplesIn(left)).toEqual(byKind(isLeft))
  })

  test('quotas', async () => {
    await using site = await Site.start(1, OPTIONS)
    const { keyspaces } = site.client
    await site.run(keyspaces.create('shop', { quotaBytes: 2 ** 30 }))
    const shop = async () => {
      await site.cluster.advance(3_000)
      return (await site.run(keyspaces.list({ sizes: true }))).at(-1)!
    }
    const { id } = await shop()
    let bytes = 0
    const isCounted = await tryKinds(async (kind) => {
      const before = bytes
      await put(site, sampleKey(kind, id))
      bytes = (await shop()).bytes!
      return bytes > before
    })
    await site.run(keyspaces.change('shop', { quotaBytes: 1 }))
    await shop()
    const refusals = await tryKinds((kind) =>
      put(site, sampleKey(kind, id)).catch(({ code }: CassioError) => code),
    )
    expect(isCounted).toEqual(byKind((kind) => kind.quotas !== 'none'))
    expect(refusals).toEqual(
      byKind((kind) => (kind.quotas === 'limit' ? 'CASSIO_QUOTA' : undefined)),
    )
  })

  test('grants, and the permission that a refusal names', async () => {
    await using site = await startWithSamples()
    const { contactPoints } = site.cluster
    const tls = { ca: await site.cluster.ca() }
    const users: CassioClient[] = []
    for (const grant of [
      { kind: 'write', prefix: '' },
      { kind: 'files' },
      { kind: 'backup' },
    ] as const) {
      const [user, password] = [`has-${grant.kind}`, 'a password']
      await site.run(site.client.access.addUser(user, { password, grants: [grant] }))
      const ports = site.cluster.clientPorts(user)
      users.push(new CassioClient({ contactPoints, ports, tls, user, password }))
      await site.run(users.at(-1)!.connect())
    }
    const found = await tryKinds(async (kind) => {
      const allowed: string[] = []
      let lacked: string | undefined
      for (const user of users) {
        const ofRead = await failureOf(site, user.get(sampleKey(kind)))
        const ofWrite = await failureOf(site, user.set(sampleKey(kind), VALUE))
        allowed.push(`${ofRead ? '-' : 'r'}${ofWrite ? '-' : 'w'}`)
        lacked ??= /lacks the permission "(.*?)"/.exec(ofWrite?.message ?? '')?.[1]
      }
      return [...allowed, lacked]
    })
    const WANTED = {
      prefix: ['rw', '--', 'r-', 'write'],
      consul: ['rw', '--', 'r-', 'write'],
      files: ['--', 'rw', 'r-', 'write-files'],
      'read-files': ['--', 'r-', 'r-', 'root'],
      backup: ['--', '--', 'rw', 'backup'],
      root: ['--', '--', '--', 'root'],
    }
    // No client may name a colocated key, so its refusal names no permission.
    const NO_ONE = ['--', '--', '--', undefined]
    expect(found).toEqual(byKind((kind) => (kind.tables ? NO_ONE : WANTED[kind.grants])))
  })

  test("the console's list", async () => {
    await using site = await startWithSamples()
    const except = encodeURIComponent(systemPrefixesBelow('default', '').join())
    const headers = { Authorization: `Bearer ${SECRET}` }
    const path = `/v1/browse?except=${except}`
    const { body } = await site.run(ask(site.cluster, 'GET', path, { headers }))
    const { entries } = JSON.parse(body) as { entries: { key: unknown }[] }
    const listed = samplesIn(entries.map(({ key }) => readKeyNotation(key)))
    expect(listed).toEqual(byKind((kind) => kind.scans === 'all' && !kind.consoleLabel))
  })

  test('leases hold no reserved key', async () => {
    await using site = await Site.start(1, OPTIONS)
    const lease = await site.run(site.client.lease('holder'))
    const codes = await tryKinds(
      async (kind) => (await failureOf(site, lease.set(sampleKey(kind), VALUE)))?.code,
    )
    expect(codes).toEqual(
      byKind(({ prefix }) => (prefix[0] === '\xff' ? 'CASSIO_INVALID' : undefined)),
    )
  })

  test('the features write no key that the table does not know', async () => {
    await using site = await Site.start(1, { ...OPTIONS, nodes: 3 })
    const { client } = site
    await (await redisOf(site))('RPUSH', 'list', 'a'.repeat(100), 'b'.repeat(100))
    await site.run(async () => {
      await client.files.put(Buffer.alloc(20_000, 'chunks '))
      await (await client.lease('holder')).set('leased', 1)
      await client.transaction(async (keys) => {
        for (const key of 'abcdef') keys.set(key, 1)
      })
    })
    await site.backUp()

    const cut = await cutOf(site)
    const cells = [...(await cellsOf(site, cut.cells())), ...(await cellsOf(site, cut.records()))]
    const kinds = new Set(cells.map((cell) => kindOfCell(cell, 0)))
    const names = KINDS.filter(([, kind]) => kinds.has(kind)).map(([name]) => name)
    expect(names).toEqual(['user', 'element', 'file', 'history', 'lease', 'record'])
  })
})
