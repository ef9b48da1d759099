import { judgeAdded } from './redis-calls'
import type { Answer, RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

const STREAM = 'streams:events'
const GROUP = 'group'
const BLOCK_MS = 200
const PENDING_MAX = 100_000
const ADD = "return redis.call('XADD', KEYS[1], '*', 'item', ARGV[1])"
const READ = `return redis.call('XREADGROUP', 'GROUP', '${GROUP}', ARGV[1],
  'STREAMS', KEYS[1], '>')`

type Entry = readonly [id: string, fields: readonly [string, string]]

const ADDS: Record<string, (redis: RedisClient, item: string) => Promise<Answer>> = {
  xadd: (redis, item) => redis.call('XADD', STREAM, '*', 'item', item),
  script: (redis, item) => redis.call('EVAL', ADD, 1, STREAM, item),
}

const READS: Record<string, (redis: RedisClient, consumer: string) => Promise<Answer>> = {
  count: (redis, consumer) =>
    redis.call('XREADGROUP', 'GROUP', GROUP, consumer, 'COUNT', 2, 'STREAMS', STREAM, '>'),
  block: (redis, consumer) =>
    redis.call('XREADGROUP', 'GROUP', GROUP, consumer, 'BLOCK', BLOCK_MS, 'STREAMS', STREAM, '>'),
  script: (redis, consumer) => redis.call('EVAL', READ, 1, STREAM, consumer),
}

/**
 * A stream with a consumer group, used through all nodes. Each entry goes to one consumer, and is
 * pending for that consumer until it is acknowledged. Each read has a consumer of its own, so a
 * read that was answered as not applied must have nothing pending.
 */
export function streams(scene: Scene): Workload {
  const added = new Map<string, Outcome>()
  const idsOfItems = new Map<string, string>()
  const unknownReads = new Set<string>()
  /** By the entry's id: its consumer, and the outcome of its XACK. */
  const delivered = new Map<string, { readonly consumer: string; acknowledged: Outcome }>()

  async function add(redis: RedisClient): Promise<void> {
    const [way, item] = [scene.pick(Object.keys(ADDS)), scene.unique()]
    const { outcome, value } = await scene.attempt(`${way} ${item}`, () => ADDS[way]!(redis, item))
    added.set(item, outcome)
    if (outcome === 'ok') idsOfItems.set(item, String(value))
  }

  async function consume(redis: RedisClient): Promise<void> {
    const [way, consumer] = [scene.pick(Object.keys(READS)), scene.unique()]
    const read = () => READS[way]!(redis, consumer)
    const { outcome, value } = await scene.attempt(`read by ${way} as ${consumer}`, read)
    if (outcome === 'unknown') unknownReads.add(consumer)
    for (const [id] of entriesIn(value)) {
      if (delivered.has(id)) scene.wrong('counted-once', `${id} went to a second consumer`)
      const delivery = { consumer, acknowledged: 'fail' as Outcome }
      delivered.set(id, delivery)
      if (scene.random.chance(0.3)) continue
      const ack = await scene.attempt(`xack ${id}`, () => redis.call('XACK', STREAM, GROUP, id))
      delivery.acknowledged = ack.outcome
      if (ack.value === 0) scene.wrong('pending', `${id} was not pending after its delivery`)
    }
  }

  function judgeEntry(id: string, pendingFor: string | undefined): void {
    const delivery = delivered.get(id)
    const allowed =
      delivery === undefined
        ? ['last', ...unknownReads]
        : { ok: [undefined], fail: [delivery.consumer], unknown: [undefined, delivery.consumer] }[
            delivery.acknowledged
          ]
    if ((allowed as unknown[]).includes(pendingFor)) return
    scene.wrong('pending', `${id} is pending for ${pendingFor} after ${JSON.stringify(delivery)}`)
  }

  return {
    async begin() {
      const redis = scene.redis(0)
      const create = ['XGROUP', 'CREATE', STREAM, GROUP, 0, 'MKSTREAM']
      // Within EXEC, a group that an earlier attempt has created is no failure.
      await scene.persist(() => redis.multi([create]))
    },
    async work(worker) {
      const redis = scene.redis(worker)
      while (!scene.isOver) {
        await (scene.random.chance(0.5) ? add : consume)(redis)
        await nextWave(scene)
      }
    },
    async finish() {
      const redis = scene.redis(0)
      const [, entries, pending] = (await scene.persist(() =>
        redis.multi([
          ['XREADGROUP', 'GROUP', GROUP, 'last', 'STREAMS', STREAM, '>'],
          ['XRANGE', STREAM, '-', '+'],
          ['XPENDING', STREAM, GROUP, '-', '+', PENDING_MAX],
        ]),
      )) as unknown as [unknown, Entry[], [id: string, consumer: string][]]
      const items = entries.map(([, [, item]]) => item)
      judgeAdded(scene, added, items)
      const consumers = new Map(pending.map(([id, consumer]) => [id, consumer]))
      for (const [id, [, item]] of entries) {
        const answered = idsOfItems.get(item) ?? id
        if (answered !== id) scene.wrong('shows-refused', `${item} is ${id}, not ${answered}`)
        judgeEntry(id, consumers.get(id))
      }
    },
  }
}

function entriesIn(answer: Answer | undefined): readonly Entry[] {
  return (answer as unknown as [string, Entry[]][] | null | undefined)?.[0]?.[1] ?? []
}
