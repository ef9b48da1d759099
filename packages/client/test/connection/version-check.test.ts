import { CassioError, type LevelBlocker, MessageType } from '@cassiopeia/protocol'
import { World } from '../world'

const ADVICE = expect.stringMatching(/Upgrade all nodes.*--feature-level-max/)

/** Nodes of 0.7.0 at feature level 8, whose 'status' names `blockers`, or fails with them. */
async function atLevel8(blockers: readonly LevelBlocker[] | CassioError): Promise<World> {
  const world = await World.make()
  world.cluster.map = { ...world.cluster.map!, featureLevel: 8 }
  for (const node of world.all) {
    node.script = (request) => {
      if (request.type !== MessageType.CALL || request.call.method !== 'status') return false
      if (blockers instanceof CassioError) request.fault(blockers)
      else request.result({ featureLevelBlockers: blockers })
      return true
    }
  }
  return world
}

function raiseLevel(world: World): void {
  world.cluster.map = { ...world.cluster.map!, epoch: 2, featureLevel: 9 }
}

test.each([
  ['0.1.0', undefined, 0],
  ['0.6.0', 8, 8],
  ['0.7.0', 5, 5],
])('client: nodes of %s that announce %s: refused at once', async (version, announced, level) => {
  const world = await World.make()
  for (const node of world.all) {
    node.onHandshake = (type, message) =>
      type === MessageType.WELCOME
        ? { ...(message as object), version, featureLevelMax: announced }
        : message
  }
  const error = await world.failure(world.client().connect())
  expect(error).toMatchObject({ code: 'CASSIO_PROTOCOL', advice: ADVICE })
  expect(error.message).toContain(`runs version ${version} at feature level ${level}, and this`)
  expect(world.nowMs).toBeLessThan(100)
  expect(world.all.flatMap((node) => node.requests)).toEqual([])
})

test.each([
  ['names the member', [{ address: 'n4:9000', reason: 'down' }], '8 (n4:9000 does not answer),'],
  ['may not ask why', new CassioError('CASSIO_FORBIDDEN', 'no grant'), 'feature level 8, and'],
] as const)(
  'client: a cluster is held at feature level 8: refused, and %s',
  async (_, why, says) => {
    const world = await atLevel8(why)
    const client = world.client()
    const error = await world.failure(client.connect())
    expect(error).toMatchObject({ code: 'CASSIO_PROTOCOL', advice: ADVICE })
    expect(error.message).toContain(says)
    expect(world.nowMs).toBeLessThan(100)

    raiseLevel(world)
    await world.run(client.set('key', 'value'))
  },
)

test('client: the feature level is about to rise: connect waits, and sends no write', async () => {
  const world = await atLevel8([])
  const client = world.client()
  const connecting = client.connect()
  const written = client.set('key', 'value')
  await world.simulation.advance(1_000)
  expect(world.all.flatMap((node) => node.ofType(MessageType.PUT))).toEqual([])
  raiseLevel(world)
  await world.run(Promise.all([connecting, written]))
})

test("client: the nodes' data is not migrated yet: connect waits, and keeps their advice", async () => {
  const world = await World.make()
  const advice = 'Start all nodes with this version.'
  for (const node of world.all) {
    node.script = (request) => {
      request.fault(new CassioError('CASSIO_UNAVAILABLE', 'the data is old', { advice }))
      return true
    }
  }
  const error = await world.failure(world.client({ connectTimeoutMs: 3_000 }).connect())
  expect(error).toMatchObject({ code: 'CASSIO_UNAVAILABLE', advice })
  expect(error.message).toMatch(/within 3s: .*the data is old/)
})
