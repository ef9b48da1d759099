import {
  type CqlError,
  CqlErrorCode,
  parseStatement,
  type Schema,
  type SchemaStatement,
  schemaOf,
} from '@cassiopeia/cql'
import {
  type ClusterMap,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  encodeMapForClients,
  KEYSPACES_MAX,
  Permissions,
} from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { insideOf } from '../../../test/inside'
import { byTier, deepTest } from '../../../test/tiers'
import { afterLostVoters, applyChange } from '../../kv/src/cluster/topology/map-change'
import { connectClient, failure } from '../../kv/test/node/support'
import type { SimulatedClusterOptions } from '../../server/src/testing/cluster-options'
import { decideEdit, type EditAttempt } from '../src/schema/decide-edit'
import { SCHEMA_EDITS_KEPT } from '../src/schema/edit-log'
import { checkSchemaStatement, checkUses } from '../src/schema/statement-grants'

const simple = (factor: number) =>
  `with replication = {'class': 'SimpleStrategy', 'replication_factor': ${factor}}`
const byDatacenter = (factors: string) =>
  `with replication = {'class': 'NetworkTopologyStrategy', ${factors}}`
const parsed = (text: string) => parseStatement(text).statement as SchemaStatement
const replicasOf = (schema: Schema, name: string) =>
  Object.fromEntries(schema.keyspaces.get(name)!.replication.slice(1))

async function startWorld(options: Omit<SimulatedClusterOptions, 'simulated'>) {
  const node = { partitionBits: 10, ...options.node }
  const cluster = await startCluster({ simulated: true, ...options, node })
  const tables = (index: number) => insideOf(cluster.node(index)).tables
  const warnings: string[] = []
  const begin = (text: string, index = 0) => {
    const { schema, parts } = tables(index).load()
    const deadlineMs = parts.node.nowMs() + 20_000
    const warn = (message: string) => warnings.push(message)
    return schema.change(parsed(text), undefined, { deadlineMs, wallMs: 0, warn })
  }
  const run = (text: string, index = 0) => cluster.run(begin(text, index))
  return {
    cluster,
    tables,
    warnings,
    begin,
    run,
    codeOf: (text: string, index = 0) => run(text, index).catch(({ code }: CqlError) => code),
    schema: (index = 0) => tables(index).load().schema.current,
    map: () => tables(0).load().parts.node.view.map,
    async close() {
      await cluster.close()
      expect(cluster.fatalErrors).toEqual([])
    },
  }
}

