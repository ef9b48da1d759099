/** @jest-sandbox */
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { resolve } from 'node:path'
import { setInterval as every, setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { CassioClient } from '@cassiopeia/client'
import { CLIENT_DEADLINES } from '../../../../test/integration/world'
import { byTier, deepTest } from '../../../../test/tiers'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { type SimulatedCluster, startCluster } from '../../src'

const realSetTimeout = setTimeout
const realSetImmediate = setImmediate
/** Jest gives each test file a copy of `Date`, taken before any run. */
const today = () => new globalThis.Date()
const ONE = { nodes: 1, virtualDate: true, node: { partitionBits: byTier(10, 12) } }

const pause = (ms: number) => new Promise((done) => setTimeout(done, ms))

function runModule(script: string): Promise<{ stdout: string; stderr: string }> {
  const cwd = resolve(__dirname, '../../../..')
  return promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], { cwd })
}

/** Returns how much virtual time passes during the work. */
async function timeOf(cluster: SimulatedCluster, work: () => Promise<unknown>): Promise<number> {
  const beginMs = cluster.simulation.nowMs
  await cluster.run(work)
  return cluster.simulation.nowMs - beginMs
}

describe("a program's timers in a simulated cluster", () => {
  test.each<[string, () => Promise<unknown>]>([
    ['setTimeout', () => pause(20_000)],
    ['setTimeout after an await', () => Promise.resolve().then(() => pause(20_000))],
    ['timers/promises', () => sleep(20_000)],
    ['promisify', () => promisify(setTimeout)(20_000)],
    [
      'AbortSignal.timeout',
      () => sleep(60_000, 0, { signal: AbortSignal.timeout(20_000) }).catch(() => {}),
    ],
    [
      'setInterval',
      () =>
        new Promise((done) => {
          let calls = 0
          const timer = setInterval(() => ++calls === 4 && done(clearInterval(+timer)), 5_000)
        }),
    ],
    [
      'an interval of timers/promises',
      async () => {
        let calls = 0
        for await (const _ of every(5_000)) if (++calls === 4) break
      },
    ],
    [
      'a loop over the clocks',
      async () => {
        const [wallMs, monotonicMs] = [Date.now(), performance.now()]
        while (today().getTime() < wallMs + 20_000) await pause(100)
        expect(performance.now() - monotonicMs).toBe(20_000)
      },
    ],
  ])('timers: %s for 20 s: exactly that much virtual time passes', (_, work) =>
    withCluster(ONE, async (cluster) => expect(await timeOf(cluster, work)).toBe(20_000)),
  )

  test('timers: order, arguments, refresh and clear are as in Node', () =>
    withCluster(ONE, async (cluster) => {
      const log: unknown[] = []
      const cleared = await cluster.run(async () => {
        for (const name of ['a', 'b', 'c']) setTimeout((each) => log.push(each), 0, name)
        setImmediate(() => log.push('immediate'))
        const late = setTimeout(() => log.push('refreshed'), 10)
        setTimeout(() => log.push('d'), 12)
        await pause(5)
        late.refresh()
        return setTimeout(() => log.push('cleared'), 50)
      })
      clearTimeout(cleared)
      await cluster.advance(100)
      expect(log).toEqual(['immediate', 'a', 'b', 'c', 'd', 'refreshed'])
      expect([setTimeout === realSetTimeout, today().getFullYear() > 2025]).toEqual([true, true])
    }))

  test('timers: a program with an interval and dates: the seed replays it', async () => {
    const play = () =>
      withCluster(ONE, async (cluster) => {
        const client = await connectClient(cluster)
        const timer = await cluster.run(async () => {
          await client.set('code', today(), { expiresAtMs: Date.now() + 5_000 })
          return setInterval(() => void client.increment('beats'), 1_000)
        })
        await cluster.advance(10_500)
        clearInterval(timer)
        expect(await cluster.run(client.getMany(['code', 'beats']))).toEqual([undefined, 10])
      })
    expect((await play()).simulation.traceHash).toBe((await play()).simulation.traceHash)
  })

  test('timers: a program without any: the history is the same as with real ones', async () => {
    const play = (virtualTimers: boolean) =>
      withCluster({ virtualTimers }, async (cluster) => {
        const client = await connectClient(cluster)
        await cluster.run(() => client.set('k', 1))
      })
    expect((await play(true)).simulation.traceHash).toBe((await play(false)).simulation.traceHash)
  })

  test('timers: two clusters at a time: each program has its own time', async () => {
    const clusters = await Promise.all(
      [1, 2].map((seed) => startCluster({ ...ONE, simulated: true, seed })),
    )
    const count = (cluster: SimulatedCluster, ms: number) =>
      timeOf(cluster, async () => {
        for (let step = 0; step < 30; step += 1) await pause(ms)
      })
    const times = await Promise.all([count(clusters[0]!, 2_000), count(clusters[1]!, 3_000)])
    expect(times).toEqual([60_000, 90_000])
    for (const cluster of clusters) await cluster.close()
  })

  test("timers: a test runner's fake timers: they stay in charge", () =>
    withCluster({ nodes: 1 }, async (cluster) => {
      const onTimer = jest.fn()
      jest.useFakeTimers({ doNotFake: ['nextTick'] })
      try {
        await cluster.run(async () => void setTimeout(onTimer, 10))
        jest.advanceTimersByTime(10)
      } finally {
        jest.useRealTimers()
      }
      expect(onTimer).toHaveBeenCalled()
    }))
})

