import type { SimulatedCluster } from '@cassiopeia/server'
import { Watcher } from '../../../kv/src/replication/watch/watcher'
import { withCluster } from '../../../kv/test/node/support'
import { RespClient } from '../resp-client'

const three = { nodes: 3, seed: 1, node: { partitionBits: 10 } }
type Step = (cluster: SimulatedCluster) => unknown

afterEach(() => jest.restoreAllMocks())

async function subscribe(cluster: SimulatedCluster, channel: string) {
  const client = await RespClient.dial(cluster, 1)
  await cluster.run(client.ask('SUBSCRIBE', channel))
  return client
}

/** Node 0 publishes 20 messages during a fault. Returns what a subscriber of node 1 has seen. */
async function outcomeOf(begin: Step, faultMs: number, end: Step) {
  let outcome: unknown
  await withCluster(three, async (cluster) => {
    const listener = await subscribe(cluster, 'news')
    const sentinel = await subscribe(cluster, '+sentinel')
    const publishers: RespClient[] = []
    for (let i = 0; i < 20; i += 1) publishers.push(await RespClient.dial(cluster, 0))
    await begin(cluster)
    for (const publisher of publishers) {
      void publisher.ask('PUBLISH', 'news', 'text')
      await cluster.advance(faultMs / 20)
    }
    await end(cluster)
    await cluster.advance(15_000)
    let messages = 0
    for (const _ of publishers) void listener.next().then(() => messages++)
    await cluster.advance(1)
    outcome = listener.closed ? 'closed' : messages
    expect(sentinel.closed).toBe(false)
  })
  return outcome
}

const nothing: Step = () => {}
const cut: Step = (cluster) => cluster.partition([[0], [1, 2]])
const heal: Step = (cluster) => cluster.heal()
const restart: Step = (cluster) => cluster.run(cluster.restart(0))
const kill: Step = (cluster) => cluster.kill(0)
const cutOfReturn: Step = (cluster) => {
  kill(cluster)
  heal(cluster)
  return restart(cluster)
}

test.each<[string, Step, number, Step, unknown]>([
  ['the subscriber is paused', (c) => c.pause(1), 4_000, (c) => c.resume(1), 20],
  ['the sender is paused', (c) => c.pause(0), 4_000, (c) => c.resume(0), 20],
  ['a cut that TCP outlasts', cut, 3_000, heal, 20],
  ['the sender stops in order', nothing, 100, (c) => c.run(c.node(0).close()), 20],
  [
    'the sender is drained',
    nothing,
    100,
    (c) =>
      c.run(
        c.add().then(() => c.drain(0)),
        600_000,
      ),
    20,
  ],
  ['a long cut', cut, 11_500, heal, 'closed'],
  ['a cut without an end', cut, 1_000, nothing, 'closed'],
  ['the sender dies', nothing, 100, kill, 'closed'],
  ['the sender restarts after a cut', cut, 500, cutOfReturn, 'closed'],
])('resp: a subscriber, and %s: all messages or a disconnect', async (_, begin, ms, end, seen) => {
  expect(await outcomeOf(begin, ms, end)).toBe(seen)
})

test('resp: a client subscribes during a cut: disconnected only if a message was lost', async () => {
  for (const isLost of [true, false]) {
    await withCluster(three, async (cluster) => {
      const publisher = await RespClient.dial(cluster, 0)
      cut(cluster)
      await cluster.advance(15_000)
      const listener = await subscribe(cluster, 'news')
      if (isLost) await cluster.run(publisher.ask('PUBLISH', 'news', 'text'))
      heal(cluster)
      await cluster.advance(15_000)
      expect(listener.closed).toBe(isLost)
    })
  }
})

test('resp: keyspace notifications have a gap: only their subscribers are disconnected', () =>
  withCluster(three, async (cluster) => {
    const listeners = [
      await subscribe(cluster, '__keyevent@0__:set'),
      await subscribe(cluster, 'a'),
      await RespClient.dial(cluster, 1),
    ]
    await cluster.run(listeners[2]!.ask('CONFIG', 'SET', 'notify-keyspace-events', 'KEA'))
    await cluster.run(listeners[2]!.ask('PSUBSCRIBE', '[-+]sdown'))
    const { take } = Watcher.prototype
    jest.spyOn(Watcher.prototype, 'take').mockImplementationOnce(function (this: Watcher) {
      return { ...take.call(this), events: [{ type: 'gap', reason: 'planted' }] }
    })
    await cluster.run((await RespClient.dial(cluster, 0)).ask('SET', 'k', 'v'))
    await cluster.advance(1_000)
    expect(listeners.map(({ closed }) => closed)).toEqual([true, false, false])
  }))

