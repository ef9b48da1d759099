import { generationPrefix } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import type { SerialService } from '../../../src/replication/paxos/serial-service'
import { GenerationJudge } from '../../../src/services/collections/generation-judge'
import { withCluster } from '../../node/support'
import { askerOf, QUICK } from './support'

/** The nodes' own searches come too late to matter. */
const NODE = { ...QUICK, repairIntervalMs: 3_600_000, clockAheadMaxMs: 60_000 }

/** Judges the generation that a key has now. `between` runs before the second and third read. */
async function judgeOf(cluster: SimulatedCluster, key: string, passedMs?: () => number) {
  const { context, coordinator } = cluster.node(0)
  const { ports, stamper } = coordinator.shared
  const serial = coordinator.shared.serial as SerialService
  const header = await cluster.run(context.keyService.readLatest(Buffer.from(key)))
  return async (between: readonly (() => Promise<unknown>)[] = []) => {
    let reads = 0
    const paused =
      <Result>(read: (key: Buffer, deadlineMs: number) => Promise<Result>) =>
      async (...given: [Buffer, number]) => {
        await between[reads++ - 1]?.()
        return read.apply(serial, given)
      }
    const judge = new GenerationJudge({
      serial: {
        read: paused(serial.read),
        lookUpCell: paused(serial.lookUpCell),
        run: (...given) => serial.run(...given),
      },
      stamper: {
        get passedMs() {
          return passedMs?.() ?? stamper.passedMs
        },
      },
      clock: ports.clock,
      deadlineMs: () => ports.time.refresh() + 5_000,
    })
    return (await cluster.run(judge.judge(generationPrefix(Buffer.from(key), header!.bytes)))).state
  }
}

describe('generation judge', () => {
  test.each([1, 3])('%i nodes: renames between its reads: never dead while a key has it', (nodes) =>
    withCluster({ nodes, seed: 1, node: NODE }, async (cluster) => {
      const ask = await askerOf(cluster, nodes - 1)
      const client = await RespClient.dial(cluster, nodes - 1)
      const rename = (from: string, to: string) => () => client.ask('RENAME', from, to)
      await ask('SADD', 'a', 'x', 'y')
      await cluster.advance(200)
      const judge = await judgeOf(cluster, 'a')
      expect(await judge()).toBe('live')
      expect(await judge([rename('a', 'b')])).toBe('unknown')
      expect(await judge()).toBe('live')
      expect(await judge([rename('b', 'a'), rename('a', 'b')])).toBe('unknown')
      await ask('EVAL', "redis.call('renamenx', KEYS[1], KEYS[2])", 2, 'b', 'c')
      expect(await judge()).toBe('live')
      for (const line of ['MULTI', 'SADD c z', 'RENAME c d', 'SADD c new', 'RENAME d e', 'EXEC']) {
        await ask(...line.split(' '))
      }
      expect([await judge(), await ask('SCARD', 'e')]).toEqual(['live', 3])
      await ask('RENAME', 'c', 'e')
      expect([await judge(), await ask('SMEMBERS', 'e')]).toEqual(['dead', ['new']])
    }),
  )

  test('a script creates and renames a collection: it is live, and KEYS lists no first cell', () =>
    withCluster({ nodes: 1, seed: 2, node: NODE }, async (cluster) => {
      const ask = await askerOf(cluster)
      const script = `redis.call('sadd', 'a', 'x'); redis.call('rename', 'a', 'b')
        return redis.call('keys', '*')`
      expect(await ask('EVAL', script, 0)).toEqual(['b'])
      expect(await (await judgeOf(cluster, 'b'))()).toBe('live')
    }))

  test('a header has expired: it is dead only when that is certain, and then for every clock', () =>
    withCluster({ nodes: 3, seed: 3, node: NODE }, async (cluster) => {
      cluster.skewClock(1, -400)
      const [ask, slow] = [await askerOf(cluster), await askerOf(cluster, 1)]
      await ask('SADD', 'a', 'x')
      await ask('PEXPIRE', 'a', 1_000)
      await cluster.advance(200)
      const [judge, doubting] = [await judgeOf(cluster, 'a'), await judgeOf(cluster, 'a', () => 0)]
      expect(await judge()).toBe('live')
      await cluster.advance(850)
      expect([await ask('EXISTS', 'a'), await slow('EXISTS', 'a')]).toEqual([0, 1])
      expect(await doubting()).toBe('live')
      expect(await judge()).toBe('dead')
      expect(await slow('PERSIST', 'a')).toBe(0)
    }))
})
