/**
 * What a request costs three nodes when nothing shares its messages and syncs. Each call of a
 * socket or a disk is a system call, and each asynchronous one is a hand-over to a thread. An idle
 * node wakes for each read of a socket, timer that fires, and hand-over. A turn is a further round
 * of the event loop without a wait.
 */
import { Link } from '../../packages/kv/src/base/transport/link'
import { connectClient, withCluster } from '../../packages/kv/test/node/support'

const REQUESTS = 200
const EVERY_MS = 20

const COUNTS = {
  set: { wakeUps: 6.3, systemCalls: 16.3, timers: 1, handOvers: 0.3, turns: 5 },
  get: { wakeUps: 4.1, systemCalls: 6.1, timers: 1, handOvers: 0.1, turns: 3 },
}
const IDLE_WAKE_UPS_A_SECOND_MAX = 30

afterEach(() => jest.restoreAllMocks())

test('lone requests: wake-ups, system calls, timers and hand-overs stay as listed', async () => {
  const node = { repairIntervalMs: 86_400_000 }
  await withCluster({ seed: 1, node, tuning: { 'disk.syncs-on-threads': 0 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const machines = [0, 1, 2].map((index) => cluster.machine(index).ports)
    const spyOn = (owner: object, name: string) =>
      jest.spyOn(owner as Record<string, () => void>, name)
    const fired = jest.fn()
    const spies = {
      reads: [spyOn(Link.prototype, 'receive')],
      writes: [spyOn(Link.prototype, 'push')],
      inline: machines.map(({ disk }) => spyOn(disk, 'performSync')),
      handOvers: machines.map(({ disk }) => spyOn(disk, 'perform')),
      turns: machines.map(({ timers }) => spyOn(timers, 'soon')),
      fired: [fired],
      timers: machines.map(({ timers }) => {
        const after = timers.after.bind(timers)
        return jest
          .spyOn(timers, 'after')
          .mockImplementation((ms, run) => after(ms, () => fired(run())))
      }),
    }
    const measure = async (work: (key: string) => unknown) => {
      jest.clearAllMocks()
      for (let i = 0; i < REQUESTS; i += 1) {
        await cluster.run(Promise.all([work(`key ${i}`), cluster.simulation.sleep(EVERY_MS)]))
      }
      const sum = (...names: (keyof typeof spies)[]) =>
        names.flatMap((name) => spies[name].flatMap(({ mock }): unknown[] => mock.calls)).length /
        REQUESTS
      return {
        wakeUps: sum('reads', 'fired', 'handOvers'),
        systemCalls: sum('reads', 'writes', 'inline', 'handOvers'),
        ...{ timers: sum('timers'), handOvers: sum('handOvers'), turns: sum('turns') },
      }
    }
    const set = (key: string) => client.set(key, 'value')
    await measure(set)
    await cluster.advance(60_000)
    await measure(set)
    const found = { set: await measure(set), get: await measure((key) => client.get(key)) }
    const idle = await measure(() => {})
    for (const verb of ['set', 'get'] as const) {
      const names = Object.keys(idle) as (keyof typeof idle)[]
      const own = names.map((name) => [name, expect.closeTo(found[verb][name] - idle[name], 0)])
      expect(COUNTS[verb]).toEqual(Object.fromEntries(own))
    }
    expect((idle.wakeUps * (1_000 / EVERY_MS)) / 3).toBeLessThan(IDLE_WAKE_UPS_A_SECOND_MAX)
    await cluster.run(client.disconnect())
  })
})
