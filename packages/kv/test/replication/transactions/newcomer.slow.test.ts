import { RespClient } from '../../../../redis/test/resp-client'
import { withCluster } from '../../node/support'

const READ_BOTH = "return redis.call('GET', KEYS[1]) .. ' ' .. redis.call('GET', KEYS[2])"

test('a node joins while a member is dead: EXEC through it is atomic', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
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
    cluster.kill(newcomer)
    await cluster.run(cluster.restart(newcomer))
    await cluster.run(reader.ask('SET', 'n', 10))
    expect(whole).toEqual(expect.arrayContaining(await changeBoth(11, 21)))
  })
})
