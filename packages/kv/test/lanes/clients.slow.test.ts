import { CassioClient } from '@cassiopeia/client'
import { type CqlEvent, loadClient } from '@cassiopeia/cql'
import { parseAddress } from '@cassiopeia/protocol'
import { byTier } from '../../../../test/tiers'
import { NodeView } from '../../../server/src/services/sql/node-view'
import { ask, linesOf } from '../../../server/test/protocols/http/http-client'
import {
  basic,
  grantOf,
  jsonOf,
  PASSWORD,
  ROOT,
  SECRET,
} from '../../../server/test/protocols/http/users-support'
import { insert, Reader, SCHEMA, stream } from '../../../server/test/services/sql/support'
import { LaneCluster } from './lane-cluster'

const node = { antiEntropy: false, secret: SECRET }
const RYAN = basic('ryan')

let lanes: LaneCluster
const run = <T>(work: Promise<T>) => lanes.cluster.run(work, 60_000)

async function connect(contact: string): Promise<CassioClient> {
  const ports = lanes.cluster.clientPorts()
  const client = new CassioClient({ contactPoints: [contact], ports, secret: SECRET })
  await run(client.connect())
  return client
}

describe('lanes: SQL and the SDK', () => {
  /** These two go to lane 1 of the first machine. */
  const send = (line: string, given: string | object, headers = ROOT) => {
    const [method, path] = line.split(' ')
    const body = typeof given === 'string' ? given : JSON.stringify(given)
    return ask(lanes.cluster, method!, path!, { headers, body, node: lanes.indexOf(0, 1) })
  }
  const subscribe = (sql: string, headers = ROOT, line = 'POST /v1/subscriptions') =>
    stream(lanes.cluster, line, sql, headers, lanes.indexOf(0, 1))

  beforeAll(async () => {
    lanes = await LaneCluster.start({ cores: [2, 2, 1], node })
    expect((await send('PUT /v1/schema', SCHEMA)).status).toBe(200)
  })
  afterAll(() => lanes.cluster.close())
  afterEach(() => jest.restoreAllMocks())

  test('a result of several pieces: it arrives whole, from the view of lane 0', async () => {
    const asked = jest.spyOn(NodeView.prototype, 'ask')
    const sql = 'SELECT hex(zeroblob(300000)) FROM (VALUES (1), (2), (3), (4))'
    const rows = linesOf(await send('POST /v1/queries', sql)).slice(1, -1)
    expect(rows).toEqual([1, 2, 3, 4].map((id) => ({ row: [id, ['0'.repeat(600_000)]] })))
    expect((await subscribe(sql)).lines().slice(1, -1)).toEqual(rows)
    const owners = asked.mock.contexts.map((view) => Reflect.get(view, 'node').settings.advertise)
    expect(owners).toEqual(['1.invalid:9001'])
  })

  test("a user's grants: they limit writes, and subscriptions end with them", async () => {
    const grants = ['read sql/wages/', 'read sql/items/', 'write sql/items/7'].map(grantOf)
    await send('POST /v1/users', { name: 'ryan', password: PASSWORD, grants })
    const wages = await subscribe('SELECT * FROM wages', RYAN)
    const items = await subscribe('SELECT id FROM items', RYAN)
    await send('PATCH /v1/users/ryan', { revoke: grants.slice(0, 1) })
    await send('POST /v1/transactions', 'INSERT INTO wages VALUES (1, 4711)')
    const write = (rows: string) =>
      send('POST /v1/transactions', `INSERT INTO items (id) VALUES ${rows}`, RYAN)
    expect(jsonOf(await write('(7), (8)'))).toMatchObject({ status: 403, applied: 'none' })
    expect((await write('(7)')).status).toBe(200)
    expect(jsonOf(await write('(7)')).constraint.kind).toBe('primary-key')
    expect((await send('GET /v1/subscriptions/unknown', '', RYAN)).status).toBe(404)
    const resumed = await stream(
      lanes.cluster,
      `GET /v1/subscriptions/${items.id}?from=0`,
      '',
      RYAN,
    )
    const again = await subscribe('', RYAN, `GET /v1/subscriptions/${items.id}?from=0`)
    await send('DELETE /v1/users/ryan', '')
    await lanes.cluster.advance(1_000)
    expect(wages.lines().slice(2)).toEqual([{ error: expect.stringContaining('sql/wages/') }])
    for (const lines of [items.lines().slice(2), resumed.lines(), again.lines()]) {
      expect(lines.map(Object.keys)).toEqual([['change'], ['error']])
    }
  })

  test('a user is removed while its write waits in lane 0: the write is refused', async () => {
    const grants = ['read sql/', 'write sql/'].map(grantOf)
    await send('POST /v1/users', { name: 'ann', password: PASSWORD, grants })
    const client = await connect('1.invalid:9002')
    const { ask: proceed } = NodeView.prototype
    let asked: Promise<unknown> | undefined
    jest.spyOn(NodeView.prototype, 'ask').mockImplementationOnce(async function (
      this: NodeView,
      ...args
    ) {
      await client.access.removeUser('ann')
      await lanes.cluster.simulation.sleep(100)
      const answer = proceed.apply(this, args)
      asked = answer
      return answer
    })
    await send('POST /v1/transactions', 'INSERT INTO items (id) VALUES (9)', basic('ann'))
    await expect(asked).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN', applied: 'none' })
    await run(client.disconnect())
  })

  test('lane 0 dies in a write: the outcome is unknown, the SDK moves, and HTTP waits', async () => {
    const { cluster } = lanes
    const client = await connect('1.invalid:9002')
    const reader = new Reader(client.sql.subscribe('SELECT id FROM items WHERE id > 10'))
    const byHttp = await subscribe('SELECT 1')
    jest.spyOn(NodeView.prototype, 'ask').mockImplementationOnce(async () => {
      await cluster.simulation.sleep(1)
      cluster.kill(0)
      return new Promise(() => {})
    })
    const write = async () => jsonOf(await send('POST /v1/transactions', 'DELETE FROM wages'))
    expect(await write()).toMatchObject({ status: 503, applied: 'unknown' })
    await run(insert(client, 11))
    expect(await write()).toMatchObject({ status: 503, applied: 'none' })
    expect(reader.rows).toEqual([{ id: 11 }])
    // Without an error line, the client subscribes again.
    expect([byHttp.wire.closed, byHttp.lines().length]).toEqual([true, 3])
    const restart = cluster.simulation.sleep(500).then(() => lanes.startLane(0, 0))
    expect(await write()).toHaveProperty('seen')
    await run(Promise.all([restart, client.disconnect()]))
  })

  test("a machine's address: it names a node, also if it is no contact point", async () => {
    const client = await connect('3.invalid:9000')
    expect((await run(client.status('2.invalid:9000'))).address).toMatch(/^2\.invalid:/)
    await run(client.disconnect())
  })

  test("blocked ports of lanes: the SDK outlasts its contact point by the machines' ports", async () => {
    await run(lanes.connected())
    // The links between the members stay.
    for (const machine of lanes.machines) machine.isFirewalled = true
    const client = await connect('3.invalid:9000')
    lanes.kill(2)
    for (const key of 'abcdefgh') expect(await run(client.increment(key))).toBe(1)
    await run(client.disconnect())
  })
})

