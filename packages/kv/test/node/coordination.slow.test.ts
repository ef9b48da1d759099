import type { CassioClient, Held } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier } from '../../../../test/tiers'
import { SharedLine } from '../../../client/src/coordination/shared-line'
import { connectClient, failure, withCluster } from './support'

const NAMES = ['a', 'b', 'c', 'd']

function connectAll(cluster: SimulatedCluster): Promise<CassioClient[]> {
  return Promise.all(NAMES.map((name) => connectClient(cluster, { name })))
}

/** Runs `body` with some clients, each on a machine of its own. */
function withClients(
  seed: number,
  body: (cluster: SimulatedCluster, clients: CassioClient[]) => Promise<void>,
): Promise<unknown> {
  return withCluster(
    { nodes: 3, seed, node: { partitionBits: byTier(10, 12) } },
    async (cluster) => {
      const clients = await connectAll(cluster)
      await body(cluster, clients)
      await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
    },
  )
}

describe('coordination', () => {
  it('lock: one holder at a time, in order of arrival, with rising fences', async () => {
    await withClients(1, async (cluster, clients) => {
      const fences: bigint[] = []
      let holders = 0
      const work = clients.map(async (client, i) => {
        await cluster.simulation.sleep(i * 30)
        for (let round = 0; round < 5; round += 1) {
          const held = await client.coordination.lock('lock')
          holders += 1
          expect(holders).toBe(1)
          fences.push(held.fence)
          await cluster.simulation.sleep(20)
          holders -= 1
          await held.release()
        }
      })
      await cluster.run(Promise.all(work))
      expect(fences).toHaveLength(20)
      expect(fences).toEqual(fences.toSorted((a, b) => (a < b ? -1 : 1)))
      expect(new Set(fences).size).toBe(20)
      expect(await cluster.run(clients[0]!.has('lock'))).toBe(false)
    })
  })

  it('lock: a waiter is paused for a minute: it keeps waiting, and gets the lock', async () => {
    await withClients(9, async (cluster, [one, two]) => {
      const held = await cluster.run(one!.coordination.lock('lock'))
      const waiting = two!.coordination.lock('lock')
      waiting.catch(() => {})
      const program = cluster.simulation.processes.find(({ name }) => name === 'b')!
      await cluster.advance(1_000)
      // What it asks now is not answered before it goes on.
      for (const node of [0, 1, 2]) cluster.simulation.cut('b', `node-${node}`)
      await cluster.advance(1_000)
      program.pause()
      await cluster.advance(60_000)
      cluster.heal()
      program.resume()
      await cluster.advance(1_000)
      await cluster.run(held.release())
      const next = await cluster.run(waiting)
      expect(next.fence).toBeGreaterThan(held.fence)
      await cluster.run(next.release())
    })
  })

  it('lock: a holder dies or is cut off: it loses the lock, is notified, and its fence is refused', async () => {
    await withClients(2, async (cluster, [one, two]) => {
      const reasons: Error[] = []
      const options = { ttlMs: 2_000, onLost: (reason: Error) => reasons.push(reason) }
      const held = await cluster.run(one!.coordination.lock('lock', options))
      await cluster.run(one!.set('data', 1, { fence: held.fence }))
      const refused = await cluster.run(failure(two!.coordination.lock('lock', { waitMs: 500 })))
      expect(refused.code).toBe('CASSIO_TIMEOUT')
      cluster.partition([['a'], [0, 1, 2, 'b', 'c', 'd']])
      const next = await cluster.run(two!.coordination.lock('lock', { ttlMs: 2_000 }))
      expect(held.signal.aborted).toBe(true)
      expect(reasons).toHaveLength(1)
      expect(next.fence > held.fence).toBe(true)
      await cluster.run(two!.set('data', 2, { fence: next.fence }))
      cluster.heal()
      await cluster.advance(5_000)
      const late = await cluster.run(failure(one!.set('data', 3, { fence: held.fence })))
      expect(late).toMatchObject({ code: 'CASSIO_FENCED', applied: 'none' })
      expect(await cluster.run(two!.get('data'))).toBe(2)
      expect(next.signal.aborted).toBe(false)
      await cluster.run(next.release())
    })
  })

  it('readLock and semaphore: never more concurrent holders than the limit', async () => {
    await withClients(3, async (cluster, clients) => {
      const [one, two, three, four] = clients.map(({ coordination }) => coordination)
      const readers = await cluster.run(Promise.all([one!.readLock('rw'), two!.readLock('rw')]))
      let isWriting = false
      const writer = three!.lock('rw').then((held) => {
        isWriting = true
        return held
      })
      await cluster.advance(500)
      // Whoever comes after the writer waits for it.
      const late = await cluster.run(failure(four!.readLock('rw', { waitMs: 300 })))
      expect([late.code, isWriting]).toEqual(['CASSIO_TIMEOUT', false])
      for (const reader of readers) await cluster.run(reader.release())
      await cluster.run((await cluster.run(writer)).release())

      let most = 0
      let count = 0
      const visits = clients.flatMap((client) =>
        [1, 2].map(async () => {
          const held = await client.coordination.semaphore('seats', 3)
          count += 1
          most = Math.max(most, count)
          await cluster.simulation.sleep(100)
          count -= 1
          await held.release()
        }),
      )
      await cluster.run(Promise.all(visits))
      expect(most).toBe(3)
    })
  })

  it('lead, once, gate, event: waiters continue when it is their turn', async () => {
    await withClients(4, async (cluster, [one, two, three]) => {
      const held = await cluster.run(one!.coordination.lead('leader', 'one'))
      const heir = two!.coordination.lead('leader', 'two')
      expect(await cluster.run(three!.coordination.leader('leader'))).toBe('one')
      await cluster.run(held.release())
      const next: Held = await cluster.run(heir)
      expect(await cluster.run(three!.coordination.leader('leader'))).toBe('two')
      await cluster.run(next.release())
      expect(await cluster.run(three!.coordination.leader('leader'))).toBeUndefined()

      let times = 0
      const work = async () => {
        times += 1
        await cluster.simulation.sleep(50)
        return { times }
      }
      const results = await cluster.run(
        Promise.all([one!, two!, three!].map(({ coordination }) => coordination.once('job', work))),
      )
      expect(results).toEqual([{ times: 1 }, { times: 1 }, { times: 1 }])

      const gate = one!.coordination.gate('gate')
      const passing = two!.coordination.gate('gate').pass()
      const event = three!.coordination.event('event')
      const heard = two!.coordination.event('event').next()
      await cluster.advance(300)
      await cluster.run(gate.open())
      await cluster.run(passing)
      await cluster.run(gate.close())
      expect(await cluster.run(gate.isOpen())).toBe(false)
      expect(await cluster.run(event.signal({ version: 7 }))).toBe(1)
      expect(await cluster.run(heard)).toEqual({ count: 1, details: { version: 7 } })
    })
  })

  it('once: with ttlMs the work runs again after that time; without it, never', async () => {
    await withClients(8, async (cluster, [one, two]) => {
      let times = 0
      const work = () => ++times
      const keptMs = 5_000
      const askBoth = (ttlMs?: number) =>
        cluster.run(
          Promise.all([one!, two!].map((each) => each.coordination.once('job', work, { ttlMs }))),
        )
      expect(await askBoth(keptMs)).toEqual([1, 1])
      await cluster.advance(3_000)
      expect(await askBoth(keptMs)).toEqual([1, 1])
      await cluster.advance(keptMs)
      expect(await askBoth()).toEqual([2, 2])
      await cluster.advance(2 * keptMs)
      expect(await askBoth(keptMs)).toEqual([2, 2])
      const wrong = { ttlMs: 0 }
      await expect(one!.coordination.once('other', work, wrong)).rejects.toThrow(RangeError)
      expect(times).toBe(2)
    })
  })

  it('once: a worker dies: another takes over after leaseMs, however long the result lasts', async () => {
    await withClients(10, async (cluster, [one, two]) => {
      const options = { ttlMs: 86_400_000, leaseMs: 2_000 }
      one!.coordination.once('job', () => new Promise(() => {}), options).catch(() => {})
      await cluster.advance(500)
      cluster.partition([['a'], [0, 1, 2, 'b', 'c', 'd']])
      const done = two!.coordination.once('job', () => 'two', { ...options, waitMs: 10_000 })
      expect(await cluster.run(done)).toBe('two')
      cluster.heal()
    })
  })

  it('barrier: no party continues before all have arrived, in every round', async () => {
    await withClients(5, async (cluster, clients) => {
      const rounds = clients.map(() => 0)
      const work = clients.map(async (client, i) => {
        for (let round = 0; round < 4; round += 1) {
          await cluster.simulation.sleep(i * 40)
          rounds[i]! += 1
          await client.coordination.barrier('barrier', clients.length)
          expect(Math.min(...rounds)).toBeGreaterThan(round)
        }
      })
      await cluster.run(Promise.all(work))
    })
  })

  it('barrier: a wait fails and cannot leave: its retry does not pass alone', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const arrive = (client = one!) => client.coordination.barrier('barrier', 2, { waitMs: 2_000 })
      const first = failure(arrive())
      await cluster.advance(500)
      for (const index of [1, 2]) cluster.pause(index)
      const { applied } = await cluster.run(first)
      for (const index of [1, 2]) cluster.resume(index)
      await cluster.advance(3_000)
      expect((await cluster.run(failure(arrive()))).code).toBe('CASSIO_TIMEOUT')
      expect(applied).toBe('unknown')
      await cluster.run(Promise.all([arrive(), arrive(two)]))
    })
  })

  it('barrier: a party arrives as the other times out: both pass, or neither', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const passes = (client: CassioClient, key: string) =>
        client.coordination.barrier(key, 2, { waitMs: 100 }).then(
          () => true,
          () => false,
        )
      const outcomes = new Set<string>()
      for (let lateMs = 90; lateMs < 110; lateMs += 0.25) {
        const key = `barrier-${lateMs}`
        const second = cluster.simulation.sleep(lateMs).then(() => passes(two!, key))
        outcomes.add((await cluster.run(Promise.all([passes(one!, key), second]))).join())
      }
      expect([...outcomes].sort()).toEqual(['false,false', 'true,true'])
    })
  })

  it('barrier: a wait is aborted after its round has counted it: applied is unknown', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const end = new AbortController()
      const first = failure(one!.coordination.barrier('barrier', 2, { signal: end.signal }))
      await cluster.advance(500)
      cluster.partition([[NAMES[0]!], [0, 1, 2, NAMES[1]!]])
      await cluster.run(two!.coordination.barrier('barrier', 2))
      end.abort()
      cluster.heal()
      expect(await cluster.run(first)).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'unknown' })
    })
  })

  it('barrier: a wait is aborted while its join is unanswered: applied is unknown', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const other = two!.coordination.barrier('barrier', 2)
      await cluster.advance(500)
      const end = new AbortController()
      const { edit } = SharedLine.prototype
      const edits = jest.spyOn(SharedLine.prototype, 'edit')
      edits.mockImplementation(async function (this: SharedLine, given) {
        const stamp = await edit.call(this, given)
        if (!('arrive' in given)) return stamp
        edits.mockRestore()
        await other
        end.abort()
        throw new CassioError('CASSIO_TIMEOUT', 'the answer is lost', { applied: 'unknown' })
      })
      const late = failure(one!.coordination.barrier('barrier', 2, { signal: end.signal }))
      expect(await cluster.run(late)).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'unknown' })
    })
  })

  it('barrier: the signal has fired before the call: the caller is not counted', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const first = failure(one!.coordination.barrier('barrier', 2, { waitMs: 2_000 }))
      await cluster.advance(500)
      const second = failure(
        two!.coordination.barrier('barrier', 2, { signal: AbortSignal.abort() }),
      )
      expect(await cluster.run(second)).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'none' })
      expect((await cluster.run(first)).code).toBe('CASSIO_TIMEOUT')
    })
  })

  it('barrier: its key is deleted in a later round: the waiting party does not pass alone', async () => {
    await withClients(5, async (cluster, [one, two]) => {
      const arrive = (client = one!) => client.coordination.barrier('barrier', 2, { waitMs: 2_000 })
      await cluster.run(Promise.all([arrive(), arrive(two)]))
      const alone = failure(arrive())
      await cluster.advance(500)
      await cluster.run(two!.del('barrier'))
      expect((await cluster.run(alone)).code).toBe('CASSIO_TIMEOUT')
    })
  })

  it('workers: are asked to stop one by one, the oldest first; a dead one is skipped', async () => {
    await withClients(6, async (cluster, clients) => {
      const left: unknown[] = []
      const options = { ttlMs: 2_000 }
      const work = clients.map(async (client, i) => {
        await cluster.simulation.sleep(i * 50)
        const worker = await client.coordination.workers('workers').join(NAMES[i], options)
        await worker.asked
        await cluster.simulation.sleep(100)
        expect(left).toEqual(NAMES.slice(0, i))
        await worker.release()
      })
      await cluster.advance(1_000)
      const workers = clients[0]!.coordination.workers('workers')
      expect(await cluster.run(workers.names())).toEqual(NAMES)
      const onLeft = (name: unknown) => left.push(name)
      expect(await cluster.run(workers.drain({ onLeft }))).toBe(4)
      await cluster.run(Promise.all(work))
      expect(left).toEqual(NAMES)

      await cluster.run(clients[1]!.coordination.workers('workers').join('gone', options))
      cluster.partition([['b'], [0, 1, 2, 'a', 'c', 'd']])
      expect(await cluster.run(workers.drain())).toBe(1)
      cluster.heal()
      await cluster.advance(3_000)
    })
  })

  it('after lost answers and outages: no client is locked out, or waits for ever', async () => {
    await withClients(7, async (cluster, [one, two]) => {
      const gate = one!.coordination.gate('gate')
      for (const step of ['open', 'close', 'open'] as const) await cluster.run(gate[step]())
      expect(await cluster.run(gate.isOpen())).toBe(true)

      const worker = await cluster.run(one!.coordination.workers('work').join('one'))
      const held = await cluster.run(one!.coordination.lock('lock'))
      for (const node of [0, 1, 2]) cluster.pause(node)
      const given = failure(held.release())
      await cluster.advance(12_000)
      for (const node of [0, 1, 2]) cluster.resume(node)
      expect((await cluster.run(given)).code).toBe('CASSIO_TIMEOUT')
      // The nodes find each other again.
      await cluster.advance(2_000)
      await cluster.run(held.release())
      const next = await cluster.run(two!.coordination.lock('lock', { waitMs: 1_000 }))
      await cluster.run(next.release())
      const drained = two!.coordination.workers('work').drain()
      await cluster.run(worker.asked.then(() => worker.release()))
      expect(await cluster.run(drained)).toBe(1)
    })
  })
})
