import type { SimulatedCluster } from '@cassiopeia/server'
import { deepOnly } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { KeyWaiters } from '../src/watching/key-waiters'
import { RespClient } from './resp-client'

const three = { nodes: 3, seed: 1, node: { partitionBits: 10 } }
const ask = (client: RespClient, line: string) => client.ask(...line.split(' '))

async function dialAll(cluster: SimulatedCluster, nodes: readonly number[]) {
  const clients: RespClient[] = []
  for (const node of nodes) clients.push(await RespClient.dial(cluster, node))
  return clients
}

test.each([
  'BLPOP q 0.1',
  'MULTI|LRANGE q 0 0|LTRIM q 1 -1|EXEC',
  "EVAL redis.call('HSET','stats','last',1);return(redis.call('L'..'POP','q')) 1 q",
  ...deepOnly(
    'LPOP q',
    'BLPOP none q 0.1',
    'MULTI|RPOP q|EXEC',
    'MULTI|SORT q BY nosort LIMIT 0 1|LTRIM q 1 -1|EXEC',
    "EVAL local\tj=redis.call('lindex','q',0);redis.call('ltrim','q',1,-1);return(j) 1 q",
  ),
])('resp: %s on two nodes while the third is killed: no job is lost', (lines) =>
  withCluster(three, async (cluster) => {
    const workers = await dialAll(cluster, [1, 2, 1, 2])
    const jobs = Array.from({ length: 40 }, (_, i) => `job-${i + 10}`)
    for (const killMs of [60, 63, 66, 69]) {
      await cluster.run(workers[0]!.ask('RPUSH', 'q', ...jobs))
      const taken: unknown[] = []
      const work = async (worker: RespClient) => {
        for (;;) {
          const answers = await Promise.all(lines.split('|').map((line) => ask(worker, line)))
          const job = answers.flat(2).findLast((each) => !/^(OK|QUEUED)$/.test(String(each)))
          if (job === null || job === undefined) return
          taken.push(job)
        }
      }
      const working = Promise.all(workers.map(work))
      await cluster.advance(killMs)
      cluster.kill(0)
      await cluster.run(working, 60_000)
      expect(taken.sort()).toEqual(jobs)
      await cluster.run(cluster.restart(0))
      await cluster.advance(1_500)
    }
  }),
)

test.each([
  [
    'RPUSH q job',
    ['BLPOP q 0', 'BLMOVE q busy LEFT LEFT 0', 'BRPOP none q 0', 'BLMPOP 0 1 q LEFT'],
  ],
  ['ZADD q 1 job', ['BZPOPMIN none q 0', 'BZPOPMAX q 0', 'BZMPOP 0 1 q MIN COUNT 3']],
  [
    'XADD s * job 1',
    ['a', 'b', 'c'].map((name) => `XREADGROUP GROUP g ${name} BLOCK 0 STREAMS s >`),
  ],
])('resp: %s through any node: the blocked clients of one node take turns', (add, pops) =>
  withCluster(three, async (cluster) => {
    const producers = await dialAll(cluster, [0, 1])
    await cluster.run(ask(producers[0]!, 'XGROUP CREATE s g $ MKSTREAM'))
    const served: number[] = []
    for (const [i, pop] of pops.entries()) {
      const worker = await RespClient.dial(cluster, 0)
      const work = async () => {
        while (!((await ask(worker, pop)) instanceof Error)) served.push(i)
      }
      void work()
      await cluster.advance(17)
    }
    const turns = Array.from({ length: 6 * pops.length }, (_, turn) => turn % pops.length)
    for (const turn of turns.keys()) {
      await cluster.run(ask(producers[turn < pops.length ? 0 : 1]!, add))
      await cluster.advance(131)
    }
    expect(served).toEqual(turns)
  }),
)

