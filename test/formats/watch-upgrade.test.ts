import { on } from 'node:events'
import type { Watch } from '@cassiopeia/client'
import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { decodeCursor } from '../../packages/kv/src/replication/watch/cursor'
import { CASSIO, type NodeProcess } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { deepTest } from '../tiers'
import { exchangeProgram, startMixedCluster } from './mixed-cluster'

const SEATS = 100
/** Reasons of gaps. The first is rule 7 of `KeyVersions`. */
const UNPROVEN = /whether an overwritten change took effect/
const ANY_REASON = /./
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

deepTest(
  'processes: two replicas run 641741d: a view of the third node shows only winners',
  async () => {
    const plan = { release: '641741d', flags: ['--partition-bits', '10'] } as const
    const { cluster } = await startMixedCluster(cleanup, 2, plan)
    const client = await cluster.client()
    const seats = { tables: { seats: 'seat/' } }
    await client.sql.query('SELECT * FROM seats', [], seats)
    const winners: string[] = []
    for (let seat = 0; seat < SEATS; seat += 1) {
      const claims = cluster.nodes.map(async ({ address }, guest) => {
        const request = { method: 'PUT', headers: { 'If-None-Match': '*' }, body: `guest ${guest}` }
        const answer = await fetch(`http://${address}/v1/keys/seat/${seat}`, request)
        await answer.arrayBuffer()
        if (answer.ok) winners.push(`seat/${seat} "guest ${guest}"`)
      })
      await Promise.all(claims)
    }
    expect(winners).toHaveLength(SEATS)

    // The write proves through the earlier nodes that the view is current.
    await client.sql.applySchema('CREATE TABLE copies (line TEXT PRIMARY KEY) STRICT')
    await client.sql.write("INSERT INTO copies SELECT key || ' ' || value FROM seats", seats)
    const { rows } = await client.sql.queryValues('SELECT line FROM copies')
    expect(rows.flat().sort()).toEqual(winners.sort())
  },
)

deepTest(
  'processes: two nodes are upgraded from f8d857f6: a watch and a subscriber go on',
  async () => {
    const plan = { release: 'f8d857f6', flags: ['--partition-bits', '10'] } as const
    const { cluster } = await startMixedCluster(cleanup, 2, plan)
    const [first, second, current] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess]
    const client = await cluster.client()
    const redisAt = ({ address }: NodeProcess) => {
      const redis = new Redis(`redis://${address}`).on('error', () => {})
      cleanup.add(() => redis.disconnect())
      return redis
    }
    const watchOf = async (key: string) => {
      const watch = client.watch({ key })
      await watch.started
      return { key, watch }
    }
    const early = await watchOf('early')
    const [subscriber, publisher] = [redisAt(current), redisAt(first)]
    const messages = on(subscriber, 'message')
    await subscriber.subscribe('news')
    const check = async ({ key, watch }: typeof early, value: string, allowedGap?: RegExp) => {
      const set = () => client.set(key, value, { consistency: 'ALL' })
      await set()
      const cursor = await untilSet(watch, value, async (reason) => {
        if (!allowedGap?.test(reason)) refuseGap(reason)
        // That gap stands for an overwritten value, so the latest one must still come.
        if (!UNPROVEN.test(reason)) await set()
      })
      // The stop of an earlier version disconnects subscribers, so this waits for the new connection.
      await subscriber.subscribe('news')
      expect(await publisher.publish('news', value)).toBe(1)
      expect((await messages.next()).value).toEqual(['news', value])
      return cursor
    }

    // A watch starts without a slow node. A restart before that node's answer would be a second loss.
    for (let round = 0, followed = 0; followed < cluster.nodes.length; round += 1) {
      followed = decodeCursor(await check(early, `round ${round}`)).nodes.size
    }
    await check(early, 'beside the release')
    // The cursor may lag behind the last write on the second node, which does not say that the write
    // is a plain one. Only the first node's lost journal could prove that it was not refused.
    await exchangeProgram(cluster, first, CASSIO)
    await check(early, 'after the first restart', UNPROVEN)
    // Journals are in memory, and this restart loses the second of three within seconds. The gap for
    // that comes with the node's first answer, which may follow any number of later changes.
    await exchangeProgram(cluster, second, CASSIO)
    await check(early, 'after the second restart', ANY_REASON)

    // This watch has seen no restart, so it must have no gap.
    const late = await watchOf('late')
    const from = await check(late, 'before or after the rise')
    await until(
      'the level has risen',
      async () => (await client.status()).featureLevel === FEATURE_LEVEL_MAX,
    )
    await check(early, 'at the latest level', ANY_REASON)
    await check(late, 'at the latest level')
    await untilSet(client.watch({ key: 'late', from }), 'at the latest level')
  },
)

/** Reads a watch up to a value. Earlier values may come twice; a gap may only with `onGap`. */
async function untilSet(
  watch: Watch,
  value: string,
  onGap: (reason: string) => Promise<void> = refuseGap,
): Promise<string> {
  for (;;) {
    const { value: event } = await watch.next()
    if (event?.type === 'gap') await onGap(event.reason)
    else expect(event).toMatchObject({ type: 'set' })
    if (event?.type === 'set' && event.value === value) return event.cursor
  }
}

function refuseGap(reason: string): never {
  throw new Error(`the watch has a gap: ${reason}`)
}
