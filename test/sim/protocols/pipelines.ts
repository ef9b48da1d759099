import { attemptPipeline, inMulti, judgeAdded, type Step } from './redis-calls'
import type { Command, RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

/** The list to which all connections append. */
const LOG = 'pipelines:log'
const STEPS_MAX = 4
/** This share of the pipelines only pushes, up to this many items. They form chains. */
const CHAINS = { share: 0.3, stepsMax: 12 }
/** The share of pipelines after which their connection reads the log. */
const READ_SHARE = 0.2
const PADDING_BYTES_MAX = 2_000
/** The share of runs without faults in which some answers are too large for a link of nodes. */
const FLOOD_SHARE = 0.25
const FLOOD = { connections: 5, answerBytes: 15_000_000, afterRounds: 6 }

const APPEND = "redis.call('RPUSH', KEYS[1], ARGV[1])"
const PADDED = `${APPEND} return string.rep(string.rep('x', 100), ARGV[2] / 100)`
/** Only the client's own node can run this one. */
const SCANNING = `redis.call('KEYS', 'pipelines:none:*') ${APPEND}`
const UNDECLARED = `redis.call('RPUSH', '${LOG}', ARGV[1])`
const FAILING = `${APPEND} error('on purpose')`

/** The ways to append an item to the log. */
const APPENDS: Record<string, (item: string, scene: Scene) => readonly Command[]> = {
  rpush: (item) => [['RPUSH', LOG, item]],
  trimmed: (item) => [
    ['LTRIM', LOG, 0, -1],
    ['RPUSH', LOG, item],
  ],
  script: (item, { random }) => [['EVAL', PADDED, 1, LOG, item, random.below(PADDING_BYTES_MAX)]],
  scanning: (item) => [['EVAL', SCANNING, 1, LOG, item]],
  undeclared: (item) => [['EVAL', UNDECLARED, 0, item]],
  failing: (item) => [['EVAL', FAILING, 1, LOG, item]],
  exec: (item) => inMulti(['RPUSH', LOG, item], ['LLEN', LOG]),
}

/** The ways to set a key of the connection's own. */
const SETS: Record<string, (key: string, value: string) => readonly Command[]> = {
  set: (key, value) => [['SET', key, value]],
  expiring: (key, value) => [['SET', key, value, 'EX', 3_600]],
  getset: (key, value) => [['GETSET', key, value]],
  mset: (key, value) => [['MSET', key, value, `${key}:copy`, value]],
  script: (key, value) => [['EVAL', "redis.call('SET', KEYS[1], ARGV[1])", 2, key, LOG, value]],
  exec: (key, value) => inMulti(['SET', key, value], ['LLEN', LOG]),
}

/**
 * Connections to different nodes send pipelines of plain commands, atomic ones, scripts and EXECs.
 * The commands of a connection take effect in their order, also those with an unknown outcome: its
 * items stand in that order in a list that all share, and a GET returns what was set just before.
 */
export function pipelines(scene: Scene): Workload {
  const added = new Map<string, Outcome>()
  const floods = scene.isCalm && scene.random.chance(FLOOD_SHARE)

  async function appendSome(redis: RedisClient, worker: number): Promise<void> {
    const connection = redis.connections + Number(!redis.isConnected)
    const isChain = scene.random.chance(CHAINS.share)
    const items = Array.from(
      { length: 1 + scene.random.below(isChain ? CHAINS.stepsMax : STEPS_MAX) },
      () => `${worker}.${connection}:${scene.unique()}`,
    )
    const steps = items.map((item): Step => {
      const way = scene.pick(isChain ? ['rpush', 'trimmed'] : Object.keys(APPENDS))
      return { what: `${way} ${item}`, commands: APPENDS[way]!(item, scene) }
    })
    const attempts = await attemptPipeline(scene, redis, steps)
    for (const [i, item] of items.entries()) added.set(item, attempts[i]!.outcome)
    const last = items.findLast((item) => added.get(item) === 'ok')
    // During a flood, a node may refuse large answers.
    if (last === undefined || floods || !scene.random.chance(READ_SHARE)) return
    await findInLog(redis, last)
  }

  /** All connections read by the same words, so a node may know the reply. */
  async function findInLog(redis: RedisClient, item: string): Promise<void> {
    const { outcome, value } = await scene.attempt('read', () => redis.call('LRANGE', LOG, 0, -1))
    if (outcome !== 'ok' || (value as string[]).includes(item)) return
    scene.wrong('read-your-writes', `${item} was appended, but a read after that lacks it`)
  }

  async function setAndGet(redis: RedisClient, worker: number): Promise<void> {
    const key = `pipelines:own:${scene.unique()}:${worker}`
    const values = Array.from({ length: 1 + scene.random.below(3) }, () => scene.unique())
    const steps = values.map((value): Step => {
      const way = scene.pick(Object.keys(SETS))
      return { what: `${way} ${key} ${value}`, commands: SETS[way]!(key, value) }
    })
    const get = { what: `get ${key}`, commands: [['GET', key]] }
    const attempts = await attemptPipeline(scene, redis, [...steps, get])
    const { value } = attempts.at(-1)!
    if (attempts.some(({ outcome }) => outcome !== 'ok') || value === values.at(-1)) return
    scene.wrong('pipeline-order', `${key} is ${value} after it was set to ${values.join(', ')}`)
  }

  async function flood(node: number): Promise<void> {
    const clients = Array.from({ length: FLOOD.connections }, () => scene.redis(node))
    await Promise.all(clients.map((redis) => redis.pipeline([['PING']])))
    const ask = async (redis: RedisClient) => {
      const id = scene.unique()
      const item = `flood.${id}:${id}`
      const { outcome } = await scene.attempt(`flood ${item}`, () =>
        redis.call('EVAL', PADDED, 1, LOG, item, FLOOD.answerBytes),
      )
      added.set(item, outcome)
    }
    await Promise.all(clients.map(ask))
  }

  return {
    async work(worker) {
      const redis = scene.redis(worker)
      for (let round = 0; !scene.isOver; round += 1) {
        if (floods && worker === 1 && round === FLOOD.afterRounds) await flood(worker)
        await (scene.random.chance(0.75) ? appendSome : setAndGet)(redis, worker)
        await nextWave(scene)
      }
    },
    async finish() {
      const redis = scene.redis(0)
      const items = (await scene.persist(() => redis.call('LRANGE', LOG, 0, -1))) as string[]
      judgeAdded(scene, added, items)
      const latest = new Map<string, string>()
      for (const item of items) {
        const connection = item.split(':')[0]!
        const before = latest.get(connection) ?? ''
        if (item < before) scene.wrong('pipeline-order', `${item} took effect after ${before}`)
        latest.set(connection, item)
      }
    },
  }
}
