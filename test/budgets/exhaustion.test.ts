import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { byTier, deepOnly, deepTest } from '../tiers'
import { Http2Caller, NativeCaller, RedisCaller, type Words } from './callers'
import { type Cost, MeasuredNode, MIB, times, unique } from './measured-node'

/** Ways in which one caller could exhaust a node. Each test prints what it has cost. */

const SECRET = 'a secret that is long enough for a cluster'
/** One client's share of the small budgets, or the memory for unread answers, and some slack. */
const SHARE_MIB_MAX = 32 + 12
const TURN_MS_MAX = 1_000

let node: MeasuredNode
let meter: () => Promise<Cost>

function useNode(secret?: string): void {
  beforeAll(async () => {
    // Only budgets may close connections here, however long a test takes.
    node = await MeasuredNode.start({ secret, handshakeTimeoutMs: 600_000 })
  })
  beforeEach(async () => {
    meter = await node.meter()
  })
  afterEach(() => node.disconnectAll())
  afterAll(() => node.close())
}

async function expectCost(mibMax: number, turnMsMax = TURN_MS_MAX): Promise<void> {
  await node.settle()
  const { mib, turnMs } = await meter()
  const { currentTestName } = expect.getState()
  process.stderr.write(`${Math.round(mib)} MiB, turn of ${turnMs} ms: ${currentTestName}\n`)
  expect(mib).toBeLessThan(mibMax)
  expect(turnMs).toBeLessThan(turnMsMax)
}

async function ask(...commands: readonly Words[]): Promise<string> {
  return (await RedisCaller.dial(node)).ask(...commands)
}

describe('budgets: without a login:', () => {
  useNode(SECRET)

  deepTest.each(['https', 'http'])(
    'unread pages by HTTP/2 (%s): the oldest are reset',
    async (scheme) => {
      const caller = await Http2Caller.dial(node, { isReading: false, scheme })
      await Promise.all(times(500, () => caller.ask('GET /')))
      await expectCost(20)
      expect(await (await Http2Caller.dial(node)).ask('GET /')).toBe(200)
    },
  )

  deepTest('unread pages by HTTP/1.1, in pipelines: few requests are parsed', async () => {
    const requests = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(2_000)
    for (let i = 0; i < 20; i += 1) (await node.dial()).pause().write(requests)
    await expectCost(20)
  })

  deepTest('300 connections of HTTP/2 for health checks: the oldest are closed', async () => {
    const callers: Http2Caller[] = []
    for (let i = 0; i < 300; i += 1) {
      const caller = await Http2Caller.dial(node)
      await caller.ask('GET /live')
      callers.push(caller)
    }
    const open = callers.map(({ session }) => !session.closed && !session.destroyed)
    expect([open.slice(0, 40).includes(true), open.slice(44).includes(false)]).toEqual([
      false,
      false,
    ])
  })
})