test("lanes: HTTP without a secret: the machine's advertised name is a valid Host", async () => {
  await using own = await LaneCluster.found({ cores: [2], node: { replicationFactor: 1 } })
  const statusFor = async (Host: string) =>
    (await ask(own.cluster, 'GET', '/v1/keys/a', { headers: { Host } })).status
  expect([await statusFor('1.invalid:9000'), await statusFor('2.invalid:9000')]).toEqual([404, 421])
})

describe('lanes: CQL', () => {
  afterEach(() => lanes.cluster.close())

  async function driverAt(address: string) {
    const { CqlConnection, objectsOf } = loadClient()
    for (const index of lanes.machines[0]!.nodes) {
      lanes.cluster.machine(index).ports.network.resolve = async (host) => [`192.0.2.${host[0]}`]
    }
    const events: string[] = []
    const onEvent = (event: CqlEvent) => {
      if ('ip' in event) events.push(`${event.change} ${event.ip[3]}:${event.port}`)
    }
    const options = { password: SECRET, onEvent }
    const ports = lanes.cluster.clientPorts()
    const connection = await run(CqlConnection.open(ports, parseAddress(address), options))
    const query = async (text: string) => objectsOf(await run(connection.query(text)))
    const hosts = async () => {
      const rows = [
        ...(await query('SELECT rpc_address, rpc_port, host_id, tokens FROM system.local')),
        ...(await query('SELECT peer, native_port, host_id, tokens FROM system.peers_v2')),
      ]
      return rows.map((row) => Object.values(row).join(' ').replace('192.0.2.', '')).sort()
    }
    await hosts()
    await run(connection.register(['STATUS_CHANGE', 'TOPOLOGY_CHANGE']))
    return { events, query, hosts }
  }

  test.each(byTier([1], [1, 3]))(
    "a split at RF %i: machines stay as they were; a lane's port shows lanes",
    async (replicationFactor) => {
      lanes = await LaneCluster.start({ cores: [1, 1, 1], node: { ...node, replicationFactor } })
      const before = await (await driverAt('1.invalid:9000')).hosts()
      await run(lanes.restart(0, 2).then(() => lanes.connected()))
      const ofMachines = [await driverAt('1.invalid:9000'), await driverAt('1.invalid:9000')]
      const ofLanes = await driverAt('1.invalid:9002')
      await run(lanes.restart(1, 2).then(() => lanes.add(0, 1)))
      await lanes.cluster.advance(1_100)
      for (const { hosts, query, events } of ofMachines) {
        expect(await hosts()).toEqual(before)
        expect(await query('SELECT peer FROM system.peers')).toHaveLength(2)
        expect(events.splice(0).join()).not.toMatch(/NEW|REMOVED|:900[12]/)
      }
      const places = (await ofLanes.hosts()).map((host) => host.slice(0, 6))
      expect(places).toEqual(['1 9001', '1 9002', '2 9001', '2 9002', '3 9000'])
      expect(ofLanes.events).toContain('NEW_NODE 2:9002')
      for (const [lane, expected] of [[], ['DOWN 2:9000']].entries()) {
        lanes.cluster.kill(lanes.indexOf(1, lane))
        await lanes.cluster.advance(3_000)
        expect(ofMachines[0]!.events).toEqual(expected)
        expect(ofLanes.events.at(-1)).toBe(`DOWN 2:900${lane + 1}`)
      }
    },
  )
})
