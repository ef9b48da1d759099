import type { Network } from '@cassiopeia/env'
import { CassioError, ERROR_CODES, MessageType } from '@cassiopeia/protocol'
import { clusterMap, World } from '../world'

/** A client of n1 whose connections are made by `dial`. */
function dialling(world: World, connectTimeoutMs: number, dial: Network['dial']) {
  const { ports } = world.clientProcess
  const network: Network = { listen: (at, accept) => ports.network.listen(at, accept), dial }
  const contactPoints = ['n1:9000']
  return world.client({ contactPoints, connectTimeoutMs, ports: { ...ports, network } })
}

describe('client: lifecycle', () => {
  it('client: no node listens: CASSIO_CONNECTION with a cause for each contact point', async () => {
    const world = await World.make({ nodes: [] })
    for (const name of ['n1', 'n2']) world.simulation.process(name)
    const client = world.client({ contactPoints: ['n1:9000', 'n2:9001'], connectTimeoutMs: 1_000 })
    const startMs = world.nowMs
    const error = await world.failure(client.connect())
    expect(world.nowMs - startMs).toBeGreaterThanOrEqual(1_000)
    expect(world.nowMs - startMs).toBeLessThan(1_100)
    expect(error).toMatchObject({ code: 'CASSIO_CONNECTION' })
    expect(error.causes).toEqual([
      { node: 'n1:9000', code: 'CASSIO_CONNECTION', message: 'n1:9000: ECONNREFUSED' },
      { node: 'n2:9001', code: 'CASSIO_CONNECTION', message: 'n2:9001: ECONNREFUSED' },
    ])
    expect(error.message).toContain('n1:9000: ECONNREFUSED; n2:9001: ECONNREFUSED')
  })

  it('client: one contact point of three: enough', async () => {
    const world = await World.make({ nodes: ['n2'] })
    for (const name of ['n1', 'n3']) world.simulation.process(name)
    const client = await world.connected()
    await world.run(client.set('k', 1))
  })

  it('client: a node that starts while we dial: is reached', async () => {
    const world = await World.make({ nodes: [] })
    world.cluster.map = clusterMap(['n1'])
    const client = world.client({ contactPoints: ['n1:9000'] })
    const connecting = client.connect()
    const startMs = world.nowMs
    await world.simulation.advance(1_500)
    await world.start('n1')
    await world.run(connecting)
    expect(world.nowMs - startMs).toBeLessThan(4_000)
  })

  it("client: a name's first address hangs: the next dial or connect tries another", async () => {
    const world = await World.make()
    world.process('n1').pause()
    const dial: Network['dial'] = ({ port }, handlers, tls, turn = 0) =>
      world.clientProcess.ports.network.dial({ host: `n${(turn % 3) + 1}`, port }, handlers, tls)
    await world.run(dialling(world, 6_000, dial).connect())
    const hasty = dialling(world, 1_000, dial)
    await world.failure(hasty.connect())
    await world.run(hasty.connect())
  })

  it('client: each dial takes six seconds: connects if connectTimeoutMs allows', async () => {
    const world = await World.make({ nodes: ['n1'] })
    const { network, timers } = world.clientProcess.ports
    const client = dialling(world, 12_000, (at, handlers) =>
      network.dial(at, { ...handlers, onOpen: () => timers.after(6_000, handlers.onOpen!) }),
    )
    await world.run(client.connect())
  })

  it('client: the process is blocked beyond connectTimeoutMs: connect still succeeds', async () => {
    const world = await World.make()
    const client = world.client()
    const connecting = client.connect()
    world.clientProcess.pause()
    await world.simulation.advance(6_000)
    world.clientProcess.resume()
    await world.run(Promise.all([connecting, client.set('k', 1)]))
  })

  it('client: a cluster that has not formed: asked until it has', async () => {
    const world = await World.make({ hasMap: false })
    const client = world.client()
    const connecting = client.connect()
    const writing = client.set('k', 1)
    const early = await world.failure(client.get('k', { timeoutMs: 100 }))
    expect(early).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    await world.simulation.advance(2_000)
    world.cluster.map = clusterMap(['n1', 'n2', 'n3'])
    await world.run(connecting)
    await world.run(writing)
  })

  it('client: a cluster that does not form: the error names the missing nodes', async () => {
    const world = await World.make({ hasMap: false })
    const client = world.client({ connectTimeoutMs: 1_500 })
    const connecting = client.connect()
    const waiting = client.set('k', 1, { timeoutMs: 100_000 })
    const startMs = world.nowMs
    const failures = Promise.all([connecting, waiting].map((each) => world.failure(each)))
    const [error, other] = await world.run(failures)
    expect(other).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
    expect(world.nowMs - startMs).toBeLessThan(1_550)
    expect(error).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    expect(error?.message).toContain('n3 is missing')
    const calls = world.all.flatMap((node) => node.ofType(MessageType.CALL)).length
    expect(calls).toBeLessThan(60)
  })

  it('client: connect after a failure: starts again, and so does a call', async () => {
    const world = await World.make({ nodes: [] })
    world.cluster.map = clusterMap(['n1'])
    const client = world.client({ contactPoints: ['n1:9000'], connectTimeoutMs: 500 })
    const waiting = client.connect().then(
      () => undefined,
      () => world.failure(client.get('k')),
    )
    const refused = await world.run(waiting)
    expect(refused).toMatchObject({ code: 'CASSIO_CONNECTION' })
    expect(await world.failure(client.connect())).toMatchObject({ code: 'CASSIO_CONNECTION' })
    await world.start('n1')
    await world.run(client.set('k', 1))
    await world.run(client.connect())
    expect(await world.run(client.get('k'))).toBe(1)
    await world.run(client.disconnect())
    const eventsBefore = world.simulation.eventCount
    await world.simulation.advance(60_000)
    expect(world.simulation.eventCount - eventsBefore).toBeLessThan(20)
  })

  it('client: a call after a failed connect: has its own timeout, not that of connect', async () => {
    const world = await World.make({ nodes: [] })
    world.cluster.map = clusterMap(['n1'])
    const client = world.client({ contactPoints: ['n1:9000'], connectTimeoutMs: 500 })
    await world.failure(client.connect())
    const writing = client.set('k', 1, { timeoutMs: 10_000 })
    writing.catch(() => {})
    await world.simulation.advance(3_000)
    const { ms } = await world.timed(() => world.failure(client.connect()))
    expect(ms).toBeLessThanOrEqual(550)
    await world.start('n1')
    await world.run(writing)
    await world.run(client.disconnect())
  })

  it('client: a node announces its stop: answers pending calls, and gets no new ones', async () => {
    const world = await World.make()
    const client = await world.connected()
    const node = world.node('n1')
    node.script = (request) => {
      request.answerLater(3_000)
      return true
    }
    const asked = client.status('n1:9000')
    await world.simulation.advance(10)
    const [session] = node.sessions
    await world.run(async () => session!.send(MessageType.LEAVING, Buffer.alloc(0)))
    await world.simulation.advance(10)
    const { ms, result } = await world.timed(() => client.status('n1:9000').catch((error) => error))
    expect(result).toMatchObject({ code: 'CASSIO_CLOSED', applied: 'none' })
    expect(ms).toBeLessThan(50)
    await world.run(client.setMany([1, 2, 3, 4, 5, 6].map((n) => [`k${n}`, n])))
    expect(node.ofType(MessageType.PUT)).toHaveLength(0)
    expect(await world.run(asked)).toMatchObject({ address: 'n1:9000' })
  })

  it('client: a node that stops and falls silent: a call that is sent once fails soon', async () => {
    const world = await World.make()
    const client = await world.connected()
    let session = world.node('n1').sessions[0]!
    for (const node of world.all) {
      node.script = (request) => {
        if (request.type !== MessageType.CALL || request.call.method !== 'members') return false
        session = request.session
        session.send(MessageType.LEAVING, Buffer.alloc(0))
        return true
      }
    }
    const change = client.members({ action: 'cancel' }, { timeoutMs: 100_000 })
    const failure = world.failure(change)
    await world.simulation.advance(100)
    world.simulation.cut('client', session.node.options.host)
    const startMs = world.nowMs
    expect(await failure).toMatchObject({ code: 'CASSIO_CONNECTION', applied: 'unknown' })
    expect(world.nowMs - startMs).toBeLessThan(15_000)
  })

  it('client: connect twice: one attempt', async () => {
    const world = await World.make()
    const client = world.client()
    expect(client.connect()).toBe(client.connect())
    await world.run(client.connect())
  })

  it('client: nodes that restart: reached again, with growing pauses in between', async () => {
    const world = await World.make({ nodes: ['n1'] })
    const client = await world.connected({ contactPoints: ['n1:9000'] })
    let dials = 0
    const { network } = world.clientProcess.ports
    const dial = network.dial.bind(network)
    network.dial = (address, handlers) => {
      dials += 1
      return dial(address, handlers)
    }
    world.process('n1').kill()
    await world.simulation.advance(20_000)
    expect(dials).toBeGreaterThan(10)
    expect(dials).toBeLessThan(30)
    await world.restart('n1')
    const { ms } = await world.timed(() => client.set('k', 1))
    expect(ms).toBeLessThan(2_100)
  })

  it('client: a node that accepts and closes at once: not dialled in a tight loop', async () => {
    const world = await World.make({ nodes: ['n1'] })
    let accepted = 0
    world.node('n1').onConnection = (connection) => {
      accepted += 1
      connection.setHandlers({ onData: () => {}, onClose: () => {} })
      connection.destroy()
      return true
    }
    const client = world.client({ contactPoints: ['n1:9000'], connectTimeoutMs: 10_000 })
    expect(await world.failure(client.connect())).toMatchObject({ code: 'CASSIO_CONNECTION' })
    expect(accepted).toBeLessThan(20)
  })

  it('client: a node that welcomes and leaves: not dialled in a tight loop', async () => {
    const world = await World.make({ nodes: ['n1', 'n2'] })
    await world.connected({ contactPoints: ['n2:9000'] })
    const node = world.node('n1')
    for (const session of node.sessions) session.connection.destroy()
    node.onHandshake = (type, message) => {
      const session = node.sessions[node.sessions.length - 1]!
      if (type === MessageType.WELCOME) {
        node.ports.timers.soon(() => session.connection.end())
      }
      return message
    }
    await world.simulation.advance(10_000)
    expect(node.sessions.length).toBeLessThan(20)
  })

  it('client: disconnect: finishes calls in flight, and refuses new ones', async () => {
    const world = await World.make()
    const client = await world.connected()
    for (const node of world.all) {
      node.script = (request) => {
        request.answerLater(30)
        return true
      }
    }
    const work = client.setMany([
      ['a', 1],
      ['b', 2],
    ])
    const closing = client.disconnect()
    expect(client.disconnect()).toBe(closing)
    const refused = await world.failure(client.get('a'))
    expect(refused).toMatchObject({ code: 'CASSIO_CLOSED', applied: 'none' })
    await world.run(closing)
    expect(await work).toHaveLength(2)
    expect(await world.failure(client.connect())).toMatchObject({ code: 'CASSIO_CLOSED' })
    const eventsBefore = world.simulation.eventCount
    await world.simulation.advance(60_000)
    // Only the ends of connections: no timer is left.
    expect(world.simulation.eventCount - eventsBefore).toBeLessThan(50)
  })

  it('client: disconnect with a node that never answers: done by the deadline', async () => {
    const world = await World.make()
    const client = await world.connected()
    for (const name of ['n1', 'n2', 'n3']) world.process(name).pause()
    const writing = client.set('k', 1, { timeoutMs: 700 })
    const { ms } = await world.timed(() =>
      Promise.all([client.disconnect(), writing.catch(() => {})]),
    )
    expect(ms).toBeLessThan(800)
  })

  it('client: disconnect while connecting: ends it', async () => {
    const world = await World.make({ hasMap: false })
    const client = world.client()
    const connecting = client.connect()
    await world.simulation.advance(100)
    const failure = world.failure(connecting)
    await world.run(client.disconnect())
    expect(await failure).toMatchObject({ code: 'CASSIO_CLOSED' })
  })

  it.each([true, false])(
    'client: writes wait for connect (forms: %s): disconnect waits',
    async (forms) => {
      const world = await World.make({ hasMap: forms })
      const client = world.client({ connectTimeoutMs: 60_000 })
      client.connect().catch(() => {})
      const writes = Promise.allSettled([client.set('a', 1), client.setMany([['b', 1]])])
      const { ms } = await world.timed(() => client.disconnect())
      expect(ms).toBeLessThan(6_000)
      expect((await writes).map(({ status }) => status === 'fulfilled')).toEqual([forms, forms])
    },
  )

  it('client: disconnect without connect, and twice: fine', async () => {
    const world = await World.make({ nodes: [] })
    const client = world.client()
    await client.disconnect()
    await client.disconnect()
  })

  it('client: await using: disconnects', async () => {
    const world = await World.make()
    const client = await world.connected()
    await world.run(client[Symbol.asyncDispose]())
    expect(await world.failure(client.get('k'))).toMatchObject({ code: 'CASSIO_CLOSED' })
  })

  it('client: a node that says goodbye: its reason is the cause', async () => {
    const world = await World.make({ nodes: ['n1'] })
    const client = await world.connected({ contactPoints: ['n1:9000'] })
    const node = world.node('n1')
    node.onHandshake = () => {
      throw new CassioError('CASSIO_OVERLOADED', 'too many connections')
    }
    for (const session of node.sessions) session.connection.destroy()
    await world.simulation.advance(500)
    const error = await world.failure(client.get('k', { timeoutMs: 200 }))
    // It runs, at that address: the usual advice would mislead.
    const advice = ERROR_CODES.CASSIO_OVERLOADED
    expect(error).toMatchObject({ code: 'CASSIO_CONNECTION', advice })
    expect(error.message).toContain('too many connections')
  })
})