test('resp: notifications are turned on after PSUBSCRIBE *: the subscriber gets them', () =>
  withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const [listener, writer] = [
      await RespClient.dial(cluster, 0),
      await RespClient.dial(cluster, 0),
    ]
    await cluster.run(listener.ask('PSUBSCRIBE', '*'))
    await cluster.run(writer.ask('CONFIG', 'SET', 'notify-keyspace-events', 'EA'))
    await cluster.run(writer.ask('SET', 'k', 'v'))
    expect(await cluster.run(listener.next())).toEqual(['pmessage', '*', '__keyevent@0__:set', 'k'])
  }))

test.each([
  ['another node is paused: each is reported once', [0], 12],
  ['no quorum confirms them: the subscriber is disconnected', [0, 2], 'closed'],
])('resp: keys expire while %s', (_, paused, seen) =>
  withCluster(three, async (cluster) => {
    const listener = await subscribe(cluster, '__keyevent@0__:expired')
    const writer = await RespClient.dial(cluster, 1)
    for (let i = 0; i < 12; i += 1) await cluster.run(writer.ask('SET', `k${i}`, 'v', 'PX', 2_000))
    await cluster.advance(1_000)
    for (const node of paused) cluster.pause(node)
    await cluster.advance(8_000)
    for (const node of paused) cluster.resume(node)
    await cluster.advance(10_000)
    let messages = 0
    for (let i = 0; i < 24; i += 1) void listener.next().then(() => messages++)
    await cluster.advance(1)
    expect(listener.closed ? 'closed' : messages).toBe(seen)
  }),
)

test('resp: another node stops and returns: only those who may miss an expiry are disconnected', () =>
  withCluster(three, async (cluster) => {
    const ofWrites = await subscribe(cluster, '__keyevent@0__:set')
    const stop: Step = () => cluster.run(cluster.node(0).close())
    const stopAndRestart: Step = async () => {
      await stop(cluster)
      await restart(cluster)
    }
    for (const step of [stop, restart, stopAndRestart]) {
      const ofExpiries = await subscribe(cluster, '__keyevent@0__:expired')
      await cluster.advance(5_000)
      expect(ofExpiries.closed).toBe(false)
      await step(cluster)
      await cluster.advance(5_000)
      expect([ofExpiries.closed, ofWrites.closed]).toEqual([true, false])
    }
  }))

test.each(['SET k v PX 300', 'INCR k|PEXPIRE k 300', 'SET k v'])(
  'resp: %s right after the key has expired: the expiry is reported, or the subscriber leaves',
  (lines) =>
    withCluster(three, async (cluster) => {
      const writer = await RespClient.dial(cluster, 0)
      const ask = (line: string) => cluster.run(writer.ask(...line.split(' ')))
      const writeAtExpiry = async (text: string) => {
        await cluster.advance(Number(await ask('PTTL k')) + 3)
        for (const line of text.split('|')) await ask(line)
        await cluster.advance(100)
      }
      await ask('SET k v PX 1000')
      const early = await subscribe(cluster, '__keyevent@0__:expired')
      await writeAtExpiry('SET k v PX 1000')
      expect(early.closed).toBe(true)
      // The node has now seen the write whose value expires next.
      const listener = await subscribe(cluster, '__keyspace@0__:k')
      await writeAtExpiry(lines)
      await ask('DEL k')
      await cluster.advance(500)
      const events: string[] = []
      while (!/del|closed/.test(events.join())) {
        events.push(
          String(await cluster.run(listener.next()))
            .split(',')
            .at(-1)!,
        )
      }
      expect(events.join()).toMatch(/^expired(,set)+,del$/)
    }),
)

test('resp: a subscription to events that are never sent: is refused', () =>
  withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const answerTo = async (line: string) =>
      String(await cluster.run((await RespClient.dial(cluster)).ask(...line.split(' '))))
    for (const name of ['0__:hset', '1__:lpush', '64__:set', '*__:expire', '0__:h*']) {
      expect(await answerTo(`PSUBSCRIBE __keyevent@${name}`)).toMatch(/never has messages/)
      expect(await answerTo(`SUBSCRIBE __keyevent@${name}`)).toMatch(/never has messages/)
    }
    for (const name of ['1__:set', '*__:expire*', '*']) {
      expect(await answerTo(`PSUBSCRIBE __keyevent@${name}`)).toMatch(/^psubscribe/)
    }
  }))