describe('tests that were written for real timers', () => {
  const withDefaults = (body: (cluster: SimulatedCluster) => Promise<void>) =>
    withCluster({ nodes: 1 }, body)

  test.each([0, 300])('dates: a run sleeps for %d ms: inside and outside agree', (ms) =>
    withDefaults(async (cluster) => {
      await cluster.advance(60_000)
      const beforeMs = Date.now()
      const insideMs = await cluster.run(async () => {
        if (ms > 0) await pause(ms)
        return today().getTime()
      })
      expect(insideMs).toBeGreaterThanOrEqual(beforeMs + ms)
      expect(insideMs).toBeLessThanOrEqual(Date.now())
    }),
  )

  test('dates: a deadline from outside is minutes away: a loop with pauses reaches it', () =>
    withDefaults(async (cluster) => {
      const deadlineMs = Date.now() + 180_000
      let pauses = 0
      const loop = async () => {
        for (; Date.now() < deadlineMs; pauses += 1) await pause(90_000)
      }
      await cluster.run(loop)
      expect([pauses, Date.now() < deadlineMs]).toEqual([2, true])
    }))

  test('dates: the test has mocked Date.now: the mock stays in charge', () =>
    withDefaults(async (cluster) => {
      const now = jest.spyOn(Date, 'now').mockReturnValue(5)
      const seen = cluster.run(() => pause(5_000).then(() => Date.now()))
      expect(await seen.finally(() => now.mockRestore())).toBe(5)
    }))

  test('timers: a time limit beside advance: it is real, and does not slow the cluster', () =>
    withDefaults(async (cluster) => {
      const onLimit = jest.fn()
      const advanced = cluster.advance(60_000)
      const limit = setTimeout(onLimit, 50_000)
      const beginMs = cluster.simulation.nowMs
      await new Promise(realSetImmediate)
      const firstTurnMs = cluster.simulation.nowMs - beginMs
      await advanced
      clearTimeout(limit)
      expect([onLimit.mock.calls, firstTurnMs > 1_000]).toEqual([[], true])
    }))

  test('timers: one outlives its run: it fires before a later real one', () =>
    withDefaults(async (cluster) => {
      const onTimer = jest.fn()
      await cluster.run(async () => void setTimeout(onTimer, 10))
      await new Promise(realSetImmediate)
      await pause(50)
      expect(onTimer).toHaveBeenCalledTimes(1)
      await cluster.advance(100)
      expect(onTimer).toHaveBeenCalledTimes(1)
    }))

  test("timers: Node's own functions clear them: that works, and harms no others", () =>
    withDefaults(async (cluster) => {
      const [onTimer, clear] = [jest.fn(), clearTimeout]
      const immediate = await cluster.run(async () => {
        clear(setTimeout(onTimer, 10))
        const started = setImmediate(() => {})
        await pause(20)
        return started
      })
      clearImmediate(immediate)
      await cluster.advance(100)
      expect(onTimer).not.toHaveBeenCalled()
    }))

  test('timers: a run throws, or returns no promise: the real functions are back', () =>
    withDefaults(async (cluster) => {
      for (const work of [() => JSON.parse('{'), async () => JSON.parse('{'), () => 1]) {
        await cluster.run(work as () => Promise<unknown>).catch(() => {})
        expect(setTimeout).toBe(realSetTimeout)
      }
    }))

  test('timers: the mock timers of node:test: they stay in charge', async () => {
    const script = `
      import { mock } from 'node:test'
      import { startCluster } from '@cassiopeia/server'
      const cluster = await startCluster({ nodes: 1, simulated: true })
      mock.timers.enable({ apis: ['Date'], now: 5 })
      const later = () => new Promise((done) => setTimeout(() => done(Date.now()), 5_000))
      if ((await cluster.run(later)) !== 5) process.exit(2)
      mock.timers.reset()
      mock.timers.enable({ apis: ['setTimeout'] })
      await cluster.run(async () => void setTimeout(() => process.exit(0), 60_000))
      mock.timers.tick(60_000)
      process.exit(1)`
    await runModule(script)
  })
})

