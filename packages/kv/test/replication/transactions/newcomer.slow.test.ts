import { errorText, RespClient } from '../../../../redis/test/resp-client'
import { SerialService } from '../../../src/replication/paxos/serial-service'
import { withCluster } from '../../node/support'

const READ_BOTH = "return redis.call('GET', KEYS[1]) .. ' ' .. redis.call('GET', KEYS[2])"

/** At level 1 no member can be of an earlier version. */
const node = { featureLevelMax: 0 }

afterEach(() => jest.restoreAllMocks())

// A node that it had never reached might have been of a version without transactions: each command was done by itself.
test('a node joins while a member is dead: EXEC through it is atomic', async () => {
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const reader = await RespClient.dial(cluster, 0, 'reader')
    await cluster.run(reader.ask('MSET', 'a', 0, 'b', 0))
    cluster.kill(2)
    const newcomer = await cluster.run(cluster.startNewcomer())
    const changeBoth = async (from: number, to: number): Promise<unknown[]> => {
      const writer = await RespClient.dial(cluster, newcomer, `writer-${from}`)
      const seen: unknown[] = []
      let isWriting = true
      const writing = async () => {
        for (let i = from; i < to; i += 1) {
          for (const words of ['MULTI', `SET a ${i}`, `SET b ${i}`])
            await writer.ask(...words.split(' '))
          expect(await writer.ask('EXEC')).toEqual(['OK', 'OK'])
        }
        isWriting = false
      }
      const reading = async () => {
        while (isWriting) seen.push(await reader.ask('EVAL', READ_BOTH, 2, 'a', 'b'))
      }
      await cluster.run(Promise.all([writing(), reading()]))
      expect(await cluster.run(writer.ask('INCR', 'n'))).toBe(from)
      return seen
    }
    const whole = Array.from({ length: 21 }, (_, i) => `${i} ${i}`)
    expect(whole).toEqual(expect.arrayContaining(await changeBoth(1, 11)))
    // It remembers that no member can be of an earlier version.
    cluster.kill(newcomer)
    await cluster.run(cluster.restart(newcomer))
    await cluster.run(reader.ask('SET', 'n', 10))
    expect(whole).toEqual(expect.arrayContaining(await changeBoth(11, 21)))
  })
})

test('the same while not all nodes are known to be upgraded: refused, never half done', async () => {
  jest.spyOn(SerialService.prototype, 'onAllUpgraded').mockImplementation(() => {})
  await withCluster({ nodes: 3, seed: 2, node }, async (cluster) => {
    cluster.kill(2)
    const newcomer = await cluster.run(cluster.startNewcomer())
    const client = await RespClient.dial(cluster, newcomer)
    const ask = (words: string) => cluster.run(client.ask(...words.split(' ')))
    await ask('SET k v')
    for (const words of ['MULTI', 'SET a 1', 'SET b 1']) await ask(words)
    const isRefused = /^CLUSTERDOWN CASSIO_UNAVAILABLE .* has not been reached yet/
    expect(errorText(await ask('EXEC'))).toMatch(isRefused)
    expect(errorText(await ask('GETDEL k'))).toMatch(isRefused)
    expect(await ask('MGET a b k')).toEqual([null, null, 'v'])
    await cluster.run(cluster.restart(2))
    await cluster.advance(5_000)
    expect(await ask('GETDEL k')).toBe('v')
  })
})
