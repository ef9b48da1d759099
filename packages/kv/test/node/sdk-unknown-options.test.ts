import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CassioClient, type StandardSchema } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster, startNode } from '@cassiopeia/server'
import { openStore } from '@cassiopeia/storage'

const REFERENCE = join(__dirname, '../../../../docs/reference/sdk')
const UNKNOWN = { noSuchOption: 1 }

/** An argument for each name of a parameter. `OWNER.METHOD.NAME` overrides `NAME`. */
const ARGUMENTS: Record<string, unknown> = {
  ...{ key: 'k', prefix: 'p', name: 'ann', value: 'v', field: 'f', member: 'm', item: 'i' },
  ...{ keys: ['k'], fields: ['f'], members: ['m'], items: ['i'], entries: [['k', 1]] },
  ...{ by: 1, index: 0, first: 0, last: 1, min: 0, max: 1, score: 1, seats: 1, parties: 1 },
  ...{ change: () => 1, body: () => 1, work: () => 1, source: Buffer.from('a') },
  ...{ sql: 'SELECT 1', params: [], query: 'SELECT * FROM t', values: [], table: 'a.t' },
  ...{
    statements: ['DELETE FROM t'],
    given: 'DELETE FROM t',
    sqlite: { open() {} },
    operation: 'a',
  },
  ...{ limits: {}, isAccepted: true, tokenOrId: 'a'.repeat(32), mode: 'optional' },
  ...{ grant: { prefix: 'p', kind: 'read' }, selector: {}, request: {}, page: undefined },
  'HashHandle.setMany.fields': { f: 'v' },
}

/** Calls that other tests cover: they need a SQLite library, or are not methods. */
const ELSEWHERE = /^(SqlView|new|CassioClient|start\w+)\b/

interface Call {
  readonly owner: string
  readonly method: string
  /** The names of the parameters before the options. */
  readonly before: readonly string[]
}

