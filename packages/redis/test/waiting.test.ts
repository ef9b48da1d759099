import type { SimulatedCluster } from '@cassiopeia/server'
import { SerialService } from '../../kv/src/replication/paxos/serial-service'
import { KeyService } from '../../kv/src/services/keys/key-service'
import { withCluster } from '../../kv/test/node/support'
import { encodeRequest, RespClient } from './resp-client'

/** A waiting command that has missed a change reads again 50 ms after its last read. */
const SOON_MS = 25
const NODE = { sync: 'periodic' } as const

/** @returns in how many of 12 tries the element took longer than `SOON_MS` to reach the worker. */
async function countLate(
  cluster: SimulatedCluster,
  wait: string,
  add: string,
  fromMs: number,
): Promise<number> {
  const [worker, source] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
  // A packet that the simulated network delays by up to 100 ms would look like a missed change.
  cluster.simulation.setLink({ tailProbability: 0 })
  const { clock } = cluster.machine(0).ports
  let late = 0
  for (let i = 0; i < 12; i += 1) {
    const taken = worker.ask(...wait.split(' '))
    await cluster.advance(fromMs + i / 4)
    await cluster.run(source.ask(...add.split(' ')))
    const addedMs = clock.monotonicMs()
    expect(JSON.stringify(await cluster.run(taken))).toContain('job')
    if (clock.monotonicMs() - addedMs > SOON_MS) late += 1
    await cluster.run(source.ask('DEL', 'q'))
    await cluster.advance(100)
  }
  return late
}

describe('resp: waiting', () => {
  // The simulated disks delay a few requests.
  test.each([
    ['BRPOP q other-1 other-2 other-3 0', 'RPUSH q job'],
    ['XREAD BLOCK 0 STREAMS q other-1 other-2 other-3 0 0 0 0', 'XADD q * job 1'],
  ])('resp: %s: an element comes during the first reads: is noticed soon', async (wait, add) => {
    await withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
      expect(await countLate(cluster, wait, add, 0)).toBeLessThan(3)
    })
  })

  test('resp: BRPOP: the push is passed on to another node: is noticed soon', async () => {
    const contended = jest.spyOn(SerialService.prototype, 'isContended').mockReturnValue(true)
    await withCluster({ nodes: 3, seed: 7 }, async (cluster) => {
      expect(await countLate(cluster, 'BRPOP q 0', 'RPUSH q job', 60)).toBeLessThan(3)
    }).finally(() => contended.mockRestore())
  })

  test('resp: BLPOP through a node whose own replica has missed the list: takes from it', async () => {
    await withCluster({ nodes: 3, seed: 2, node: NODE }, async (cluster) => {
      const [worker, source] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      cluster.partition([[0], [1, 2, 'redis']])
      await cluster.run(source.ask('RPUSH', 'q', 'job'))
      cluster.heal()
      expect(await cluster.run(worker.ask('BLPOP', 'q', 0.001))).toEqual(['q', 'job'])
    })
  })

  test('resp: BLPOP does not time out if only its own replica has missed a push', async () => {
    await withCluster({ nodes: 3, seed: 2, node: NODE }, async (cluster) => {
      const [worker, source] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      const taken = worker.ask('BLPOP', 'q', 0.3)
      await cluster.advance(30)
      cluster.partition([[0], [1]])
      await cluster.run(source.ask('RPUSH', 'q', 'job'))
      expect(await cluster.run(taken)).toEqual(['q', 'job'])
      cluster.heal()
    })
  })

  test.each([
    ['BLPOP high low 0', 'RPUSH KEY job'],
    ['BLMPOP 0 2 high low LEFT', 'RPUSH KEY job'],
    ['BZPOPMIN high low 0', 'ZADD KEY 1 job'],
  ])('resp: %s: both keys fill between its reads: takes from the first', async (wait, add) => {
    await withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
      const [worker, source] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      const { readInPlace } = KeyService.prototype
      const reads = jest.spyOn(KeyService.prototype, 'readInPlace')
      reads.mockImplementation(async function (this: KeyService, ...args) {
        if (String(args[0]) === 'low') {
          reads.mockRestore()
          for (const key of ['high', 'low']) await source.ask(...add.replace('KEY', key).split(' '))
        }
        return readInPlace.apply(this, args)
      })
      const ask = async () => ((await cluster.run(worker.ask(...wait.split(' ')))) as string[])[0]
      expect([await ask(), await ask()]).toEqual(['high', 'low'])
    })
  })

  test('resp: MULTI to EXEC in one piece: all answers are sent together', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const requests = [['MULTI'], ['SET', 'a', 1], ['INCR', 'b'], ['EXEC']]
      client.write(Buffer.concat(requests.map(encodeRequest)))
      expect(await cluster.run(client.next())).toBe('OK')
      const rest = Promise.all([client.next(), client.next(), client.next()])
      expect(await cluster.run(rest, 0.5)).toEqual(['QUEUED', 'QUEUED', ['OK', 1]])
    })
  })
})
