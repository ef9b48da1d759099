import { judgeAdded } from './redis-calls'
import type { Answer, RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

const QUEUE = 'queues:jobs'
/** Jobs that were moved here stay here. */
const TAKEN = 'queues:taken'
const WAIT_SECONDS = 0.2
const PUSH = "return redis.call('RPUSH', KEYS[1], ARGV[1])"
const POP = "return redis.call('LPOP', KEYS[1])"

const PUSHES: Record<string, (redis: RedisClient, job: string) => Promise<unknown>> = {
  rpush: (redis, job) => redis.call('RPUSH', QUEUE, job),
  script: (redis, job) => redis.call('EVAL', PUSH, 1, QUEUE, job),
  exec: (redis, job) => redis.multi([['RPUSH', QUEUE, job]]),
}

/** Each resolves to the job that it has taken, if any. */
const POPS: Record<string, (redis: RedisClient) => Promise<Answer | undefined>> = {
  lpop: (redis) => redis.call('LPOP', QUEUE),
  script: (redis) => redis.call('EVAL', POP, 1, QUEUE),
  blpop: async (redis) =>
    ((await redis.call('BLPOP', QUEUE, WAIT_SECONDS)) as Answer[] | null)?.[1],
  lmove: (redis) => redis.call('LMOVE', QUEUE, TAKEN, 'LEFT', 'RIGHT'),
  blmove: (redis) => redis.call('BLMOVE', QUEUE, TAKEN, 'LEFT', 'RIGHT', WAIT_SECONDS),
}

interface Span {
  readonly fromMs: number
  readonly toMs: number
}

/**
 * A list as a queue, with producers and consumers at all nodes. Each job is taken once or is still
 * there, and jobs leave in the order in which they came. Only a pop with an unknown outcome may
 * lose a job; a move never does.
 */
export function queues(scene: Scene): Workload {
  const added = new Map<string, Outcome>()
  const pushes = new Map<string, Span>()
  const takes = new Map<string, Span>()
  const popped: string[] = []
  const moved: string[] = []
  let unknownPops = 0

  async function push(redis: RedisClient): Promise<void> {
    const [way, job, fromMs] = [scene.pick(Object.keys(PUSHES)), scene.unique(), scene.nowMs]
    const { outcome } = await scene.attempt(`push ${job} by ${way}`, () => PUSHES[way]!(redis, job))
    added.set(job, outcome)
    if (outcome === 'ok') pushes.set(job, { fromMs, toMs: scene.nowMs })
  }

  async function take(redis: RedisClient): Promise<void> {
    const [way, fromMs] = [scene.pick(Object.keys(POPS)), scene.nowMs]
    const isMove = way.endsWith('move')
    const { outcome, value } = await scene.attempt(`take by ${way}`, () => POPS[way]!(redis))
    if (outcome === 'unknown' && !isMove) unknownPops += 1
    if (typeof value !== 'string') return
    takes.set(value, { fromMs, toMs: scene.nowMs })
    if (isMove) moved.push(value)
    else popped.push(value)
  }

  function judgeOrder(): void {
    const jobs = [...takes].filter(([job]) => pushes.has(job))
    for (const [first, firstTake] of jobs) {
      for (const [second, secondTake] of jobs) {
        const cameLater = pushes.get(first)!.toMs < pushes.get(second)!.fromMs
        if (!cameLater || secondTake.toMs >= firstTake.fromMs) continue
        scene.wrong('queue-order', `${second} came after ${first}, and left before it`)
      }
    }
  }

  return {
    async work(worker) {
      const redis = scene.redis(worker)
      while (!scene.isOver) {
        await (scene.random.chance(0.5) ? push : take)(redis)
        await nextWave(scene)
      }
    },
    async finish() {
      const redis = scene.redis(0)
      const read = () => redis.multi([QUEUE, TAKEN].map((key) => ['LRANGE', key, 0, -1]))
      const [left, taken] = (await scene.persist(read)) as [string[], string[]]
      judgeAdded(scene, added, [...popped, ...left, ...taken], unknownPops)
      if (new Set(moved).size < moved.length) scene.wrong('counted-once', 'a job was moved twice')
      for (const job of moved) {
        if (!taken.includes(job)) scene.wrong('acknowledged-write-lost', `the move of ${job}`)
      }
      // A job whose consumer has gone is put back, perhaps after later ones have left.
      if (unknownPops === 0) judgeOrder()
    },
  }
}
