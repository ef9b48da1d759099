import { CassioError, MessageType } from '@cassiopeia/protocol'
import type { FakeRequest } from '../fake-node'
import { clusterMap, World } from '../world'

const NAMES = ['n1', 'n2', 'n3', 'n4', 'n5']
const MOVE = { total: 3_072, done: 0, bytesPerSecond: 0, secondsLeft: -1, waiting: [] }

/** Maps that were asked for. */
function mapCalls(world: World): FakeRequest[] {
  const calls = world.all.flatMap((node) => node.ofType(MessageType.CALL))
  return calls.filter(({ call }) => call.method === 'map')
}

/** Has all nodes answer the call `members`; returns what they were asked. */
function serveMembers(world: World, serve: (request: FakeRequest) => void): unknown[] {
  const asked: unknown[] = []
  for (const node of world.all) {
    node.script = (request) => {
      if (request.type !== MessageType.CALL || request.call.method !== 'members') return false
      asked.push(request.call.params)
      serve(request)
      return true
    }
  }
  return asked
}

describe('client: a cluster whose members change', () => {
  it('a newer map is noticed within ten seconds, though no request is refused for the old one', async () => {
    const world = await World.make({ nodes: NAMES })
    world.cluster.map = clusterMap(['n1', 'n2', 'n3'])
    const client = await world.connected()
    world.cluster.map = clusterMap(NAMES, 2)
    for (let second = 0; second < 11; second += 1) {
      await world.run(client.get('k'))
      await world.simulation.advance(1_000)
    }
    expect(client.clusterMap().epoch).toBe(2)
    await world.run(client.setMany(NAMES.flatMap((name) => [1, 2, 3].map((n) => [name + n, n]))))
    expect(world.node('n5').ofType(MessageType.PUT).length).toBeGreaterThan(0)
  })

  it('an idle client asks for no map; a map that it has already is not sent', async () => {
    const world = await World.make()
    const client = await world.connected()
    await world.simulation.advance(100_000)
    const early = mapCalls(world)
    expect(early).toHaveLength(1)
    await world.run(client.get('k'))
    await world.simulation.advance(100_000)
    // Times of arrival cannot order the calls: each node's monotonic clock has its own origin.
    const asked = [...early, ...mapCalls(world).filter((call) => !early.includes(call))]
    const first = { knowsDatacenters: true }
    expect(asked.map(({ call }) => call.params)).toEqual([first, { ...first, epoch: 1 }])
  })

  it('all contact points leave while the client is idle: it uses the other members', async () => {
    const world = await World.make({ nodes: NAMES })
    world.cluster.map = clusterMap(['n1', 'n2', 'n3'])
    const client = await world.connected({ contactPoints: ['n1:9000'] })
    world.cluster.map = clusterMap(['n3', 'n4', 'n5'], 5)
    for (const name of ['n1', 'n2']) {
      world.process(name).kill()
      await world.simulation.advance(1_000)
    }
    world.process('n3').kill()
    await world.simulation.advance(1_000)
    const { ms } = await world.timed(() => client.set('k', 1))
    expect(ms).toBeLessThan(20)
    expect(client.clusterMap().epoch).toBe(5)
  })

  it('a member has left but still runs: answers pending calls, and is not used again', async () => {
    const world = await World.make({ nodes: NAMES })
    const client = await world.connected({ contactPoints: ['n5:9000', 'n1:9000'] })
    const [left] = [world.node('n5')]
    left!.script = (request) => {
      request.answerLater(100)
      return true
    }
    const writing = client.status('n5:9000')
    await world.simulation.advance(1)
    const { cluster } = left!.options
    Object.assign(left!.options, { cluster: { ...cluster } })
    cluster.map = clusterMap(NAMES.slice(0, 4), 2)
    await world.restart('n2')
    const { ms, result } = await world.timed(() => writing)
    expect(result).toMatchObject({ address: 'n5:9000' })
    expect(ms).toBeLessThan(150)
    // While a member is down contact points are dialled, too.
    world.process('n4').kill()
    await world.simulation.advance(5_000)
    const before = left!.requests.length
    for (let i = 0; i < 40; i += 1) await world.run(client.get(`key-${i}`))
    await world.run(async () => {
      for await (const _ of client.keys());
    })
    expect(left!.requests).toHaveLength(before)
  })

  it('a member says goodbye: its calls in flight are repeated elsewhere', async () => {
    const world = await World.make()
    const client = await world.connected()
    world.node('n1').script = () => {
      throw new CassioError('CASSIO_REFUSED', 'this node was removed at epoch 57')
    }
    const keys = Array.from({ length: 60 }, (_, n) => `key-${n}`)
    await world.run(client.setMany(keys.map((key) => [key, 1])))
    expect(await world.run(client.getMany(keys))).toEqual(keys.map(() => 1))
  })
})

