import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepOnly } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { withScene } from '../../kv/test/replication/paxos/home/home-scene'
import {
  forwardAllAt,
  meetingNodeIn,
  partsOf,
} from '../../kv/test/replication/transactions/internals'
import { RespClient } from './resp-client'

const SCRIPT = "EVAL redis.call('INCR','pops');return(redis.call('LPOP',KEYS[1])) 1 q"
const ONE_HOME = {}
const THREE_HOMES = {
  datacenters: { east: 1, north: 1, west: 1 },
  latencyMs: 130,
  node: { home: 'east,north,west' },
}
/** The faults begin at even distances within this time, which covers a forwarded pop. */
const SPANS_MS = { 'one home': 100, 'three homes': 2_000 }
const MOMENTS = byTier(3, 16)

afterEach(() => jest.restoreAllMocks())

function leaderIn(cluster: SimulatedCluster): number {
  const nodes = cluster.contactPoints.map((_, node) => partsOf(cluster, node))
  return nodes.findIndex(({ serial }) => serial.forwarder.leaderOf(Buffer.from('q')) === undefined)
}

/** Sends the lines as a pipeline, and returns the job or the error in their replies. */
async function pop(worker: RespClient, lines: string): Promise<unknown> {
  const replies = await Promise.all(lines.split('|').map((line) => worker.ask(...line.split(' '))))
  return replies.flat(2).findLast((each) => !/^(OK|QUEUED)$/.test(String(each))) ?? null
}

test.each([
  ['LPOP q', 'one home', 'cut off'],
  [SCRIPT, 'three homes', 'cut off'],
  ...deepOnly(
    ['BLPOP none q 0.1', 'one home', 'cut off'],
    ['MULTI|LRANGE q 0 0|LTRIM q 1 -1|EXEC', 'one home', 'killed'],
    ['MULTI|RPOP q|EXEC', 'three homes', 'killed'],
    ['LPOP q', 'three homes', 'cut off'],
  ),
] as [string, keyof typeof SPANS_MS, string][])(
  'receipts: %s with %s, and the leader is %s: each job comes once',
  (lines, layout, fault) =>
    withScene(
      async (scene, cluster) => {
        const leader = leaderIn(cluster)
        const others = cluster.contactPoints.map((_, i) => i).filter((node) => node !== leader)
        const datacenter = cluster.nodesIn('west').includes(leader) ? 'north' : 'west'
        const workers = [await scene.dial(datacenter), await scene.dial(datacenter)]
        const jobs = ['a', 'b', 'c', 'd']
        for (let moment = 0; moment < MOMENTS; moment += 1) {
          expect(await cluster.run(workers[0]!.ask('RPUSH', 'q', ...jobs))).toBe(jobs.length)
          const taken: unknown[] = []
          const work = async (worker: RespClient) => {
            for (let job = await pop(worker, lines); job !== null; job = await pop(worker, lines)) {
              if (!(job instanceof Error)) taken.push(job)
            }
          }
          const working = Promise.all(workers.map(work))
          await cluster.advance(((moment + 0.5) / MOMENTS) * SPANS_MS[layout])
          if (fault === 'killed') cluster.kill(leader)
          else cluster.partition([[leader], others])
          await cluster.run(working, 120_000)
          expect([moment, taken.sort()]).toEqual([moment, jobs])
          if (fault === 'killed') await cluster.run(cluster.restart(leader))
          else cluster.heal()
          await cluster.advance(5_000)
        }
      },
      layout === 'one home' ? ONE_HOME : THREE_HOMES,
    ),
)

describe('receipts: one datacenter', () => {
  const withWorker = (
    body: (cluster: SimulatedCluster, worker: RespClient, meeting: number) => Promise<void>,
    node = {},
  ) =>
    withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10, ...node } }, async (cluster) => {
      const meeting = meetingNodeIn(cluster)
      const worker = await RespClient.dial(cluster, (meeting + 1) % 3)
      await cluster.run(worker.ask('RPUSH', 'q', 'a', 'b', 'c'))
      forwardAllAt(cluster, (meeting + 1) % 3)
      await body(cluster, worker, meeting)
    })

  test('the link breaks before the runner begins: the pop runs here, and never there', () =>
    withWorker(async (cluster, worker, meeting) => {
      const { transactions } = partsOf(cluster, meeting)
      const { run } = Object.getPrototypeOf(transactions)
      const late = jest.spyOn(transactions, 'run').mockImplementationOnce(async (...given) => {
        await cluster.simulation.sleep(1_000)
        return run.apply(transactions, given)
      })
      const popped = worker.ask('LPOP', 'q')
      await cluster.advance(50)
      const [runner, origin] = [cluster.machine(meeting), cluster.machine((meeting + 1) % 3)]
      cluster.simulation.resetConnections(runner, origin)
      expect(await cluster.run(popped, 500)).toBe('a')
      await expect(cluster.run(late.mock.results[0]!.value)).rejects.toThrow(/given the call up/)
      expect(await cluster.run(worker.ask('LRANGE', 'q', 0, -1))).toEqual(['b', 'c'])
    }))

  test('pops in a row: they share one receipt, which no scan shows', () =>
    withWorker(async (cluster, worker, meeting) => {
      const run = jest.spyOn(partsOf(cluster, meeting).transactions, 'run')
      for (const job of ['a', 'b']) expect(await cluster.run(worker.ask('LPOP', 'q'))).toBe(job)
      const [first, second] = run.mock.calls.map(([, keys]) => keys)
      expect(first).toHaveLength(2)
      expect(second).toEqual(first)
      expect(await cluster.run(worker.ask('KEYS', '*'))).toEqual(['q'])
    }))

  test('the answer exceeds the limit for values: the pop runs here', () =>
    withWorker(
      async (cluster, worker) => {
        const script = "return string.rep(redis.call('LPOP', KEYS[1]), 3000)"
        expect(await cluster.run(worker.ask('EVAL', script, 1, 'q'))).toBe('a'.repeat(3_000))
        expect(await cluster.run(worker.ask('LLEN', 'q'))).toBe(2)
      },
      { valueBytesMax: 2_048 },
    ))

  test('at feature level 9: a contended pop is not forwarded', () =>
    withWorker(
      async (cluster, worker, meeting) => {
        const run = jest.spyOn(partsOf(cluster, meeting).transactions, 'run')
        expect(await cluster.run(worker.ask('LPOP', 'q'))).toBe('a')
        expect(run).not.toHaveBeenCalled()
      },
      { featureLevelMax: 9 },
    ))
})
