import { CassioError } from '@cassiopeia/protocol'
import { withPrograms } from './sdk-programs'
import { failure } from './support'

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