describe('real waits in a simulated cluster', () => {
  /**
   * The cluster stops waiting after 3 s, or 1 s after another timer has ended. A busy machine can
   * stretch the waits below that far. They take 200 ms otherwise, paced or not.
   */
  const PACED_MS_MIN = 1_000

  /** Virtual time must not be ahead of real time for as long as the cluster promises to wait. */
  async function expectPaced(start: (cluster: SimulatedCluster) => Promise<unknown>) {
    await withCluster(ONE, async (cluster) => {
      const [virtualMs, realMs] = [cluster.simulation.nowMs, performance.now()]
      await start(cluster)
      const tookMs = performance.now() - realMs
      const leadMs = cluster.simulation.nowMs - virtualMs - tookMs
      if (tookMs < PACED_MS_MIN) expect(leadMs).toBeLessThan(50)
    })
  }

  test('real waits: a copy of setTimeout: virtual time keeps to real time', () =>
    expectPaced((cluster) => cluster.run(() => new Promise((done) => realSetTimeout(done, 200)))))

  test('real waits: a timer that began before run: the same', () =>
    expectPaced((cluster) => cluster.run(pause(200))))

  test("real waits: another timer ends first, as the test runner's may: the same", () =>
    expectPaced((cluster) => {
      realSetTimeout(() => {}, 20)
      return cluster.run(() => new Promise((done) => realSetTimeout(done, 200)))
    }))

  test('real waits: a file, a child process and HTTP: the same, and the date stays virtual', async () => {
    const server = createServer((_, response) => realSetTimeout(() => response.end('ok'), 100))
    await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await expectPaced((cluster) =>
      cluster.run(async () => {
        await readFile(__filename)
        await promisify(execFile)('sleep', ['0.1'])
        await new Promise((done) => require('node:http').get(url, { agent: false }, done))
        expect(today().getUTCFullYear()).toBe(2025)
      }),
    ).finally(() => server.close().closeAllConnections())
  })

  test('real waits: a real cluster is used inside run: it keeps the real time', async () => {
    const real = await startCluster({ nodes: 1, node: { partitionBits: 10 } })
    const client = new CassioClient({ contactPoints: real.contactPoints, ...CLIENT_DEADLINES })
    await withCluster(ONE, (cluster) =>
      cluster.run(async () => {
        await sleep(100_000)
        await client.connect()
        await client.set('k', 1, { ttlMs: 60_000 })
        expect(await client.ttl('k')).toBeLessThanOrEqual(60_000)
      }),
    ).finally(() => client.disconnect().then(() => real.close()))
  })

  deepTest(
    'real waits: in an ES module, and one of more than 3 s: virtual, and a warning',
    async () => {
      const script = `
      import { setTimeout as sleep } from 'node:timers/promises'
      import { startCluster } from '@cassiopeia/server'
      const copy = setTimeout
      const cluster = await startCluster({ nodes: 1, simulated: true })
      await cluster.run(() => sleep(100_000))
      await cluster.run(async () => copy(() => {}, 100_000))
      await cluster.advance(100_000)
      process.stdout.write(String(Math.floor(cluster.simulation.nowMs / 100_000)))
      setImmediate(() => process.exit())`
      const { stdout, stderr } = await runModule(script)
      expect([stdout, stderr]).toEqual(['2', expect.stringContaining('no longer waits for it')])
    },
  )
})
