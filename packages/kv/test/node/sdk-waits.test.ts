import { AsyncLocalStorage } from 'node:async_hooks'
import type { LockLine } from '@cassiopeia/protocol'
import { withPrograms } from './sdk-programs'
import { connectClient, failure } from './support'

test.each(['before', 'during'])('waits: begun %s an outage, without a limit: outlast it', (when) =>
  withPrograms(async ({ cluster, one, two, sleep, cutOff }) => {
    const [first, standby] = [two.coordination, one.coordination]
    const held = await first.lead('leader', 'two')
    if (when === 'during') cutOff()
    const waits = Promise.all([
      standby.lead('leader', 'one', { ttlMs: 3_000 }),
      standby.gate('gate').pass(),
      standby.event('bell').next(),
      standby.barrier('barrier', 2),
      standby.once('once', () => 1),
    ])
    await sleep(500)
    cutOff()
    await sleep(12_000)
    cluster.heal()
    await sleep(10_000)
    await Promise.all([held.release(), first.gate('gate').open(), first.event('bell').signal()])
    await Promise.all([first.barrier('barrier', 2), waits])
    expect(await first.leader('leader')).toBe('one')
  }),
)

test('waits: cut off, with a limit or a signal: end on time, and leave the line later', () =>
  withPrograms(async ({ cluster, one, two, sleep, cutOff, timeOf }) => {
    const { coordination } = one
    const held = await two.coordination.lock('lock')
    const aborter = new AbortController()
    const standby = failure(coordination.lock('lock', { signal: aborter.signal }))
    await sleep(200)
    cutOff()
    const limit = { waitMs: 100 }
    const limited = Promise.all(
      [
        coordination.lock('other', limit),
        coordination.barrier('barrier', 2, limit),
        coordination.gate('gate').pass(limit),
        coordination.event('bell').next(limit),
        coordination.once('once', () => 1, limit),
        coordination.workers('workers').drain(limit),
      ].map(failure),
    )
    expect(await timeOf(limited)).toBeLessThan(1_200)
    for (const error of await limited) expect(error.code).toBe('CASSIO_TIMEOUT')
    aborter.abort()
    expect(await timeOf(standby)).toBeLessThan(300)
    expect((await standby).code).toBe('CASSIO_ABORTED')
    await sleep(11_000)
    cluster.heal()
    await sleep(8_000)
    await held.release()
    expect(await two.getMany(['lock', 'other'])).toEqual([undefined, undefined])
  }))

test('lock: a waiter stands still for longer than ttlMs: it gets a lock that lasts', () =>
  withPrograms(async ({ one, two, sleep, stall }) => {
    const first = await two.coordination.lock('lock')
    const waiting = one.coordination.lock('lock', { ttlMs: 2_000 })
    await sleep(500)
    await Promise.all([stall(2_500), first.release()])
    const held = await waiting
    await sleep(500)
    expect(held.signal.aborted).toBe(false)
  }))

test('lock and lease: no timer has run for ttlMs: a signal that was kept is aborted', () =>
  withPrograms(async ({ cluster, one, sleep }) => {
    const options = { ttlMs: 1_000 }
    const held = [await one.coordination.lock('lock', options), await one.lease('lease', options)]
    const [ofLock, ofLease] = held.map(({ signal }) => signal)
    const machine = cluster.simulation.processes.find(({ name }) => name === 'one')!
    machine.pause()
    await sleep(1_100)
    expect(ofLock!.aborted).toBe(true)
    expect(() => ofLease!.throwIfAborted()).toThrow('may be lost')
    machine.resume()
  }))

test.each([500, 5_000])(
  'once: a second caller works while the first is slow by %d ms: one result',
  (lateMs) =>
    withPrograms(async ({ cluster, one, two, sleep, cutOff }) => {
      const interrupted = async (): Promise<string> => {
        cutOff()
        await sleep(2_500)
        cluster.heal()
        await sleep(lateMs)
        return 'one'
      }
      const first = one.coordination.once('once', interrupted, { leaseMs: 2_000 })
      await sleep(100)
      const work = jest.fn(() => sleep(3_000).then(() => 'two'))
      const results = await Promise.all([first, two.coordination.once('once', work)])
      expect(work).toHaveBeenCalled()
      expect(results).toEqual(new Array(2).fill(lateMs === 500 ? 'one' : 'two'))
    }),
)

test('gate: opened for a moment: passes all who waited, and no later caller', () =>
  withPrograms(async ({ one, two, sleep }) => {
    const [keeper, gate] = [two.coordination.gate('gate'), one.coordination.gate('gate')]
    for (let round = 0; round < 2; round++) {
      const passing = Promise.all(Array.from({ length: 10 }, () => gate.pass({ waitMs: 3_000 })))
      await sleep(1_000)
      await keeper.open()
      await keeper.close()
      await passing
      expect((await failure(gate.pass({ waitMs: 500 }))).code).toBe('CASSIO_TIMEOUT')
    }
    // An earlier opening does not count when a new gate is closed for the first time.
    await two.del('gate')
    const waiting = failure(gate.pass({ waitMs: 1_000 }))
    await sleep(100)
    await keeper.close()
    expect((await waiting).code).toBe('CASSIO_TIMEOUT')
  }))

