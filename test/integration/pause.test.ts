import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CassioError } from '@cassiopeia/client'
import { HeldTime } from '../held-time'
import { byTier, deepTest } from '../tiers'
import { Cluster, memberIn } from './processes'
import { confinedTo } from './sockets'
import { Workload } from './workload'
import { Cleanup, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** The calls that must succeed before, during and after the stop. */
const CALLS = byTier(150, 600)

// The client's tests of reads and writes check in simulated time how long the detour takes.
describe('processes: SIGSTOP of one of three', () => {
  test('cluster: a node stopped under load: QUORUM goes around it, and no call fails (RF=3)', async () => {
    const cluster = await Cluster.start(cleanup)
    const [witness, , frozen] = cluster.nodes
    const workload = new Workload('paused')
    // One client begins at each node, one of them at the node that will be stopped.
    const clients = await Promise.all(
      cluster.addresses.map((address) => cluster.client({ contactPoints: [address] })),
    )
    for (const client of clients) workload.run(client, 3)
    await until('a warm start', () => workload.succeededSince(0) >= CALLS)
    const stoppedMs = performance.now()
    frozen!.pause()
    await until('the stopped node is suspected', async () => {
      const status = await clients[0]!.status(witness!.address)
      return memberIn(status, frozen!.address).state === 'suspected'
    })
    await until('calls while it is stopped', () => workload.succeededSince(stoppedMs) >= CALLS)
    // No call may depend on the node's return.
    await workload.untilPendingEnd()
    const resumedMs = performance.now()
    frozen!.resume()
    await cluster.untilWhole()
    await until('calls after it', () => workload.succeededSince(resumedMs) >= CALLS)
    const told = ['peer does not answer: it gets no requests', 'peer answers again']
    await until('its log tells of both', () => {
      const events = witness!.log.map(({ event }) => event)
      return told.every((event) => events.includes(event))
    })
    await workload.stop()

    expect(workload.failed).toEqual([])
    expect(workload.lies).toEqual([])
    for (const consistency of ['QUORUM', 'ALL'] as const) {
      await workload.verify(clients[0]!, consistency)
    }
    expect(workload.lies).toEqual([])
  })

  deepTest(
    'deadlines: requests that wait in a stopped node: are dropped when it resumes (RF=3)',
    async () => {
      const cluster = await Cluster.start(cleanup)
      const [witness, , frozen] = cluster.nodes
      const client = await cluster.client()
      const time = new HeldTime(confinedTo(frozen!.address))
      const trapped = await cluster.client({ contactPoints: [frozen!.address], ports: time.ports })
      const keys = Array.from({ length: 60 }, (_, i) => `late-${i}`)
      await client.setMany(
        keys.map((key) => [key, 'before']),
        { consistency: 'ALL' },
      )
      frozen!.pause()
      time.hold()
      // These writes wait in the stopped node's socket, so their outcome is unknown.
      const late = keys.map((key) => {
        const value = `${key}-late`
        return trapped.set(key, value, { timeoutMs: 400 }).then(
          () => 'acknowledged',
          (error: CassioError) => `${error.code} ${error.applied}`,
        )
      })
      // The client sends its calls at the end of the turn, and their deadline must not come first.
      await nextTurn()
      await nextTurn()
      time.release()
      expect(new Set(await Promise.all(late))).toEqual(new Set(['CASSIO_TIMEOUT unknown']))
      // Half of the keys are written again, through the others: some now, some many times.
      const rewritten = new Map<string, { value: string; stamp: string }>()
      for (const [i, key] of keys.entries()) {
        if (i % 2 === 1) continue
        for (let turn = 0; turn <= i % 3; turn += 1) {
          const value = `${key}-${turn}`
          const { stamp } = await client.set(key, value)
          rewritten.set(key, { value, stamp })
        }
      }
      const status = await client.status(witness!.address)
      const { heartbeat } = memberIn(status, frozen!.address)
      frozen!.resume()
      await cluster.untilWhole()
      // By its answer on the very same connection it has worked through what waited there.
      const own = await until('the resumed node answers', () => trapped.status(frozen!.address))
      expect(own.counters.expired).toBeGreaterThanOrEqual(keys.length)
      await until('some more of its heartbeats', async () => {
        const now = memberIn(await client.status(witness!.address), frozen!.address)
        return now.heartbeat > heartbeat + 5
      })
      for (const consistency of ['QUORUM', 'ALL'] as const) {
        for (const key of keys) {
          const expected = rewritten.get(key)?.value ?? 'before'
          expect([key, await client.get(key, { consistency })]).toEqual([key, expected])
        }
      }
      for (const [key, { stamp }] of rewritten) {
        expect((await client.explain(key)).winner).toBe(stamp)
      }
    },
  )
})
