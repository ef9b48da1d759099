import { cellValue } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { SerialService } from '../../../src/replication/paxos/serial-service'
import { Step, StepKind } from '../../../src/replication/paxos/steps/step'
import { withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'
import { askOwn } from './steps/steps'

afterEach(() => jest.restoreAllMocks())

const THREE = { nodes: 3, seed: 1, node: { sync: 'periodic' } } as const
const KEY = Buffer.from('n')

/** What each node's own replica has. */
function numbersOf(cluster: SimulatedCluster): Promise<number[]> {
  const numberOn = async (node: number) => {
    const { serial } = partsOf(cluster, node)
    const look = new Step(StepKind.look, 1, serial.partitionOf(KEY), KEY)
    const { cell } = await askOwn(serial.steps.parts.replica, look)
    return cell === undefined ? 0 : Number(cellValue(cell, 0).toString())
  }
  return Promise.all([0, 1, 2].map(numberOn))
}

async function dialAtAll(cluster: SimulatedCluster, node: number): Promise<RespClient> {
  const client = await RespClient.dial(cluster, node)
  await cluster.run(client.ask('CASSIO.CONSISTENCY', 'ALL'))
  return client
}

test('write at ALL: it meets increments: all replicas have it before the answer', async () => {
  await withCluster(THREE, async (cluster) => {
    const [counter, writer] = [await RespClient.dial(cluster), await dialAtAll(cluster, 1)]
    const runs = jest.spyOn(SerialService.prototype, 'run')
    const behind: number[] = []
    let isOver = false
    const count = async () => {
      while (!isOver) await counter.ask('INCR', KEY)
    }
    const write = async () => {
      for (let number = 1_000; number <= 60_000; number += 1_000) {
        const answer = await writer.ask('SET', KEY, number)
        const isBehind = (await numbersOf(cluster)).some((stored) => stored < number)
        if (answer !== 'OK' || isBehind) behind.push(number)
      }
      isOver = true
    }
    await cluster.run(Promise.all([count(), write()]))
    expect(runs.mock.calls.some(([, , , terms]) => terms?.written !== undefined)).toBe(true)
    expect(behind).toEqual([])
  })
})

test('write at ALL: a promise on one replica rejects it: it is not acknowledged', async () => {
  await withCluster(THREE, async (cluster) => {
    const writer = await dialAtAll(cluster, 0)
    await cluster.run(writer.ask('INCR', KEY))
    await cluster.advance(50)
    const { serial } = partsOf(cluster, 2)
    const { local } = serial.parts
    const ballot = Buffer.alloc(16, 0xff)
    const partition = serial.partitionOf(KEY)
    const promise = { partition, hash: 0, key: KEY, ballot, madeMs: 0 }
    jest.spyOn(local, 'promiseAbout').mockReturnValue(promise)
    jest.spyOn(local.promises, 'of').mockReturnValue(promise)
    const answer = await cluster.run(writer.ask('SET', KEY, 7))
    expect(String(answer)).toContain('fewer than 3 replicas')
    expect(await cluster.run(numbersOf(cluster))).toEqual([7, 7, 1])
  })
})