describe('budgets: with a login:', () => {
  useNode()

  deepTest('texts of script errors: only short first words are counted', async () => {
    const script = 'return {err = ARGV[1] .. " " .. string.rep("x", 2^20)}'
    await ask(...times(100, () => ['EVAL', script, 0, unique(20)]))
    await ask(...times(200, () => ['EVAL', 'return {err = ARGV[1] .. " x"}', 0, unique(8)]))
    await expectCost(16, 500)
  })

  deepTest('small scripts between other requests: each keeps only itself', async () => {
    const pair = () => [
      ['SCRIPT', 'LOAD', `--${unique(8)}`],
      ['SCRIPT', 'EXISTS', unique(4_000), unique(4_000)],
    ]
    await ask(...times(3_000, pair).flat())
    await expectCost(6)
  })

  test.each([
    ['SUBSCRIBE', byTier(110, 200), 16_000, 'subscribe to fewer channels'],
    ['PSUBSCRIBE', 100, 1_000, 'subscribe to fewer patterns'],
    ...deepOnly<[string, number, number, string]>(['WATCH', 200, 16_000, 'watch fewer keys']),
  ])('names given to %s: refused above a share', async (command, count, length, advice) => {
    const caller = await RedisCaller.dial(node)
    let answer = ''
    for (let i = 0; i < 30; i += 1) {
      answer = await caller.ask([command, ...times(count, () => unique(length))])
    }
    await expectCost(SHARE_MIB_MAX)
    expect(answer).toContain(advice)
  })

  deepTest('commands without arguments in MULTI: refused above a share', async () => {
    const caller = await RedisCaller.dial(node)
    await caller.queue([['MULTI'], ...times(400_000, () => ['PING'])])
    await expectCost(8)
    expect(await caller.exchange([['EXEC']], '\r\n')).toContain('EXECABORT')
  })

  deepTest(
    'large MULTIs of many connections: refused above the budget, small ones go on',
    async () => {
      const queue = [['MULTI'], ...times(15, () => ['SET', 'k', unique(MIB)])]
      let answer = ''
      for (let i = 0; i < 10; i += 1) answer = await (await RedisCaller.dial(node)).queue(queue)
      await expectCost(2 * SHARE_MIB_MAX)
      expect(answer).toContain(
        "may take 67108864 bytes; split the transaction, or raise the node's",
      )
      expect(await ask(['MULTI'], ['INCR', 'small'], ['EXEC'])).toContain('*1\r\n:1\r\n')
    },
  )

  deepTest('a subscriber of 60,000 channels leaves: short turns', async () => {
    const caller = await RedisCaller.dial(node)
    const name = () => `__keyspace@0__:${unique(8)}`
    await caller.ask(...times(60, () => ['SUBSCRIBE', ...times(1_000, name)]))
    meter = await node.meter()
    caller.socket.destroy()
    await expectCost(1, 100)
    while ((await ask(['PUBSUB', 'CHANNELS'])).includes('__keyspace')) await node.settle()
  })

  deepTest('subscribers that do not read: the slowest are disconnected', async () => {
    const channels = times(8, () => unique(8))
    for (const channel of channels) {
      const caller = await RedisCaller.dial(node)
      await caller.ask(['SUBSCRIBE', channel])
      caller.socket.pause()
    }
    const publisher = await RedisCaller.dial(node)
    const message = unique(MIB)
    for (let i = 0; i < 20; i += 1) {
      await publisher.ask(...channels.map((channel) => ['PUBLISH', channel, message]))
    }
    await expectCost(SHARE_MIB_MAX + 8)
  })

  test('a short request for the same large item many times: refused before it is made', async () => {
    await ask(['HSET', 'hash', 'f', unique(MIB)], ['SADD', 'set', unique(MIB)])
    const caller = await RedisCaller.dial(node)
    meter = await node.meter()
    const answer = await caller.ask(['HMGET', 'hash', ...times(300, () => 'f')])
    await caller.ask(['SRANDMEMBER', 'set', -300])
    await expectCost(8, 100)
    expect(answer).toContain('CASSIO_VALUE_TOO_LARGE')
  })

  test('large requests that never end: the node stops reading them', async () => {
    const part = Buffer.from(`*40\r\n${`$${MIB}\r\n${unique(MIB)}\r\n`.repeat(15)}`)
    const sockets = await Promise.all(times(16, () => node.dial()))
    const written = sockets.map((socket) => new Promise((resolve) => socket.write(part, resolve)))
    await Promise.any(written)
    for (let i = 0; i < 20; i += 1) await node.settle()
    // Memory grows in powers of two, of which the part that has not arrived is never touched.
    await expectCost(3 * 64)
    expect(await ask(['SET', 'small', 'v'])).toContain('+OK')
  })

  deepTest('unread lists of keys by HTTP/2: pages are read as memory allows', async () => {
    await ask(...times(8, (i) => ['SET', `page/${i}`, unique(MIB / 2)]))
    meter = await node.meter()
    const caller = await Http2Caller.dial(node, { isReading: false })
    const asked = times(100, () => caller.ask('GET /v1/keys?prefix=page/'))
    await Promise.all(asked.slice(0, 10))
    for (let i = 0; i < 20; i += 1) await node.settle()
    await expectCost(SHARE_MIB_MAX + 16)
  })

  test('watches with long keys: refused above the budget', async () => {
    const caller = await NativeCaller.dial(node)
    const watch = () => {
      const filter = { prefix: Buffer.from(unique(16_000)) }
      return caller.call('watch', {
        id: randomBytes(16).toString('hex'),
        filter,
        answered: 0,
        waitMs: 0,
      })
    }
    let answers: string[] = []
    for (let i = 0; i < 6; i += 1) answers = await Promise.all(times(200, watch))
    await expectCost(SHARE_MIB_MAX)
    expect(answers[0]).toMatch(/^CASSIO_OVERLOADED the \d+ watches/)
  })

  deepTest('calls that wait, with many empty objects: counted by their decoded size', async () => {
    const caller = await NativeCaller.dial(node)
    const terms = { feed: 'feed', waitMs: 10_000, more: times(200_000, () => ({})) }
    const waiting = times(10, async (i) => {
      await caller.call('sql-changes', { feed: `${i}`, answered: 0, waitMs: 0 })
      return caller.call('sql-changes', { ...terms, feed: `${i}`, answered: 1 })
    })
    const first = await Promise.race([...waiting, once(caller.socket, 'close')])
    await expectCost(SHARE_MIB_MAX)
    expect(first).toContain('send fewer large calls')
  })
})
