import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../test/tiers'
import { Forwarder } from '../../kv/src/replication/paxos/forwarder'
import { withCluster } from '../../kv/test/node/support'
import { withScene } from '../../kv/test/replication/paxos/home/home-scene'
import { RespClient } from './resp-client'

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

test('resp: a pop is forwarded: its answer is as usual', () =>
  withScene(async (scene, cluster) => {
    const east = await scene.redis('east')
    const forwarded = jest.spyOn(Forwarder.prototype, 'runOnce')
    const list = 'RPUSH low job'
    const sorted = 'ZADD low -inf job'
    const cases = [
      ['BLPOP high low 0', list],
      ['BLMPOP 0 1 low RIGHT COUNT 2', list],
      ['BZPOPMAX low 0', sorted],
      ['BZMPOP 0 2 high low MIN', sorted],
    ].map((lines) => lines.map((line) => line.split(' ')))
    for (const [pop, add] of cases) {
      const answers: unknown[] = []
      for (const datacenter of ['east', 'west']) {
        const worker = await scene.dial(datacenter)
        await cluster.run(worker.ask('HELLO', 3))
        await east(...add!)
        await cluster.advance(200)
        answers.push(await cluster.run(worker.ask(...pop!)))
      }
      expect(answers[1]).toEqual(answers[0])
    }
    expect(forwarded.mock.results.filter(({ value }) => value)).toHaveLength(cases.length)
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