/** Returns each call with options in the generated reference, so that no new call is forgotten. */
function documentedCalls(): Call[] {
  const pages = readdirSync(REFERENCE).map((page) => readFileSync(join(REFERENCE, page), 'utf8'))
  return pages
    .flatMap((page) => page.split(/^## /m))
    .filter((section) => !ELSEWHERE.test(section))
    .flatMap((section) => {
      const title = section.slice(0, section.indexOf('\n'))
      const lines = section.split('\n').filter((line) => /^`\w/.test(line))
      return [...lines.join().matchAll(/`(\w+)(?:<[^(]*>)?\(([^`]*)`/g)].flatMap(
        ([, method, rest]) => {
          // Without the nested brackets of the types, commas separate the parameters.
          const flat = rest!.replaceAll('=>', '').replace(/\([^()]*\)|<[^<>]*>|\[[^[\]]*\]/g, '')
          const names = flat.split(', ').map((parameter) => /\w+/.exec(parameter)?.[0] ?? '')
          const count = rest!.includes('SqlOptions]') ? 1 : names.findIndex(isOptions)
          const owner = title.replace(`.${method}`, '')
          return count < 0 ? [] : [{ owner, method: method!, before: names.slice(0, count) }]
        },
      )
    })
}

const isOptions = (name: string) => name === 'options' || name === 'range'

let cluster: SimulatedCluster
let client: CassioClient

beforeAll(async () => {
  cluster = await startCluster({ simulated: true, nodes: 1, seed: 1 })
  client = new CassioClient({ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  ARGUMENTS.address = cluster.contactPoints[0]
})
afterAll(async () => {
  await cluster.run(client.disconnect())
  await cluster.close()
})

type Use = (owner: object) => Promise<unknown>

function typed(isAsync: boolean) {
  const validate = (value: unknown) => (isAsync ? Promise.resolve({ value }) : { value })
  const schema: StandardSchema = { '~standard': { version: 1, vendor: 'test', validate } }
  return client.withPrefix('t:', { schema })
}

/** Calls `use` with each object that has the calls of this title in the reference. */
function useOwners(title: string, use: Use): Promise<unknown>[] {
  const inTransactions = (all: { transaction(body: Use): Promise<unknown> }[]) =>
    all.map((each) => each.transaction(use))
  if (title === 'Transaction') {
    const inKeyspace = client.transaction((t) => use(t.keyspace('default')))
    return [...inTransactions([client, client.withPrefix('p:')]), inKeyspace]
  }
  if (title === 'TypedTransaction') return inTransactions([typed(false), typed(true)])
  if (title.startsWith('client.')) return [use(client[title.slice('client.'.length) as 'sql'])]
  const { coordination } = client
  const owners: Record<string, object[]> = {
    client: [client, client.keyspace('default'), client.withPrefix('p:')],
    KeyspaceClient: [client.keyspace('default')],
    TypedClient: [typed(false), typed(true)],
    HashHandle: [client.hashAt('k')],
    ListHandle: [client.listAt('k')],
    SetHandle: [client.setAt('k')],
    SortedSetHandle: [client.sortedSetAt('k')],
    StagedCollection: [client.stage('k')],
    Gate: [coordination.gate('k')],
    Signals: [coordination.event('k')],
    Workers: [coordination.workers('k')],
  }
  if (owners[title] === undefined) throw new Error(`add ${title} to the owners`)
  return owners[title].map(use)
}

const LISTS = new Set(['keys', 'fields', 'members', 'items', 'entries'])

test.each(documentedCalls())('options: $owner: $method: an unknown one is refused', (call) =>
  cluster.run(async () => {
    const { owner, method, before } = call
    expect(before.filter((name) => !(name in ARGUMENTS))).toEqual([])
    const usual = before.map((name) => ARGUMENTS[`${owner}.${method}.${name}`] ?? ARGUMENTS[name])
    // An empty list needs no request, and must not skip the check.
    const empty = before.map((name, i) => (LISTS.has(name) ? [] : usual[i]))
    for (const given of [usual, empty]) {
      const use: Use = async (each) => {
        // Keyspace clients and prefixed clients lack the calls on the cluster.
        if (owner === 'client' && each !== client && !(method in each)) throw 'noSuchOption'
        const result = await Reflect.get(each, method).call(each, ...given, UNKNOWN)
        await result?.next?.()
      }
      const outcomes = useOwners(owner, use).map((each) => each.then(() => 'accepted', String))
      for (const outcome of await Promise.all(outcomes)) expect(outcome).toMatch('noSuchOption')
    }
    expect(await client.keys().next()).toMatchObject({ done: true })
  }),
)

test('options: the reference is understood', () => {
  expect(documentedCalls().length).toBeGreaterThan(140)
})

test.each<[string, () => unknown]>([
  ['new CassioClient', () => new CassioClient(UNKNOWN as object)],
  ['new CassioClient with a URL', () => new CassioClient('a:1', UNKNOWN as object)],
  ['fromEnv', () => CassioClient.fromEnv(UNKNOWN as object, { CASSIO_URL: 'a:1' })],
  ['startCluster', () => startCluster(UNKNOWN as object)],
  ['startNode', () => startNode(UNKNOWN as never)],
  ['openStore', () => openStore(UNKNOWN as never)],
  ['the request of members', () => client.members(UNKNOWN as object)],
  ['a change of members', () => client.members({ action: 'plan', change: UNKNOWN as object })],
  ['a selector', () => client.selectMembers(UNKNOWN as object)],
  ['a grant', () => client.access.grant('ann', UNKNOWN as never)],
  ['limits', () => client.access.setLimits('ann', UNKNOWN as object)],
  ['an expiry', () => client.update('k', () => 1, { expiry: { ttlMs: 1, ...UNKNOWN } })],
])('options: %s: an unknown one is refused', async (_, call) => {
  await expect(cluster.run(async () => call())).rejects.toThrow('noSuchOption')
})

test('options: the calls of transactions and leases that take none: an option is refused', () =>
  cluster.run(async () => {
    const refuse = async (owner: object, method: string, ...given: unknown[]) => {
      const call = async () => Reflect.get(owner, method).call(owner, ...given, UNKNOWN)
      await expect(call()).rejects.toThrow('noSuchOption')
    }
    const use: Use = (each) => Promise.all([refuse(each, 'get', 'k'), refuse(each, 'del', 'k')])
    await Promise.all([...useOwners('Transaction', use), ...useOwners('TypedTransaction', use)])
    await client.transaction((t) => Promise.all(['a', 'b'].map(t.get)))
    for (const each of [client, client.withPrefix('p:')]) {
      const lease = await each.lease('options')
      await refuse(lease, 'set', 'k', 1)
      await refuse(lease, 'setMany', [])
      await refuse(lease, 'del', 'k')
      await lease.release()
    }
  }))

test('options: update with ttlMs or fence: the refusal names a way that works', () =>
  cluster.run(async () => {
    const update = (options: object) => client.update('u', () => 1, options)
    await expect(update({ ttlMs: 9_000 })).rejects.toThrow('pass { expiry: { ttlMs } }')
    await update({ expiry: { ttlMs: 9_000 } })
    expect(await client.ttl('u')).toBeGreaterThan(0)

    await expect(update({ fence: 1n })).rejects.toThrow('getEntry, and write it with set')
    const write = async (fence: bigint) =>
      client.set('u', 2, { ifStamp: (await client.getEntry('u'))!.stamp, fence })
    expect(await write(9n)).toMatchObject({ applied: true })
    await expect(write(1n)).rejects.toMatchObject({ code: 'CASSIO_FENCED' })
    await client.del('u')
  }))
