import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../../test/seed'
import { RespClient } from '../../../../redis/test/resp-client'
import { UpcomingExpiries } from '../../../src/replication/watch/upcoming-expiries'
import { withCluster } from '../../node/support'

const seed = chooseSeed()

describe('keys that expire', () => {
  test(`upcoming expiries: random times in little memory: as a plain table says: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'expiries')
    const upcoming = new UpcomingExpiries(5_000)
    const times = new Map<string, number>()
    const ready: string[] = []
    const expected: string[] = []
    for (let nowMs = 0; nowMs < 3_000; nowMs += 1) {
      const [key, expiryMs] = [`k${random.below(100)}`, nowMs + 1 + random.below(500)]
      times.set(key, expiryMs)
      upcoming.add(Buffer.from(key), expiryMs)
      for (const due of upcoming.takeDue(nowMs, 1_000)) ready.push(`${due.expiryMs} ${due.key}`)
      for (const [each, ms] of times) {
        if (ms !== nowMs) continue
        times.delete(each)
        expected.push(`${ms} ${each}`)
      }
      if (upcoming.horizonMs > nowMs + 1) continue
      // In the order in which a pass through the store finds them.
      upcoming.clear()
      for (const [each, ms] of times) upcoming.add(Buffer.from(each), ms)
    }
    expect(expected.length).toBeGreaterThan(500)
    expect([seed, ready.sort()]).toEqual([seed, expected.sort()])
  })

  test('resp: subscribers at two nodes: each gets one event for each expired key, and no other', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const other = await RespClient.dial(cluster, 2)
      const ask = (words: string) => cluster.run(other.ask(...words.split(' ')))
      // One is there before anybody asks, and one is written by an atomic operation.
      await ask('SET early 1 PX 3000')
      const subscribers = [await RespClient.dial(cluster, 0), await RespClient.dial(cluster, 1)]
      for (const each of subscribers) {
        const begun = await cluster.run(each.ask('PSUBSCRIBE', '__keyevent@*__:expired'))
        expect(begun).toEqual(['psubscribe', '__keyevent@*__:expired', 1])
      }
      await ask('SET late 1 PX 1000')
      await ask('INCR counter')
      await ask('PEXPIRE counter 500')
      await ask('SET kept 1 PX 500')
      await ask('PERSIST kept')
      await ask('SET again 1 PX 500')
      await ask('SET again 1 PX 2000')
      await ask('SET gone 1 PX 500')
      await ask('DEL gone')
      await cluster.advance(5_000)
      for (const each of subscribers) {
        const keys: string[] = []
        for (let i = 0; i < 4; i += 1) {
          const [, , channel, key] = (await cluster.run(each.next())) as string[]
          expect(channel).toBe('__keyevent@0__:expired')
          keys.push(key!)
        }
        expect(keys).toEqual(['counter', 'late', 'again', 'early'])
        each.write('PING\r\n')
        expect(await cluster.run(each.next())).toEqual(['pong', ''])
      }
    })
  })
})
