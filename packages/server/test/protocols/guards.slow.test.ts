import { loadClient } from '@cassiopeia/cql'
import { Simulation } from '@cassiopeia/env'
import {
  CassioError,
  keyspaceId,
  parseAddress,
  type TokenAnswer,
  type UserRule,
} from '@cassiopeia/protocol'
import {
  type AccessWorld,
  grant,
  ORIGIN,
  SECRET,
  withAccess,
} from '../../../kv/test/cluster/access/support'
import { WireClient } from '../../../kv/test/node/wire-client'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { RespClient } from '../../../redis/test/resp-client'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { type NodeOptions, type SimulatedCluster, startNode } from '../../src'
import { type Callers, REQUESTS, TIMEOUT_MS, type Trait } from './guards-support'
import { bearer } from './http/users-support'

type Step = (world: AccessWorld) => unknown

interface Refusal {
  readonly name: string
  /** The outcome of all requests; or that of each protocol, where they differ on purpose. */
  readonly code: string | Readonly<Record<'SDK' | 'Redis' | 'HTTP' | 'CQL', string>>
  /** The requests that it refuses. Default: all. */
  readonly of?: Trait
  /** Whether all other requests are sent too, and must be served. */
  readonly servesOthers?: boolean
  readonly nodes?: number
  readonly node?: Partial<NodeOptions>
  readonly isKeyspaceUnknown?: boolean
  /** These run when the clients have logged in and chosen their keyspace. */
  readonly steps?: readonly Step[]
}

const GRANTS: UserRule[] = [
  grant('write'),
  grant('files'),
  { do: 'grant-in', keyspace: 'shop', kind: 'write', prefix: Buffer.alloc(0) },
  { do: 'grant-in', keyspace: 'shop', kind: 'read-table', prefix: Buffer.alloc(0) },
  { do: 'grant-in', keyspace: 'shop', kind: 'write-table', prefix: Buffer.alloc(0) },
]

const changeAnn =
  (rule: UserRule): Step =>
  (world) =>
    world.edit({ do: 'change-user', name: 'ann', rules: [rule] })
const editShop =
  (edit: object): Step =>
  (world) =>
    world.call('keyspaces', { name: 'shop', ...edit })
const contextOf = ({ cluster }: AccessWorld, node = 0) => cluster.node(node).context

const drop = editShop({ action: 'drop' })
const revoke = changeAnn({
  do: 'revoke-all',
  kinds: ['write', 'files', 'read-table', 'write-table'],
})

const exceedQuota: Step = async (world) => {
  await editShop({ action: 'change', quotaBytes: 1_000_000 })(world)
  for (const node of world.cluster.contactPoints.keys())
    contextOf(world, node).coordinator.shared.keyspaces.sizeOf = () => 2e6
}

/** The user's bucket of requests gets no time to fill again. */
const useUpRate: Step = async (world) => {
  await changeAnn({ do: 'limit', requestsPerSecond: 1 })(world)
  const quota: Internal = contextOf(world).access.quotas.find('ann')
  Object.assign(quota, { tokens: 0, filledMs: 0, clock: { monotonicMs: () => 0 } })
}

/** No request gets its turn. */
const makeBusy: Step = (world) => {
  Object.assign(contextOf(world).coordinator.gate, { inProgress: () => Number.POSITIVE_INFINITY })
}
const overload: Step = (world) =>
  Object.assign(contextOf(world).coordinator.gate, { sheds: () => true })

const breakClock: Step = (world) => {
  const error = new CassioError('CASSIO_STAMP_AHEAD', 'the clock is wrong')
  jest
    .spyOn(contextOf(world).coordinator.shared.stamper, 'servingRefusal', 'get')
    .mockReturnValue(error)
}

const NO_KEYSPACE = { code: 'CASSIO_NO_KEYSPACE', of: 'keyspace' } as const
const READ_ONLY = { readOnly: true }