test('schema service: three nodes: each change is made once, and all live nodes have it', async () => {
  const { cluster, tables, begin, run, codeOf, schema, warnings, close } = await startWorld({
    nodes: 3,
  })
  expect(tables(1).service).toBeUndefined()
  expect(await run(`create keyspace "Temporal_1" ${byDatacenter("'datacenter1': 2")}`, 1)).toEqual({
    change: 'CREATED',
    target: 'KEYSPACE',
    keyspace: 'Temporal_1',
  })
  expect(warnings).toEqual([expect.stringContaining('taken to mean dc1')])
  expect(replicasOf(schema(2), 'Temporal_1')).toEqual({ dc1: '2' })
  await expect(run(`create keyspace k ${simple(4)}`)).rejects.toMatchObject({
    code: CqlErrorCode.config,
    message: expect.stringMatching(/needs 4 nodes, but can get only 3: .* fewer replicas\.$/),
  })
  expect(await codeOf(`create keyspace k ${byDatacenter("'east': 1")}`)).toBe(CqlErrorCode.config)
  expect(await codeOf(`create keyspace default ${simple(1)}`)).toBe(CqlErrorCode.alreadyExists)
  await run(`alter keyspace "Temporal_1" ${simple(2)}`, 2)
  expect(replicasOf(schema(0), 'Temporal_1')).toEqual({ replication_factor: '2' })

  const racing = [0, 1, 2].map((index) =>
    begin('create table default.t (a int primary key)', index),
  )
  const outcomes = await cluster.run(Promise.allSettled(racing))
  const codes = outcomes.flatMap((each) => (each.status === 'rejected' ? each.reason.code : []))
  expect(codes).toEqual([CqlErrorCode.alreadyExists, CqlErrorCode.alreadyExists])
  const { number } = schema().table('default', 't')
  await run('truncate default.t', 2)
  expect([0, 1, 2].map((index) => schema(index).isDead(number))).toEqual([true, true, true])

  // The leader is lost at each step of a change that another node has sent.
  for (let delayMs = 0; delayMs < byTier(1, 8); delayMs += 1) {
    const leads = (index: number) =>
      tables(index).load().parts.membership.changes.authority.isLeader
    while (![0, 1, 2].some(leads)) await cluster.advance(200)
    const leader = [0, 1, 2].find(leads)!
    const sender = (leader + 1) % 3
    const creating = begin(`create table default.t${delayMs} (a int primary key)`, sender)
    await cluster.advance(delayMs + byTier(2, 0))
    cluster.kill(leader)
    expect(await cluster.run(creating)).toMatchObject({ change: 'CREATED', name: `t${delayMs}` })
    expect(await codeOf('truncate default.t', sender)).toBe(CqlErrorCode.unavailable)
    await cluster.run(cluster.restart(leader))
    await cluster.advance(2_000)
    expect(schema(leader).version).toEqual(schema(sender).version)
  }
  await close()
})

test('schema service: a second node awaits its share: the factor is not lowered to 1', async () => {
  const { cluster, run, codeOf, schema, close } = await startWorld({ nodes: 1 })
  await cluster.run(cluster.startNewcomer())
  await run(`create keyspace single ${simple(2)}`)
  expect(replicasOf(schema(), 'single')).toEqual({ replication_factor: '1' })
  const added = await cluster.run(cluster.startNewcomer({ add: true }))
  expect(await codeOf(`create keyspace k ${simple(2)}`)).toBe(CqlErrorCode.config)
  await cluster.run(cluster.members.change({ add: [cluster.contactPoints[added]!] }))
  await run(`create keyspace k ${simple(2)}`)
  expect(replicasOf(schema(), 'k')).toEqual({ replication_factor: '2' })
  await close()
})

