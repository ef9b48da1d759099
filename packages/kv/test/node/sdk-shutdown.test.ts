import type { CassioClient, Transaction } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { withPrograms } from './sdk-programs'
import { connectClient, failure } from './support'

const never = (): Promise<never> => new Promise(() => {})
const pairs = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, i) => [`${prefix}${i}`, i] as const)

test('disconnect: calls of several requests have begun: they finish, and new ones are refused', () =>
  withPrograms(async ({ one, two, sleep }) => {
    await one.setMany(pairs('old:', 3))
    await one.coordination.gate('gate').open()
    const lease = await one.lease('lease')
    const once = one.coordination.once('once', () => sleep(200).then(() => 'done'))
    await sleep(100)
    const calls = Promise.all([
      once,
      one.setMany(pairs('new:', 300)),
      one.getMany(pairs('none:', 300).map(([key]) => key)),
      one.update('quick', () => 1),
      one.update('slow', () => sleep(100).then(() => 2)),
      one.transaction(async (t) => t.set('sum', ((await t.get<number>('sum')) ?? 0) + 3)),
      one.deletePrefix('old:'),
      one.files.put('leek'),
      one.coordination.event('bell').signal(),
      one.coordination.gate('gate').close(),
      lease.set('leased', 1),
    ])
    const closing = one.disconnect()
    const late = [one.get('a'), one.update('a', () => 1), one.coordination.lock('a')].map(failure)
    await Promise.all([calls, closing])
    for (const error of await Promise.all(late)) expect(error.code).toBe('CASSIO_CLOSED')
    const keys = ['new:299', 'quick', 'slow', 'sum', 'old:2', 'gate', 'leased', 'once:once']
    expect(await two.getMany(keys)).toEqual([299, 1, 2, 3, undefined, false, undefined, undefined])
  }))

test.each(['release', 'disconnect'])('lock: %s with writes in flight: they come first', (how) =>
  withPrograms(async ({ one, two, sleep }) => {
    const held = await one.coordination.lock('lock')
    let done = 0
    const doneAtTakeover = two.coordination.lock('lock').then(() => done)
    await sleep(100)
    const writes: Promise<unknown>[] = [one.update('slow', () => sleep(100).then(() => 1))]
    for (let i = 0; i < 100; i++) writes.push(one.set('a', i), one.touch('a', { ttlMs: 60_000 }))
    for (const write of writes) void write.then(() => done++)
    await (how === 'release' ? held.release() : one.disconnect())
    expect(await doneAtTakeover).toBe(writes.length)
  }),
)

test("lock: taken and released inside an update's function: does not wait for that update", () =>
  withPrograms(async ({ one, timeOf }) => {
    const updating = one.update('a', async () => (await one.coordination.lock('lock')).release())
    expect(await timeOf(updating)).toBeLessThan(500)
  }))

test.each([
  ['update', 'abc'],
  ['update', 'aaa'],
  ['transaction', 'abc'],
  ['transaction', 'aaa'],
])('lock: functions of %s on the keys %s contend for it: none is stuck', (how, keys) =>
  withPrograms(async ({ one, sleep, timeOf }) => {
    const work = async (): Promise<number> => {
      const held = await one.coordination.lock('lock')
      await sleep(50)
      await held.release()
      return 1
    }
    const calls = Promise.all(
      [...keys].map(async (key, i) => {
        await sleep(20 * i)
        if (how === 'update') await one.update(key, work)
        else await one.transaction(async (t) => t.set(key, [await t.get(key), await work()]))
      }),
    )
    expect(await timeOf(calls)).toBeLessThan(1_500)
    await calls
  }),
)

test('lock: a write is queued behind a transaction that holds it: the release is not stuck', () =>
  withPrograms(async ({ one, sleep, timeOf }) => {
    const calls = Promise.all([
      one.transaction(async (t) => {
        await t.get('a')
        const held = await one.coordination.lock('lock')
        await sleep(100)
        await held.release()
      }),
      sleep(50).then(() => one.setMany([['a', 1]])),
    ])
    expect(await timeOf(calls)).toBeLessThan(1_000)
    await calls
  }))

test("lock: an update's function waits for an outer lock: the inner release is not stuck", () =>
  withPrograms(async ({ one, sleep, timeOf }) => {
    const outer = await one.coordination.lock('outer')
    const inner = await one.coordination.lock('inner')
    await sleep(10)
    const updating = one.update('a', async () => (await one.coordination.lock('outer')).release())
    await sleep(50)
    expect(await timeOf(inner.release().then(() => outer.release()))).toBeLessThan(500)
    await updating
  }))

/** Resolves to the value of 'a' that the next holder of 'lock' reads. */
async function readByNextHolder(client: CassioClient): Promise<unknown> {
  await client.coordination.lock('lock')
  return client.get('a')
}

test("lock: an older transaction's function still runs: the next holder sees the writes", () =>
  withPrograms(async ({ one, two, sleep }) => {
    const older = one.transaction((t) => t.get('a').then(() => sleep(600)))
    await sleep(5)
    for (const write of [() => one.set('a', 1), () => one.update('a', () => sleep(300))]) {
      const held = await one.coordination.lock('lock')
      const written = jest.fn()
      void write().then(written)
      await held.release()
      expect([written.mock.calls.length, await two.has('lock')]).toEqual([1, false])
    }
    await older
  }))