const REFUSALS: readonly Refusal[] = [
  { name: 'unknown keyspace', ...NO_KEYSPACE, isKeyspaceUnknown: true },
  { name: 'dropped keyspace', ...NO_KEYSPACE, steps: [drop] },
  {
    name: 'renamed keyspace',
    ...NO_KEYSPACE,
    steps: [drop, editShop({ action: 'undrop', as: 'old' })],
  },
  { name: 'no grant', code: 'CASSIO_FORBIDDEN', steps: [revoke] },
  { name: 'quota', code: 'CASSIO_QUOTA', of: 'grows', servesOthers: true, steps: [exceedQuota] },
  {
    name: 'read-only node',
    code: 'CASSIO_UNAVAILABLE',
    of: 'writes',
    servesOthers: true,
    node: READ_ONLY,
  },
  { name: "user's rate", code: 'CASSIO_OVERLOADED', steps: [useUpRate] },
  { name: 'overload', code: 'CASSIO_OVERLOADED', of: 'waits', steps: [makeBusy, overload] },
  {
    name: 'deadline',
    // A Redis client has set no deadline, and repeats a command only after TRYAGAIN.
    code: {
      SDK: 'CASSIO_TIMEOUT',
      Redis: 'CASSIO_OVERLOADED',
      HTTP: 'CASSIO_TIMEOUT',
      CQL: 'CASSIO_TIMEOUT',
    },
    of: 'waits',
    steps: [makeBusy],
  },
  { name: 'wrong clock', code: 'CASSIO_STAMP_AHEAD', steps: [breakClock] },
  { name: 'keyspace before grant', ...NO_KEYSPACE, steps: [revoke, drop] },
  {
    name: 'grant before read-only node',
    code: 'CASSIO_FORBIDDEN',
    node: READ_ONLY,
    steps: [revoke],
  },
]

async function connect(world: AccessWorld, isKeyspaceUnknown = false): Promise<Callers> {
  const { cluster } = world
  await editShop({ action: 'create' })(world)
  const tables = new TableWorld(cluster, { password: SECRET })
  // A read-only node would refuse the table too.
  const { settings } = contextOf(world)
  Object.assign(contextOf(world), { settings: { ...settings, readOnly: false } })
  await tables.run('CREATE TABLE shop.t (k text PRIMARY KEY)')
  Object.assign(contextOf(world), { settings })
  tables.close()
  await world.edit({ do: 'add-user', name: 'ann', rules: GRANTS })
  const { token } = await world.call<TokenAnswer>('token', { user: 'ann', ttlMs: 3_600_000 })
  const { access, keyspace, epoch } = contextOf(world)
  const name = isKeyspaceUnknown ? 'none' : 'shop'
  const id = isKeyspaceUnknown ? keyspaceId({ count: 9, number: 9 }) : keyspace.named(name).id
  // A user's handshake needs TLS, which `WireClient` lacks.
  const login = await access.logIn({ user: 'ann', password: token }, ORIGIN)
  jest.spyOn(access, 'rootLogin').mockReturnValueOnce(login)
  const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!, {
    secret: SECRET,
  })
  const redis = await RespClient.dial(cluster)
  await cluster.run(Promise.all([redis.ask('AUTH', token), redis.ask('SELECT', name)]))
  const driver = await tables.connect(0, { password: token })
  const cql = async () => driver
  return { cluster, wire, redis, cql, headers: bearer(token), keyspace: { name, id, epoch } }
}

function withCallers(
  { nodes = 1, node, isKeyspaceUnknown, steps = [] }: Partial<Refusal>,
  body: (callers: Callers) => Promise<void>,
): Promise<void> {
  return withAccess(
    async (world) => {
      const callers = await connect(world, isKeyspaceUnknown)
      for (const step of steps) await step(world)
      await body(callers)
    },
    { nodes, node: { respTimeoutMs: TIMEOUT_MS, ...node } },
  )
}

/** Sends requests one by one. @returns the outcome of each, and whether any node stored a cell. */
async function send(callers: Callers, requests: typeof REQUESTS) {
  const { cluster } = callers
  const stored = () =>
    cluster.contactPoints.map((_, i) => cluster.node(i).context.counters.cellsTaken).join()
  const outcomes: Record<string, string> = {}
  const writers: string[] = []
  for (const [name, , sendOne] of requests) {
    const before = stored()
    outcomes[name] = await sendOne(callers, name.replaceAll(' ', '-'))
    await cluster.advance(20)
    if (stored() !== before) writers.push(name)
  }
  return { outcomes, writers }
}

function outcomesOf(requests: typeof REQUESTS, code: Refusal['code']): Record<string, string> {
  const codeOf = (name: string) =>
    typeof code === 'string' ? code : code[name.split(' ')[0] as 'SDK']
  return Object.fromEntries(requests.map(([name]) => [name, codeOf(name)]))
}

const SERVABLE = REQUESTS.filter(([, traits]) => !traits.includes('onlyRefused'))
const GROWING = REQUESTS.filter(([, traits]) => traits.includes('grows'))