test("lock and lease: onLost runs in its caller's async context", () =>
  withPrograms(async ({ one }) => {
    const user = new AsyncLocalStorage<string>()
    const seen: unknown[] = []
    const onLost = () => void seen.push(user.getStore())
    await user.run('ann', () => one.coordination.lock('lock', { onLost }))
    await user.run('bo', () => one.lease('lease', { onLost }))
    await user.run('cy', () => one.lease('again', { onLost, retake: true }))
    await user.run('other', () => one.disconnect())
    user.disable()
    expect(seen).toEqual(['ann', 'bo', 'cy'])
  }))

test('lock: a waiter is removed and joins again: one that missed this does not remove it', () =>
  withPrograms(async ({ cluster, one, two, sleep, stall }) => {
    const three = await connectClient(cluster, { name: 'three' })
    const machine = cluster.simulation.processes.find(({ name }) => name === 'two')!
    const held = await three.coordination.lock('lock')
    const removed = one.coordination.lock('lock', { ttlMs: 3_000 })
    await sleep(100)
    const observer = two.coordination.lock('lock', { waitMs: 8_000 }).catch(() => {})
    await sleep(100)
    // `two` has seen the entry before its first heartbeat, and next sees the new entry.
    machine.pause()
    await stall(4_000)
    await sleep(100)
    const entries = async () =>
      (await three.get<LockLine>('lock'))!.entries.map(({ fence }) => fence)
    const before = await entries()
    machine.resume()
    await sleep(500)
    expect(await entries()).toEqual(before)
    await Promise.all([held.release(), observer.then((got) => got?.release())])
    await (await removed).release()
    await three.disconnect()
  }))

test('waits: the disk is full for a time: those without a limit outlast that', () =>
  withPrograms(async ({ cluster, one, two, sleep }) => {
    const { faults } = cluster.machine(0).disk
    faults.quotaBytes = 0
    const fill = async (): Promise<string> =>
      two.set('ballast', Buffer.alloc(500_000)).then(fill, ({ code }) => code)
    expect(await fill()).toBe('CASSIO_DISK_FULL')
    const tried = await failure(one.coordination.lock('lock', { waitMs: 0 }))
    expect(tried.code).toBe('CASSIO_DISK_FULL')
    const standby = one.coordination.lead('leader', 'one')
    await Promise.race([standby, sleep(3_000)])
    faults.clear()
    await standby
    expect(await two.coordination.leader('leader')).toBe('one')
  }))

test('once: a waiter dies: those behind it get the result without waiting for its turn', () =>
  withPrograms(async ({ cluster, one, two, sleep }) => {
    const work = jest.fn(() => sleep(300).then(() => 'done'))
    const first = two.coordination.once('once', work)
    await sleep(50)
    one.coordination.once('once', work).catch(() => {})
    await sleep(50)
    const last = two.coordination.once('once', work, { waitMs: 1_000 })
    const machine = cluster.simulation.processes.find(({ name }) => name === 'one')!
    machine.pause()
    expect(await Promise.all([first, last])).toEqual(['done', 'done'])
    expect(work).toHaveBeenCalledTimes(1)
    machine.resume()
  }))

test('lock: a semaphore and a barrier use its key: both wait, and the holder keeps it', () =>
  withPrograms(async ({ one, two: { coordination } }) => {
    await one.coordination.lock('lock')
    const limit = { waitMs: 50 }
    expect((await failure(coordination.semaphore('lock', 3, limit))).code).toBe('CASSIO_TIMEOUT')
    expect((await failure(coordination.barrier('lock', 2, limit))).code).toBe('CASSIO_TIMEOUT')
    expect((await failure(coordination.lock('lock', limit))).code).toBe('CASSIO_TIMEOUT')
  }))

test('event: its key is deleted during a wait: the next signal ends the wait', () =>
  withPrograms(async ({ one, two, sleep }) => {
    const event = two.coordination.event('bell')
    await event.signal('old')
    const next = one.coordination.event('bell').next({ waitMs: 2_000 })
    await sleep(50)
    await two.del('bell')
    await sleep(400)
    await event.signal('new')
    expect(await next).toEqual({ count: 1, details: 'new' })
  }))

test('waits: a time is a fraction, text or NaN: it counts as the caller means it', () =>
  withPrograms(async ({ one: { coordination }, timeOf }) => {
    await coordination.barrier('barrier', 1, { ttlMs: 1_500.5 })
    const held = await coordination.lock('lock', { ttlMs: '5000' as never })
    const next = coordination.lock('lock', { waitMs: Number.NaN })
    const limited = coordination.lock('lock', { waitMs: '200' as never })
    expect(await timeOf(limited)).toBeGreaterThanOrEqual(200)
    await Promise.all([held.release(), next])
  }))

test('lock and lease: other calls use up inFlightMax: the heartbeats are still sent', () =>
  withPrograms(async ({ cluster }) => {
    const busy = await connectClient(cluster, { name: 'busy', inFlightMax: 2 })
    const options = { ttlMs: 1_000 }
    const held = [await busy.coordination.lock('lock', options), await busy.lease('lease', options)]
    cluster.simulation.setDistance('busy', 'node-0', 30)
    const read = async (key: string): Promise<void> => {
      for (let i = 0; i < 20; i++) await busy.get(key)
    }
    await Promise.all(['a', 'b'].map(read))
    expect(held.map(({ signal }) => signal.aborted)).toEqual([false, false])
    await busy.disconnect()
  }))