test('lock: a slow update outlasts timeoutMs, and another lock is awaited: the lock stays', () =>
  withPrograms(async ({ cluster, two, sleep }) => {
    const hasty = await connectClient(cluster, { name: 'hasty', timeoutMs: 300 })
    const other = await two.coordination.lock('other')
    const held = await hasty.coordination.lock('lock')
    const read = readByNextHolder(two)
    const updating = hasty.update('a', () => sleep(700).then(() => 1))
    await sleep(20)
    const waiting = hasty.coordination.lock('other')
    await held.release()
    expect(await read).toBe(1)
    await Promise.all([updating, other.release(), waiting])
    await hasty.disconnect()
  }))

test("lock: a transaction's function awaits its release: it commits before the next holder", () =>
  withPrograms(async ({ one, two }) => {
    const held = await one.coordination.lock('lock')
    const read = readByNextHolder(two)
    const write = async (t: Transaction): Promise<void> => {
      t.set('a', 1)
      await held.release()
    }
    await one.transaction(write, { timeoutMs: 600 })
    expect(await read).toBe(1)
  }))

test("lock: an update's function never returns: the lock is free after ttlMs", () =>
  withPrograms(async ({ one, two, sleep }) => {
    const held = await one.coordination.lock('lock', { ttlMs: 6_000 })
    void one.update('a', never)
    await held.release()
    await sleep(4_000)
    expect(await two.has('lock')).toBe(false)
  }))

test('lock: a long deletePrefix began before it: the release does not wait for that', () =>
  withPrograms(async ({ cluster, two, sleep, timeOf }) => {
    await two.setMany(pairs('old:', 40))
    const slow = await connectClient(cluster, { name: 'slow', inFlightMax: 4 })
    cluster.simulation.setDistance('slow', 'node-0', 20)
    const deleting = slow.deletePrefix('old:')
    await sleep(1)
    const held = await slow.coordination.lock('lock')
    expect(await timeOf(held.release())).toBeLessThan(200)
    expect(await timeOf(deleting)).toBeGreaterThan(200)
    await slow.disconnect()
  }))

test("disconnect: an update's function never returns: ends after timeoutMs", () =>
  withPrograms(async ({ one, two, sleep, timeOf }) => {
    await one.coordination.lock('lock')
    void one.update('a', never)
    await sleep(100)
    expect(await timeOf(one.disconnect())).toBeLessThan(5_500)
    expect(await two.has('lock')).toBe(false)
  }))

test('disconnect: callers wait or are joining: all end at once, and leave nothing', () =>
  withPrograms(async ({ one, two, sleep, timeOf }) => {
    const { coordination } = one
    const held = await two.coordination.lead('leader', 'two')
    const worker = await coordination.workers('workers').join()
    const waits: Promise<unknown>[] = [
      coordination.lead('leader', 'one'),
      coordination.barrier('barrier', 2),
      coordination.gate('gate').pass(),
      coordination.event('bell').next(),
    ]
    await sleep(500)
    waits.push(coordination.lock('lock'), one.lease('lease'))
    const errors = Promise.all(waits.map(failure))
    expect(await timeOf(one.disconnect())).toBeLessThan(200)
    for (const error of await errors) expect(error.code).toBe('CASSIO_CLOSED')
    await Promise.all([worker.asked, held.release()])
    for (const key of ['leader', 'barrier', 'lock', 'workers']) {
      expect([key, await two.get(key)]).toEqual([key, undefined])
    }
    expect(await two.leases()).toMatchObject([{ state: 'ended' }])
  }))

test('disconnect: onLost throws, or disconnects too: everything is released', () =>
  withPrograms(async ({ one, two }) => {
    const onLost = jest.fn((reason: Error) => {
      void one.disconnect()
      throw reason
    })
    const held = await one.coordination.lock('lock', { onLost })
    await (await one.lease('lease', { onLost, retake: true })).set('leased', 1)
    await one.disconnect()
    await held.release()
    expect(onLost).toHaveBeenCalledTimes(2)
    expect(await two.getMany(['lock', 'leased'])).toEqual([undefined, undefined])
  }))

test('disconnect: loops over a watch and a mirror end quietly; a later watch fails', () =>
  withPrograms(async ({ one }) => {
    const [watch, mirror] = [one.watch(), one.mirror('a')]
    await Promise.all([watch.started, mirror.ready])
    const changes = mirror.changes()
    await changes.next()
    const ends = Promise.all([watch.next(), changes.next()])
    await one.disconnect()
    expect(await ends).toMatchObject([{ done: true }, { done: true }])
    expect((await failure(one.watch().next())).code).toBe('CASSIO_CLOSED')
  }))

test('disconnect: a watch pauses between attempts: no timer stays', () =>
  withPrograms(async ({ cluster, one, sleep }) => {
    const refusal = new CassioError('CASSIO_REFUSED', 'not now')
    const calls = jest.spyOn(cluster.node(0), 'onClientCall').mockRejectedValue(refusal)
    const next = one.watch({ key: 'a' }).next()
    await sleep(20)
    expect(calls).toHaveBeenCalled()
    calls.mockRestore()
    await one.disconnect()
    // The timers of a paused process are counted when they come due.
    const machine = cluster.simulation.processes.find(({ name }) => name === 'one')!
    await sleep(1)
    machine.pause()
    await sleep(5_000)
    expect(machine.parkedEvents).toBe(0)
    expect((await next).done).toBe(true)
  }))