describe('guards', () => {
  test('guards: no refusal: each request is served, and stored cells show its writes', () =>
    withCallers({}, async (callers) => {
      const { outcomes, writers } = await send(callers, SERVABLE)
      expect(outcomes).toEqual(outcomesOf(SERVABLE, 'served'))
      expect(writers).toEqual(expect.arrayContaining(GROWING.map(([name]) => name)))
    }))

  test.each(REFUSALS)('guards: $name: one code in each protocol, and no write', (refusal) =>
    withCallers(refusal, async (callers) => {
      const { of, code, servesOthers } = refusal
      const refused = REQUESTS.filter(([, traits]) => of === undefined || traits.includes(of))
      expect(await send(callers, refused)).toEqual({
        outcomes: outcomesOf(refused, code),
        writers: [],
      })
      if (servesOthers !== true) return
      const others = SERVABLE.filter((request) => !refused.includes(request))
      expect((await send(callers, others)).outcomes).toEqual(outcomesOf(others, 'served'))
    }),
  )

  test('guards: a user above its rate on a busy node: refused without a wait', () =>
    withCallers({ steps: [useUpRate, makeBusy] }, async (callers) => {
      const wait = jest.spyOn(callers.cluster.node(0).context.coordinator.gate, 'wait')
      // EXEC is not refused for the rate, so it waits.
      const requests = REQUESTS.filter(([name]) => name !== 'Redis MULTI')
      const { outcomes } = await send(callers, requests)
      expect(outcomes).toEqual(outcomesOf(requests, 'CASSIO_OVERLOADED'))
      expect(wait).toHaveBeenCalledTimes(0)
    }))

  test('guards: reads of collections on a busy node: they hold no memory while they wait', () =>
    withCallers({ steps: [makeBusy] }, async ({ cluster, wire }) => {
      const { coordinator, transport } = cluster.node(0).context
      const params = { key: Buffer.from('hash'), level: 'QUORUM', name: 'hlen', args: [] }
      const ids = Array.from({ length: 32 }, (_, i) => i + 1)
      for (const id of ids) wire.call(id, 'collection-read', params)
      await cluster.advance(50)
      expect([coordinator.gate.waiting, transport.outputBudget.bytes]).toEqual([ids.length, 0])
      // The connection is still read, so that a client can renew its leases.
      wire.call(99, 'whoami')
      expect(await wire.answer(99, 100)).toMatch(/^result/)
      Object.assign(coordinator.gate, { inProgress: () => 0 })
      for (const id of ids) expect(await wire.answer(id)).toMatch(/^result/)
    }))

  test('guards: quota, also where requests are forwarded: no key gets a value', () =>
    withCallers({ nodes: 3, steps: [exceedQuota] }, async (callers) => {
      const { outcomes } = await send(callers, GROWING)
      expect(outcomes).toEqual(outcomesOf(GROWING, 'CASSIO_QUOTA'))
      // The round of a refused atomic operation stores a cell without a value.
      expect(await callers.cluster.run(callers.redis.ask('DBSIZE'))).toBe(0)
    }))

  test('guards: a node that stops: only the SDK is refused, because it has other nodes', () =>
    withCallers({}, async (callers) => {
      callers.cluster.node(0).context.isStopping = true
      const { outcomes, writers } = await send(callers, SERVABLE)
      const code = { SDK: 'CASSIO_CLOSED', Redis: 'served', HTTP: 'served', CQL: 'served' }
      expect(outcomes).toEqual(outcomesOf(SERVABLE, code))
      expect(writers.filter((name) => name.startsWith('SDK'))).toEqual([])
    }))

  test('guards: the cluster has not formed: one code in each protocol, and no write', async () => {
    const simulation = new Simulation({ seed: 1 })
    const members = ['127.0.0.1:9000', '127.0.0.2:9000', '127.0.0.3:9000']
    const { ports } = simulation.process('node', { host: '127.0.0.1' })
    const options = { listen: members[0]!, members, dataDirectory: '/data', partitionBits: 10 }
    const node = await simulation.run(startNode({ ...options, ports }))
    // Redis and HTTP wait for a node that has just started.
    await simulation.advance(6_000)
    const cluster = {
      simulation,
      contactPoints: members,
      node: () => node,
      run: simulation.run.bind(simulation),
      advance: simulation.advance.bind(simulation),
    } as unknown as SimulatedCluster
    const wire = await WireClient.connect(simulation, members[0]!)
    const redis = await RespClient.dial(cluster)
    const keyspace = { name: 'default', id: 0, epoch: 0 }
    const driverPorts = simulation.process('driver').ports
    const cql = () => loadClient().CqlConnection.open(driverPorts, parseAddress(members[0]!))
    expect(await send({ cluster, wire, redis, cql, headers: {}, keyspace }, REQUESTS)).toEqual({
      outcomes: outcomesOf(REQUESTS, 'CASSIO_UNAVAILABLE'),
      writers: [],
    })
    await simulation.run(node.close())
  })
})
