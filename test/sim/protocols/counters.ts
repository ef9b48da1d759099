import type { Outcome, Scene, Workload } from './scene'

const SCRIPT = "return redis.call('INCR', KEYS[1])"

/**
 * Clients of all protocols raise the same few counters. No two get the same number, and in the end
 * a counter has every increment that succeeded, and none that was answered as not applied.
 */
export function counters(scene: Scene): Workload {
  const keys = Array.from({ length: 1 + scene.random.below(3) }, (_, i) => `counter:${i}`)
  const outcomes = new Map(keys.map((key) => [key, [] as Outcome[]]))
  const given = new Set<string>()
  return {
    async work(worker) {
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
    },
    async finish() {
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