deepTest(
  'schema service: one node: a drop can be undone, until a new keyspace needs the number',
  async () => {
    const { cluster, run, schema, map, warnings, close } = await startWorld({ nodes: 1 })
    const client = await connectClient(cluster)
    await run(`create keyspace k ${simple(3)}`)
    expect(replicasOf(schema(), 'k')).toEqual({ replication_factor: '1' })
    expect(warnings).toEqual([expect.stringContaining('higher than the number of nodes')])
    await run('create table k.t (a int primary key)')
    const { number } = schema().table('k', 't')
    await run('drop keyspace k')
    expect([schema().hasKeyspace('k'), schema().isDead(number)]).toEqual([false, false])
    await cluster.run(client.keyspaces.undrop('k'))
    expect(schema().table('k', 't').number).toBe(number)
    await cluster.run(client.keyspaces.drop('k'))

    // The rest needs no node: each step is what the leader would propose.
    let current = map()
    let edits = 0
    const decide = (text: string, attempt: Partial<EditAttempt> = {}) => {
      const editId = Buffer.from(String(++edits).padStart(8))
      const edit = {
        statement: parsed(text),
        keyspace: 'k',
        wallMs: 0,
        tableId: editId.toString('hex').repeat(2),
      }
      const call = { editId, sinceEpoch: current.epoch, ...attempt }
      const { request } = decideEdit(current, edit, call)
      const witnesses = request && { ...request, missing: [] }
      const { change, answer } = decideEdit(current, edit, { ...call, witnesses })
      if (change) current = applyChange(current, decodeMapChange(encodeMapChange(change), current))
      return answer
    }
    const first = { editId: Buffer.from('resent-1'), sinceEpoch: current.epoch }
    const created = decide(`create keyspace k ${simple(1)}`, first)
    const refused = { editId: Buffer.from('resent-2') }
    expect(decide(`create keyspace k ${simple(1)}`, { ...refused, isRepeat: true })).toHaveProperty(
      'refusal',
    )
    expect(decide(`create keyspace k ${simple(1)}`, refused).refusal!.code).toBe(
      CqlErrorCode.alreadyExists,
    )
    decide('create table t (a int primary key)')
    const second = schemaOf(current).table('k', 't').number
    decide('drop keyspace k')
    expect(decide(`create keyspace k ${simple(1)}`, first)).toEqual({ event: created.event })
    expect(decide(`create keyspace k ${simple(1)}`, refused)).toHaveProperty('refusal')
    expect(schemaOf(current).hasKeyspace('k')).toBe(false)
    for (let round = 0; round < KEYSPACES_MAX; round += 1) {
      expect(decide(`create keyspace k ${simple(1)}`).refusal).toBeUndefined()
      decide('drop keyspace k')
    }
    for (let round = 2 * KEYSPACES_MAX; round < SCHEMA_EDITS_KEPT; round += 1) {
      decide('drop keyspace if exists k', { isRepeat: true })
    }
    expect(() => decide(`create keyspace k ${simple(1)}`, first)).toThrow('overtaken')
    // Only keyspaces that CQL has dropped were purged.
    expect([number, second].map((each) => schemaOf(current).isDead(each))).toEqual([false, true])

    const large = (name: string) =>
      `create table ${name} (a int primary key) with comment = '${'x'.repeat(150_000)}'`
    decide(`create keyspace k ${simple(1)}`)
    decide(large('t'))
    expect(decide(large('u')).refusal?.message).toContain('256 KiB')
    decide('drop keyspace k')
    expect(decide(large('default.u')).event).toMatchObject({ name: 'u' })

    // Each dropped column leaves a record with all 4,000 fields.
    const named = (count: number, text: string) =>
      Array.from({ length: count }, (_, at) => `c${at}${text}`)
    decide(`create type default.wide (${named(4000, ' timestamp')})`)
    decide(`create table default.w (k int primary key, ${named(20, ' frozen<wide>')})`)
    const drop = (columns: string[]) => decide(`alter table default.w drop (${columns})`).refusal
    expect(drop(named(20, ''))?.message).toContain('Drop fewer columns')
    expect(drop(['c0', 'c1', 'c2', 'c3'])).toBeUndefined()
    expect(drop(['c4', 'c5', 'c6', 'c7'])?.message).toContain('256 KiB')
    expect(decide('drop table default.w').refusal).toBeUndefined()

    const copied: ClusterMap = decodeClusterMap(encodeClusterMap(current))
    expect(copied.cqlSchema).toEqual(current.cqlSchema)
    expect(decodeClusterMap(encodeMapForClients(current))).not.toHaveProperty('cqlSchema')
    expect(afterLostVoters(current, { epoch: current.epoch }).cqlSchema).toEqual({
      ...current.cqlSchema,
      lastNumber: current.cqlSchema!.lastNumber + 100_000,
    })
    await cluster.run(client.disconnect())
    await close()
  },
)

