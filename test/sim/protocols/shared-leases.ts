import type { CassioClient, Lease } from '@cassiopeia/client'
import type { RedisClient } from './redis-client'
import type { Scene, Workload } from './scene'

const TTL_MS = 3_000
/** A key is gone this long after its lease's last beat, or after the faults. */
const GONE_MS = TTL_MS + 15_000
/** By then a keeper has made both passes over the keys of a released lease. */
const SWEPT_MS = 10_000
const KEYS_OF_A_LEASE_MAX = 4

type Change = (key: string) => Promise<unknown>

/**
 * Leases write keys, which they or other clients delete again, and which other clients then create
 * anew through each protocol. The end of a lease must delete its own keys, and no others.
 */
export function sharedLeases(scene: Scene): Workload {
  const ofLeases: string[] = []
  const ofOthers = new Map<string, string>()

  async function useKey(lease: Lease, sdk: CassioClient, redis: RedisClient): Promise<void> {
    const key = `leased:${scene.unique()}`
    const succeeds = async (what: string, change: Change) =>
      (await scene.attempt(`${what} ${key}`, () => change(key))).outcome === 'ok'
    if (!(await succeeds('lease.set', () => lease.set(key, 'leased')))) return
    if (scene.random.chance(0.3)) {
      if (scene.random.chance(0.5)) await succeeds('APPEND', () => appendIfThere(redis, key))
      ofLeases.push(key)
      return
    }
    const [how, remove] = scene.pick(Object.entries(removals(lease, sdk, redis)))
    if (!(await succeeds(how, remove))) return
    const [door, create] = scene.pick(Object.entries(creations(sdk, redis)))
    if (await succeeds(door, create)) ofOthers.set(key, `${door} after ${how}`)
  }

  return {
    async work(worker) {
      const [holder, other] = [await scene.sdk(worker), await scene.sdk(worker + 1)]
      const redis = scene.redis(worker + 2)
      while (!scene.isOver) {
        const take = () => holder.lease(`lease:${worker}`, { ttlMs: TTL_MS })
        const { value: lease } = await scene.attempt('lease', take)
        if (lease === undefined) continue
        for (let left = 1 + scene.random.below(KEYS_OF_A_LEASE_MAX); left > 0; left -= 1) {
          await useKey(lease, other, redis)
          await scene.rest()
        }
        // Otherwise the next run replaces this one.
        if (scene.isOver || scene.random.chance(0.7)) {
          await scene.attempt('release', () => lease.release())
        }
        await scene.rest()
      }
      await holder.disconnect()
    },
    async finish() {
      const sdk = await scene.sdk(0)
      const isThere = (key: string) => scene.persist(() => sdk.has(key))
      await scene.sleep(SWEPT_MS)
      const untilMs = scene.nowMs + GONE_MS
      for (const key of ofLeases) {
        while ((await isThere(key)) && scene.nowMs < untilMs) await scene.sleep(1_000)
        if (await isThere(key)) scene.wrong('outlives-lease', `${key} is still there`)
      }
      for (const [key, how] of ofOthers) {
        if (!(await isThere(key))) scene.wrong('foreign-key-deleted', `${key} is gone: ${how}`)
      }
    },
  }
}

function appendIfThere(redis: RedisClient, key: string): Promise<unknown> {
  const script = "return redis.call('EXISTS', KEYS[1]) == 1 and redis.call('APPEND', KEYS[1], '+')"
  return redis.call('EVAL', script, 1, key)
}

function removals(lease: Lease, sdk: CassioClient, redis: RedisClient): Record<string, Change> {
  return {
    'lease.del': (key) => lease.del(key),
    del: (key) => sdk.del(key),
    transaction: (key) => sdk.transaction(async (transaction) => transaction.del(key)),
    GETDEL: (key) => redis.call('GETDEL', key),
  }
}

function creations(sdk: CassioClient, redis: RedisClient): Record<string, Change> {
  return {
    set: (key) => sdk.set(key, 'own'),
    ifAbsent: (key) => sdk.set(key, 'own', { ifAbsent: true }),
    transaction: (key) => sdk.transaction(async (transaction) => transaction.set(key, 'own')),
    HSET: (key) => redis.call('HSET', key, 'field', 'own'),
    INCR: (key) => redis.call('INCR', key),
    EXEC: (key) =>
      redis.multi([
        ['SET', key, 'own', 'NX'],
        ['INCR', 'leased:count'],
      ]),
  }
}