describe('client: members', () => {
  it('asks for progress by default, and passes changes on', async () => {
    const world = await World.make()
    const client = await world.connected()
    const answer = { epoch: 2, move: MOVE }
    const asked = serveMembers(world, (request) => request.result(answer))
    expect(await world.run(client.members())).toEqual(answer)
    const change = { action: 'change', change: { add: ['n4:9000'] }, epoch: 1 } as const
    expect(await world.run(client.members(change))).toEqual(answer)
    expect(asked).toEqual([
      { action: 'progress' },
      { action: 'change', wish: { add: ['n4:9000'] }, epoch: 1 },
    ])
  })

  it("a refusal: keeps the node's message, and is not retried on another node", async () => {
    const world = await World.make()
    const client = await world.connected()
    const message = '10.0.0.5:9000 answers: drain it instead'
    const asked = serveMembers(world, (request) => {
      request.fault(new CassioError('CASSIO_REFUSED', message))
    })
    const change = { remove: ['10.0.0.5:9000'] }
    const error = await world.failure(client.members({ action: 'plan', change }))
    expect(error).toMatchObject({ code: 'CASSIO_REFUSED', message, applied: 'none' })
    expect(asked).toHaveLength(1)
  })

  it.each([
    ['progress', 2],
    ['change', 1],
    ['cancel', 1],
  ] as const)(
    '%s, and the node is lost before it answers: sent %i times',
    async (action, times) => {
      const world = await World.make()
      const client = await world.connected()
      let isFirst = true
      const asked = serveMembers(world, (request) => {
        if (!isFirst) request.result({ epoch: 2, move: null })
        else request.session.connection.destroy()
        isFirst = false
      })
      const outcome = await world.run(client.members({ action }).catch((error) => error))
      if (times === 1)
        expect(outcome).toMatchObject({ code: 'CASSIO_CONNECTION', applied: 'unknown' })
      else expect(outcome).toEqual({ epoch: 2, move: null })
      await world.simulation.advance(5_000)
      expect(asked).toHaveLength(times)
    },
  )

  it('a change with an outdated plan: fails immediately', async () => {
    const world = await World.make()
    const client = await world.connected()
    const asked = serveMembers(world, (request) => {
      request.fault(new CassioError('CASSIO_STALE_MAP', 'made at epoch 41, now it is 43'))
    })
    const change = { action: 'change', change: {}, epoch: 41 } as const
    const { ms, result } = await world.timed(() => client.members(change).catch((error) => error))
    const sent = { action: 'change', wish: {}, epoch: 41 }
    expect([result.code, ms < 20, asked]).toEqual(['CASSIO_STALE_MAP', true, [sent]])
  })

  it('a change that no node answers: waits, and says that it may have begun', async () => {
    const world = await World.make()
    const client = await world.connected()
    const asked = serveMembers(world, (request) => request.session.node.ports.timers)
    for (const node of world.all) node.onPing = () => {}
    const error = await world.failure(client.members({ action: 'change', change: {} }))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    expect(asked).toHaveLength(1)
  })

  it('a node of an older version: says so', async () => {
    const world = await World.make()
    const client = await world.connected()
    serveMembers(world, (request) => {
      request.fault(new CassioError('CASSIO_INVALID', 'there is no method "members"'))
    })
    const error = await world.failure(client.members())
    expect(error.message).toMatch(/older version, which has no call "members"/)
  })
})

it('client: members: `change`: nodes get it as the field `wish`', async () => {
  const change = { add: ['n4:9000'], replicationFactor: 3 }
  const world = await World.make()
  const asked = serveMembers(world, (request) => request.result({ epoch: 1, move: null }))
  const client = await world.connected()
  await world.run(client.members({ action: 'plan', change }))
  expect(asked).toEqual([{ action: 'plan', wish: change }])
})