test('schema service: grants: cover one table or a keyspace, and tokens narrow them', async () => {
  const secret = 'a secret that is long enough for a test'
  const { cluster, tables, run, schema, close } = await startWorld({ nodes: 1, node: { secret } })
  const client = await connectClient(cluster, { secret })
  await run(`create keyspace k ${simple(1)}`)
  for (const name of ['k.a', 'k.ab', 'default.a'])
    await run(`create table ${name} (x int primary key)`)
  const grants = [
    { kind: 'read-table', prefix: '', keyspace: 'k' },
    { kind: 'write-table', prefix: 'a', keyspace: 'k' },
    { kind: 'schema', prefix: 'ab', keyspace: 'k' },
  ] as const
  await cluster.run(client.access.addUser('ann', { grants, byCertificate: true }))
  const wrong = client.access.grant('ann', { kind: 'schema', prefix: 'k.a' })
  expect((await failure(cluster.run(wrong))).code).toBe('CASSIO_INVALID')
  const { node } = tables(0).load().parts
  const all = Permissions.ofUser(node.access.directory.find('ann')!)
  const statements = ['truncate k.a', 'truncate k.ab', 'drop table k.a', 'drop table k.ab']
  statements.push('create index on k.ab (x)', 'create type k.ab (x int)', 'drop keyspace k')
  const loginWith = ({ list: permissions }: Permissions) =>
    node.access.forwardedLogin({
      user: 'ann',
      method: 'password',
      protocol: 'node',
      remote: '',
      permissions,
    })
  const allowed = (permissions: Permissions): string[] => {
    const login = loginWith(permissions)
    const checks = new Map<string, () => void>()
    for (const table of [...schema().tables, schema().table('system', 'local')]) {
      for (const use of ['read', 'delete'] as const) {
        checks.set(`${use} ${table.keyspace}.${table.name}`, () =>
          checkUses(node, login, [{ table, use }]),
        )
      }
    }
    for (const text of statements) {
      checks.set(text, () => checkSchemaStatement(node, login, parsed(text), undefined, schema()))
    }
    return [...checks].flatMap(([name, check]) => {
      try {
        check()
        return name
      } catch (error) {
        expect(['CASSIO_FORBIDDEN', CqlErrorCode.unauthorized]).toContain((error as CqlError).code)
        return []
      }
    })
  }
  expect(allowed(all)).toEqual([
    ...['read k.a', 'delete k.a', 'read k.ab', 'read system.local'],
    ...['truncate k.a', 'drop table k.ab', 'create index on k.ab (x)'],
  ])
  expect(allowed(all.onlyKeyspace(schema().keyspaces.get('k')!.id))).toEqual(allowed(all))
  expect(allowed(all.readOnly())).toEqual(['read k.a', 'read k.ab', 'read system.local'])
  expect(allowed(all.onlyKeyspace(0))).toEqual(['read system.local'])
  expect(allowed(all.within(Buffer.from('a')))).toEqual(['read system.local'])
  expect(node.access.audit.refusals).toContainEqual(
    expect.objectContaining({ what: 'TRUNCATE k.ab', need: 'write-table', keyspace: 'k' }),
  )
  expect(loginWith(all).whoami().tables![1]).toMatchObject({ table: 'a', keyspace: 'k' })
  await cluster.run(client.disconnect())
  await close()
})

test('schema service: on a read-only node: nothing changes', async () => {
  const { cluster, codeOf, close } = await startWorld({ nodes: 1 })
  cluster.kill(0)
  await cluster.run(cluster.restart(0, { readOnly: true }))
  expect(await codeOf(`create keyspace k ${simple(1)}`)).toBe('CASSIO_UNAVAILABLE')
  await close()
})

deepTest('schema service: two datacenters: the replicas are printed as they are', async () => {
  const { run, schema, close } = await startWorld({
    datacenters: { east: 2, west: 2 },
    node: { home: 'east' },
  })
  await run(`create keyspace k ${simple(1)}`)
  expect(replicasOf(schema(), 'k')).toEqual({ east: '1', west: '1' })
  await run(`alter keyspace k ${byDatacenter("'east': 2")}`)
  expect(replicasOf(schema(3), 'k')).toEqual({ east: '2' })
  await run(`create keyspace w ${byDatacenter("'replication_factor': 1, 'west': 2")}`)
  expect(replicasOf(schema(), 'w')).toEqual({ east: '1', west: '2' })
  await close()
})
