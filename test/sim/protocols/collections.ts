import { judgeAdded } from './redis-calls'
import type { Answer, Command, RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

const WINDOW = 5

interface Kind {
  /** Lua that sets `n` to the highest number in the collection `k`, plus 1. */
  readonly next: string
  /** Lua that adds `n`, and removes the numbers up to `old`. */
  readonly slide: string
  readonly read: (key: string) => Command
  readonly count: string
  /** The numbers in a reply to `read`. */
  readonly numbers: (reply: readonly Answer[]) => number[]
}

const sorted = (reply: readonly Answer[]) => reply.map(Number).sort((a, b) => a - b)
const highest = (command: string) =>
  `for _, each in ipairs(redis.call('${command}', k)) do n = math.max(n, each + 1) end`

const KINDS: Readonly<Record<string, Kind>> = {
  hash: {
    next: highest('HVALS'),
    // Fields are used again, so an element has many versions.
    slide: "redis.call('HSET', k, n % 7, n) redis.call('HDEL', k, old % 7)",
    read: (key) => ['HVALS', key],
    count: 'HLEN',
    numbers: sorted,
  },
  set: {
    next: highest('SMEMBERS'),
    slide: "redis.call('SADD', k, n) redis.call('SREM', k, old)",
    read: (key) => ['SMEMBERS', key],
    count: 'SCARD',
    numbers: sorted,
  },
  list: {
    next: "n = (redis.call('LINDEX', k, -1) or 0) + 1",
    slide: `redis.call('RPUSH', k, n)
      if n % 3 == 0 then redis.call('LTRIM', k, -${WINDOW}, -1) else redis.call('LREM', k, 1, old) end`,
    read: (key) => ['LRANGE', key, 0, -1],
    count: 'LLEN',
    numbers: (reply) => reply.map(Number),
  },
  zset: {
    next: "n = (redis.call('ZRANGE', k, -1, -1, 'WITHSCORES')[2] or 0) + 1",
    slide: "redis.call('ZADD', k, n, n % 7) redis.call('ZREMRANGEBYSCORE', k, '-inf', old)",
    read: (key) => ['ZRANGE', key, 0, -1, 'WITHSCORES'],
    count: 'ZCARD',
    numbers: (reply) => reply.filter((_, i) => i % 2 === 1).map(Number),
  },
  stream: {
    next: "local top = redis.call('XREVRANGE', k, '+', '-', 'COUNT', 1)[1] if top then n = top[2][2] + 1 end",
    slide: `redis.call('XADD', k, 'MAXLEN', ${WINDOW}, n .. '-0', 'n', n)`,
    read: (key) => ['XRANGE', key, '-', '+'],
    count: 'XLEN',
    numbers: (reply) => reply.map((entry) => Number((entry as string[][])[1]![1])),
  },
}

/** These two are deleted, overwritten, renamed and copied. */
const MORTAL = ['collections:left', 'collections:right'] as const
const STEADY = 'collections:steady'
/** A hash that only single commands change. */
const FIELDS = 'collections:fields'
const COUNTERS = ['a', 'b', 'c']

/**
 * Each collection holds a window of the last five numbers, which a script moves by one. So every
 * read shows by itself whether it has mixed two versions or two generations, and every script
 * whether it has. Numbers never fall, and none is given twice.
 */
export function collections(scene: Scene): Workload {
  const kind = KINDS[scene.pick(Object.keys(KINDS))]!
  const script = `local k, n = KEYS[1], 1 ${kind.next} local old = n - ${WINDOW} ${kind.slide} return n`
  /** The highest number that a call has returned, of the steady key and of each counter. */
  const seen = new Map<string, number>()
  const given = new Set<string>()
  const attempts = new Map<string, Record<Outcome, number>>()
  const fields = new Map<string, Outcome>()

  /** Makes a call that returns a number which only rises. @param isChange It adds 1. */
  async function rising(name: string, isChange: boolean, call: () => Promise<number>) {
    const least = (seen.get(name) ?? 0) + Number(isChange)
    const { outcome, value } = await attempt(`${isChange ? 'raise' : 'read'} ${name}`, call)
    if (isChange) {
      const counts = attempts.get(name) ?? { ok: 0, fail: 0, unknown: 0 }
      attempts.set(name, { ...counts, [outcome]: counts[outcome] + 1 })
    }
    if (value === undefined) return
    if (value < least)
      scene.wrong('time-travel', `${name} is ${value}, and should be ${least} or more`)
    if (isChange && given.has(`${name} ${value}`))
      scene.wrong('counted-once', `${name}: ${value} again`)
    if (isChange) given.add(`${name} ${value}`)
    seen.set(name, Math.max(value, seen.get(name) ?? 0))
  }

  async function attempt<T>(what: string, call: () => Promise<T>) {
    const result = await scene.attempt(what, call)
    if (/CORRUPT|INTERNAL/.test(result.error ?? ''))
      scene.wrong('elements', `${what}: ${result.error}`)
    return result
  }

  /** @returns the window's highest number. */
  async function readWindow(redis: RedisClient, key: string, way: number): Promise<number> {
    const [reply, count] =
      way === 0
        ? await redis.multi([kind.read(key), [kind.count, key]])
        : [await redis.call(...kind.read(key))]
    // The key is a text.
    if (!Array.isArray(reply)) return 0
    const numbers = kind.numbers(reply)
    const top = numbers.at(-1) ?? 0
    const length = Math.min(top, WINDOW)
    const expected = Array.from({ length }, (_, i) => top - length + 1 + i)
    if (`${numbers}` !== `${expected}` || (count ?? length) !== length) {
      scene.wrong('elements', `${key} holds [${numbers}], and counts ${count ?? 'nothing'}`)
    }
    return top
  }

  const slide = async (redis: RedisClient, key: string) =>
    Number(await redis.call('EVAL', script, 1, key))

  function endGeneration(redis: RedisClient): Promise<unknown> {
    const [from, to] = scene.random.chance(0.5) ? MORTAL : MORTAL.toReversed()
    const command = scene.pick<Command>([
      ['DEL', from],
      ['SET', from, 'text', 'PX', 100],
      ['PEXPIRE', from, 1 + scene.random.below(400)],
      ['RENAME', from, to],
      ['RENAME', from, to],
      ['COPY', from, to, 'REPLACE'],
    ])
    return attempt(command.join(' '), () => redis.call(...command))
  }

  async function addField(redis: RedisClient): Promise<void> {
    const field = scene.unique()
    const { outcome } = await attempt(`add ${field}`, () =>
      redis.call('HSET', FIELDS, field, field),
    )
    fields.set(field, outcome)
  }

  function step(redis: RedisClient): Promise<unknown> {
    const [mortal, counter] = [scene.pick(MORTAL), scene.pick(COUNTERS)]
    const way = scene.random.below(3)
    const number = async (...command: Command) => Number(await redis.call(...command))
    const moveSteady = () => rising(STEADY, true, () => slide(redis, STEADY))
    const moveMortal = () => attempt(`raise ${mortal}`, () => slide(redis, mortal))
    const raise = () => rising(counter, true, () => number('HINCRBY', FIELDS, counter, 1))
    return scene.pick([
      ...[moveSteady, moveSteady, moveMortal, moveMortal, raise, raise],
      () => rising(STEADY, false, () => readWindow(redis, STEADY, way)),
      () => attempt(`read ${mortal}`, () => readWindow(redis, mortal, way)),
      () => rising(counter, false, () => number('HGET', FIELDS, counter)),
      () => addField(redis),
      () => (way === 0 ? endGeneration(redis) : moveSteady()),
    ])()
  }

  function judgeTotal(name: string, total: number): void {
    const { ok = 0, unknown = 0 } = attempts.get(name) ?? {}
    const text = `${name} is ${total} after ${ok} changes and ${unknown} unknown ones`
    if (total < ok) scene.wrong('acknowledged-write-lost', text)
    if (total > ok + unknown) scene.wrong('not-applied', text)
  }

  /** Without faults, one replica is enough a second later. */
  async function judgeReplicas(all: readonly string[]): Promise<void> {
    await scene.sleep(1_000)
    for (let node = 0; node < scene.plan.nodes; node += 1) {
      const redis = scene.redis(node)
      await redis.call('CASSIO.CONSISTENCY', 'ONE')
      const found = (await redis.call('HKEYS', FIELDS)) as string[]
      if (found.length === all.length) continue
      scene.wrong('elements', `node ${node} has ${found.length} of ${all.length} fields`)
    }
  }

  return {
    async work(worker) {
      const redis = scene.redis(worker)
      while (!scene.isOver) {
        for (let left = 1 + scene.random.below(4); left > 0; left -= 1) await step(redis)
        await nextWave(scene)
      }
    },
    async finish() {
      const redis = scene.redis(0)
      judgeTotal(STEADY, await scene.persist(() => readWindow(redis, STEADY, 0)))
      const read = () =>
        redis.multi([
          ['HKEYS', FIELDS],
          ['HLEN', FIELDS],
          ['HMGET', FIELDS, ...COUNTERS],
        ])
      const [all, count, totals] = (await scene.persist(read)) as [string[], number, string[]]
      for (const [i, name] of COUNTERS.entries()) judgeTotal(name, Number(totals[i]))
      judgeAdded(
        scene,
        fields,
        all.filter((name) => !COUNTERS.includes(name)),
      )
      if (count !== all.length) scene.wrong('elements', `${all.length} fields count as ${count}`)
      if (scene.isCalm) await judgeReplicas(all)
    },
  }
}
