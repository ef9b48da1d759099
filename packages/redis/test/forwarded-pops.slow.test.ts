import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../test/tiers'
import { Forwarder } from '../../kv/src/replication/paxos/forwarder'
import { withCluster } from '../../kv/test/node/support'
import { withScene } from '../../kv/test/replication/paxos/home/home-scene'
import { createKeyspaces, editKeyspace } from '../../server/test/protocols/keyspace-support'
import { encodeRequest, RespClient } from './resp-client'

afterEach(() => jest.restoreAllMocks())

/** Lets workers empty the list `low`, and expects that each job is delivered once. */
async function drain(cluster: SimulatedCluster, workers: RespClient[], pop: string, count: number) {
  const jobs = Array.from({ length: count }, (_, i) => `job-${1_000 + i}`)
  await cluster.run(workers[0]!.ask('RPUSH', 'low', ...jobs))
  const taken: unknown[] = []
  const work = async (worker: RespClient) => {
    for (;;) {
      const answer = await worker.ask(...pop.split(' '))
      if (answer === null) return
      if (answer instanceof Error) throw answer
      taken.push([answer].flat(2).at(-1))
    }
  }
  await cluster.run(Promise.all(workers.map(work)), 20_000)
  expect(taken.sort()).toEqual(jobs)
}

deepTest.each(['BRPOP low 0.01', 'BRPOP high low 0.01'])(
  'resp: %s of many workers on three nodes: each job comes once, without an error',
  (pop) =>
    withCluster({ nodes: 3, seed: 2, node: { partitionBits: 10 } }, async (cluster) => {
      const workers: RespClient[] = []
      for (let i = 0; i < 12; i += 1) workers.push(await RespClient.dial(cluster, i % 3))
      await drain(cluster, workers, pop, 400)
    }),
)

test('resp: workers outside the home: each job comes once, without an error', () =>
  withScene(async (scene, cluster) => {
    const workers: RespClient[] = []
    for (let i = 0; i < 6; i += 1) workers.push(await scene.dial('west', i % 3))
    for (const pop of [
      'BRPOP high low 0.01',
      'BLMPOP 0.01 2 high low LEFT',
      'BRPOPLPUSH low busy 0.01',
    ]) {
      await drain(cluster, workers, pop, 30)
    }
  }))

deepTest.each([
  ['above the quota', 1],
  ['without a quota', 0],
])('resp: workers outside the home go while others pop, %s: no job is lost', (_, quotaBytes) =>
  withScene(async (scene, cluster) => {
    await createKeyspaces(cluster, 'shop')
    const [steady, leaving] = [[] as RespClient[], [] as RespClient[]]
    for (let i = 0; i < 6; i += 1) steady.push(await scene.dial('east', i % 3))
    for (let i = 0; i < 6; i += 1) leaving.push(await scene.dial('west', i % 3))
    const east = await scene.redis('east')
    await east('SELECT', 'shop')
    for (const worker of [...steady, ...leaving]) await cluster.run(worker.ask('SELECT', 'shop'))
    await east('RPUSH', 'low', ...Array.from({ length: 1_500 }, (_, i) => i))
    if (quotaBytes > 0) await editKeyspace(cluster, { action: 'change', name: 'shop', quotaBytes })
    await cluster.advance(5_000)
    expect(String(await east('SET', 'new', 1))).toMatch(quotaBytes > 0 ? /OOM/ : /OK/)
    let [taken, isOver] = [0, false]
    const work = async (worker: RespClient) => {
      for (; !isOver; await worker.ask('BLPOP', 'none', 0.03)) {
        if (Array.isArray(await worker.ask('BRPOP', 'low', 0.5))) taken += 1
      }
    }
    const working = Promise.all(steady.map(work))
    for (const worker of leaving) worker.write(encodeRequest(['BRPOP', 'low', 0]))
    await cluster.advance(20)
    for (const worker of leaving) worker.destroy()
    await cluster.advance(4_000)
    isOver = true
    await cluster.run(working)
    expect(taken + Number(await east('LLEN', 'low'))).toBe(1_500)
  }),
)

test('resp: BLPOP of 10,000 keys: an earlier key that is filled late goes first', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const keys = Array.from({ length: 10_000 }, (_, i) => `q${i}`)
    await cluster.run(other.ask('RPUSH', 'q9999', 'low'))
    const { keyService } = cluster.node(0).context
    const transact = keyService.transact.bind(keyService)
    jest.spyOn(keyService, 'transact').mockImplementationOnce(async (...given) => {
      await other.ask('RPUSH', 'q9998', 'high')
      return transact(...given)
    })
    expect(await cluster.run(worker.ask('BLPOP', ...keys, 0))).toEqual(['q9998', 'high'])
    expect(await cluster.run(worker.ask('BLPOP', 'more', ...keys, 0))).toEqual(['q9999', 'low'])
  }))

test('resp: a pop is forwarded: its answer is as usual, and it is undone if its client goes', () =>
  withScene(async (scene, cluster) => {
    const east = await scene.redis('east')
    const forwarded = jest.spyOn(Forwarder.prototype, 'runOnce')
    const list = ['RPUSH low job', 'LRANGE low 0 -1'] as const
    const sorted = ['ZADD low -inf job', 'ZRANGE low 0 -1 WITHSCORES'] as const
    const cases = [
      ['BLPOP high low 0', ...list],
      ['BLMPOP 0 1 low RIGHT COUNT 2', ...list],
      ['BZPOPMAX low 0', ...sorted],
      ['BZMPOP 0 2 high low MIN', ...sorted],
    ].map((lines) => lines.map((line) => line.split(' ')))
    for (const [pop, add, read] of cases) {
      const answers: unknown[] = []
      for (const datacenter of ['east', 'west']) {
        const worker = await scene.dial(datacenter)
        await cluster.run(worker.ask('HELLO', 3))
        await east(...add!)
        await cluster.advance(200)
        answers.push(await cluster.run(worker.ask(...pop!)))
      }
      expect(answers[1]).toEqual(answers[0])

      await east(...add!)
      await east('PEXPIRE', 'low', 3_600_000)
      const before = [await east(...read!), await east('PEXPIRETIME', 'low')]
      await cluster.advance(200)
      const worker = await scene.dial('west')
      forwarded.mockClear()
      worker.write(encodeRequest(pop!))
      await cluster.simulation.runUntil(() => forwarded.mock.results.some(({ value }) => value))
      await cluster.advance(20)
      worker.destroy()
      await cluster.advance(3_000)
      expect([await east(...read!), await east('PEXPIRETIME', 'low')]).toEqual(before)
      await east('DEL', 'low')
    }
  }))

test('resp: BLPOP: a key beyond the 20,000th fills just before the pop: takes from that key', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const keys = [...Array.from({ length: 20_000 }, (_, i) => `q${i}`), 'high', 'low']
    await cluster.run(other.ask('RPUSH', 'low', 'job'))
    const { keyService } = cluster.node(0).context
    const transact = keyService.transact.bind(keyService)
    jest.spyOn(keyService, 'transact').mockImplementationOnce(async (...given) => {
      await other.ask('RPUSH', 'high', 'job')
      return transact(...given)
    })
    expect(await cluster.run(worker.ask('BLPOP', ...keys, 0))).toEqual(['high', 'job'])
  }))
