import { CELL_STAMP_AT, MessageType } from '@cassiopeia/protocol'
import { nextReading, stampFloor } from '../../src/connection/stamp-floor'
import { World } from '../world'

const HOUR_MS = 3_600_000

/** Returns how far the floor of a repeated write lies above the time of its first attempt. */
async function floorAboveFirstAttempt(world: World, write: () => Promise<unknown>) {
  let firstMs: number | undefined
  let floorMs = 0
  for (const name of ['n1', 'n2', 'n3']) {
    world.node(name).script = (request) => {
      if (request.type !== MessageType.PUT) return false
      floorMs = request.cell.readUIntBE(CELL_STAMP_AT, 6)
      if (firstMs !== undefined) return false
      firstMs = world.process(name).ports.clock.wallMs()
      world.process(name).kill()
      return true
    }
  }
  await world.run(write)
  return floorMs - firstMs!
}

describe.each(['both', 'wall'] as const)('sleep, counted by clocks: %s', (clocks) => {
  async function sleep({ simulation }: World): Promise<void> {
    simulation.suspend(clocks)
    await simulation.advance(HOUR_MS)
    simulation.wake()
  }

  const schedules: Record<string, (world: World) => Promise<unknown>> = {
    'all nodes answer': async () => {},
    'a node has died before': async (world) => world.process('n3').kill(),
    'a node is silent afterwards': async (world) => world.process('n3').pause(),
    'a PONG is under way': (world) =>
      world.run(
        new Promise<void>((resolve) => {
          for (const node of world.all) node.onPing = resolve
        }),
      ),
  }

  test.each(Object.keys(schedules))(
    'sleep: %s: a repeated write gets a stamp just above its first attempt',
    async (name) => {
      const world = await World.make()
      const client = await world.connected()
      await world.simulation.advance(1_500)
      await schedules[name]!(world)
      await sleep(world)
      const aboveMs = await floorAboveFirstAttempt(world, () => client.set('k', 1))
      expect(aboveMs).toBeGreaterThan(0)
      expect(aboveMs).toBeLessThan(1_000)
    },
  )

  test('sleep: the first attempt reaches a node that is ahead and dies: the repeat is above it', async () => {
    for (const ahead of ['n1', 'n2', 'n3']) {
      const world = await World.make()
      world.process(ahead).skewClock(3_000)
      const client = await world.connected()
      await world.simulation.advance(1_500)
      await sleep(world)
      expect(await floorAboveFirstAttempt(world, () => client.set('k', 1))).toBeGreaterThan(0)
    }
  })
})

test('sleep: only slow answers afterwards: they replace a reading that is far too high', () => {
  const outdated = { ceilingMs: 1_000_000, atMs: 0, isOutdated: true } as const
  const hybridMs = 1_000_000 + HOUR_MS
  const reading = nextReading(outdated, hybridMs, 400, HOUR_MS)
  expect(stampFloor([reading], HOUR_MS)).toBe(hybridMs + 400)
})

test('sleep: the connections are forgotten meanwhile: the first calls get new ones', async () => {
  const world = await World.make()
  const client = await world.connected()
  world.clientProcess.pause()
  await world.simulation.advance(60_000)
  for (const { connection } of world.all.flatMap(({ sessions }) => sessions)) connection.pause()
  world.clientProcess.resume()
  await world.run(Promise.all([client.get('a'), client.set('b', 1)]))
})

test('sleep: a timer fires before the answers are read: the connections stay', async () => {
  const world = await World.make()
  const client = await world.connected()
  const lost = jest.fn()
  client.on('nodeLost', lost)
  for (const process of world.processes.values()) process.pause()
  const read = client.get('k', { timeoutMs: 60_000 })
  await world.simulation.advance(100)
  world.clientProcess.pause()
  await world.simulation.advance(12_000)
  world.clientProcess.resume()
  await world.simulation.advance(1)
  for (const process of world.processes.values()) process.resume()
  await world.run(read)
  expect(lost).not.toHaveBeenCalled()
})
