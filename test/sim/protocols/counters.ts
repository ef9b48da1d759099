import { Exclusions } from './exclusions'
import type { RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

const SCRIPT = "return redis.call('INCR', KEYS[1])"
const LOCK_TRIES = 4

/**
 * Clients of all protocols raise the same few counters. No two get the same number, and in the end
 * a counter has every increment that succeeded, and none that was answered as not applied.
 * Redis clients also compete for tokens and a lock: see `Exclusions`.
 */
export function counters(scene: Scene): Workload {
  const keys = Array.from({ length: 1 + scene.random.below(3) }, (_, i) => `counter:${i}`)
  const outcomes = new Map(keys.map((key) => [key, [] as Outcome[]]))
  const given = new Set<string>()
  const exclusions = new Exclusions(scene)

  async function compete(redis: RedisClient): Promise<void> {
    // With datacenters, a connection's consistency level may allow a plain DEL or a stale GET.
    while (!scene.isOver && scene.plan.sites === undefined) {
      await nextWave(scene)
      await exclusions.claimToken(redis)
      for (let i = 0; i < LOCK_TRIES; i += 1) await exclusions.raiseUnderLock(redis)
    }
  }

  return {
    async work(worker) {
      const competing = compete(scene.redis(worker))
      const [sdk, redis] = [await scene.sdk(worker), scene.redis(worker)]
      const doors: Record<string, (key: string) => Promise<unknown>> = {
        sdk: (key) => sdk.increment(key),
        redis: (key) => redis.call('INCR', key),
        script: (key) => redis.call('EVAL', SCRIPT, 1, key),
        exec: async (key) => (await redis.multi([['INCR', key]]))[0],
        http: async (key) => {
          const { body } = await scene.http(worker, { method: 'POST', path: `/v1/counters/${key}` })
          return JSON.parse(body.toString()).value
        },
      }
      while (!scene.isOver) {
        const [door, key] = [scene.pick(Object.keys(doors)), scene.pick(keys)]
        const { outcome, value } = await scene.attempt(`${door} ${key}`, () => doors[door]!(key))
        outcomes.get(key)!.push(outcome)
        if (outcome === 'ok') {
          if (given.has(`${key} ${value}`)) scene.wrong('counted-once', `${key} was ${value} twice`)
          given.add(`${key} ${value}`)
        }
        await scene.rest()
      }
      await competing
    },
    async finish() {
      exclusions.judgeLocks()
      const sdk = await scene.sdk(0)
      for (const [key, all] of outcomes) {
        const value = Number(
          (await scene.persist(() => sdk.get(key, { consistency: 'SERIAL' }))) ?? 0,
        )
        const count = (outcome: Outcome) => all.filter((each) => each === outcome).length
        const text = `${key} is ${value} after ${count('ok')} increments and ${count('unknown')} unknown`
        if (value < count('ok')) scene.wrong('acknowledged-write-lost', text)
        if (value > count('ok') + count('unknown')) scene.wrong('not-applied', text)
      }
    },
  }
}