test.each([
  ['BLPOP q 0', 1],
  ['BLPOP none q 0', 1],
  ['BLMOVE q busy LEFT LEFT 0', 1],
  ['BLPOP q 0|BLMOVE q busy LEFT LEFT 0|BLPOP none q 0', 1],
  ['BLPOP q 0|BLMOVE q busy LEFT LEFT 0|BLPOP none q 0', 50],
])('resp: one push for clients in %s, disks slowed %d times: served in order', (lines, factor) =>
  withCluster(three, async (cluster) => {
    const pops = lines.split('|')
    const jobs = Array.from({ length: 12 }, (_, i) => `job-${i}`)
    const answers: Promise<unknown>[] = []
    for (const i of jobs.keys()) {
      answers.push(ask(await RespClient.dial(cluster, 0), pops[i % pops.length]!))
      await cluster.advance(17)
    }
    const producer = await RespClient.dial(cluster, 1)
    for (const node of [0, 1, 2]) cluster.machine(node).disk.faults.slowFactor = factor
    await cluster.run(producer.ask('RPUSH', 'q', ...jobs))
    const served = await cluster.run(Promise.all(answers))
    expect(served.map((answer) => [answer].flat().at(-1))).toEqual(jobs)
  }),
)

test('resp: the element goes elsewhere while a client waits for its turn: it times out', () =>
  withCluster(three, async (cluster) => {
    const [older, newer, other] = await dialAll(cluster, [0, 0, 1])
    void ask(older!, 'BLMOVE q busy LEFT LEFT 0')
    await cluster.advance(20)
    const { popInTurn } = KeyWaiters.prototype
    const spy = jest.spyOn(KeyWaiters.prototype, 'popInTurn')
    spy.mockImplementation(async function (this: KeyWaiters, waiter, key, way, pop) {
      if (way === 'move') await cluster.simulation.sleep(120).then(() => ask(other!, 'DEL q'))
      return popInTurn.call(this, waiter, key, way, pop)
    })
    const answer = ask(newer!, 'BLPOP q 0.3')
    await cluster.run(ask(other!, 'RPUSH q a b'))
    expect(await cluster.run(answer, 1_000)).toBeNull()
    expect(spy.mock.calls.map(([, , way]) => way)).toContain('change')
    spy.mockRestore()
  }))

test('resp: a client pushes and pops in one pipeline: a client that waits gets the element', () =>
  withCluster(three, async (cluster) => {
    const [waiting, eager] = await dialAll(cluster, [0, 0])
    const first = ask(waiting!, 'BLPOP none q 1')
    await cluster.advance(20)
    const answers = [first, ask(eager!, 'RPUSH q token'), ask(eager!, 'BLPOP q 0.1')]
    expect(await cluster.run(Promise.all(answers))).toEqual([['q', 'token'], 1, null])
  }))

test('resp: an older client takes from another key: the element that was left is no timeout', () =>
  withCluster(three, async (cluster) => {
    const [older, newer, producer] = await dialAll(cluster, [0, 0, 1])
    const first = ask(older!, 'BLPOP high low 1')
    await cluster.advance(20)
    const push = "redis.call('rpush', 'high', 'a') redis.call('rpush', 'low', 'b')"
    await cluster.run(producer!.ask('EVAL', push, 2, 'high', 'low'))
    const answers = await cluster.run(Promise.all([first, ask(newer!, 'BLPOP low 0.001')]))
    expect(answers.flat()).toEqual(['high', 'a', 'low', 'b'])
  }))

test.each([0, 1])('resp: scripts of clients of node %d publish: in the order of commits', (node) =>
  withCluster(three, async (cluster) => {
    const [listener, rival, ...clients] = await dialAll(cluster, [2, 2, node, node, node, node])
    await cluster.run(ask(listener!, 'SUBSCRIBE versions'))
    const script = "return redis.call('publish', 'versions', redis.call('incr', KEYS[1]))"
    const work = async (client: RespClient) => {
      for (let i = 0; i < 30; i += 1) await client.ask('EVAL', script, 1, 'version')
    }
    // The rival makes some of the scripts run again.
    const compete = async () => {
      for (let i = 0; i < 30; i += 1) await ask(rival!, 'INCR version')
    }
    await cluster.run(Promise.all([compete(), ...clients.map(work)]), 60_000)
    const messages = await cluster.run(
      Promise.all(Array.from({ length: 120 }, () => listener!.next())),
    )
    const versions = messages.map((message) => Number((message as string[])[2]))
    expect(versions).toEqual(versions.toSorted((a, b) => a - b))
  }),
)
