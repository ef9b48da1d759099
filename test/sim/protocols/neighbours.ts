import type { CassioClient } from '@cassiopeia/client'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import type { Answer, Command } from './redis-client'
import type { Scene, Workload } from './scene'

const LEVEL = 'LOCAL_QUORUM'
const CALL_MS = 5_000
const STEPS_MAX = 30
const FIELDS = ['a', 'b', 'c', 'd', 'e', 'f']
const SWAP = `local old = redis.call('GET', KEYS[1])
redis.call('SET', KEYS[1], ARGV[1])
return old`
const SWAP_UNDECLARED = SWAP.replaceAll('KEYS[1]', 'ARGV[2]')
/** No cell has this stamp, so a delete on this condition is a round that changes nothing. */
const NEVER = { ifStamp: '1-0-0000000000000000' }

interface Clients {
  readonly sdk: CassioClient
  /** The client of the keyspace in which `far` is. */
  readonly other: Pick<CassioClient, 'get' | 'set'>
  /** Sends commands at the level, and returns the last answer. */
  redis(...commands: Command[]): Promise<Answer>
}

/** A key, and what it must hold. */
interface Text {
  readonly key: string
  value?: string | undefined
}

/** Keys that one worker alone changes. */
interface Keys {
  readonly text: Text
  readonly partner: Text
  /** In a keyspace with another home, if the run has one. */
  readonly far: Text
  readonly hash: { readonly key: string; readonly fields: Map<string, string> }
}

/** Makes a call, and notes its change. @returns what it has found, and what it should have. */
type Step = (clients: Clients, keys: Keys, value: string) => Promise<[unknown, unknown]>

/** @returns the former value. */
function change(text: Text, value: string | undefined): string | undefined {
  const former = text.value
  text.value = value
  return former
}

const STEPS: Readonly<Record<string, Step>> = {
  async set({ sdk }, { text }, value) {
    change(text, value)
    return [(await sdk.set(text.key, value)) !== undefined, true]
  },
  async 'set far'({ other }, { far }, value) {
    change(far, value)
    return [(await other.set(far.key, value)) !== undefined, true]
  },
  async del({ sdk }, { text }) {
    change(text, undefined)
    return [(await sdk.del(text.key)) !== undefined, true]
  },
  async SET({ redis }, { partner }, value) {
    change(partner, value)
    return [await redis(['SET', partner.key, value]), 'OK']
  },
  get: async ({ sdk }, { text }) => [await sdk.get(text.key), text.value],
  'get far': async ({ other }, { far }) => [await other.get(far.key), far.value],
  GET: async ({ redis }, { partner }) => [await redis(['GET', partner.key]), partner.value],
  EXPIRE: async ({ redis }, { text }) => [
    await redis(['EXPIRE', text.key, 3_600]),
    Number(text.value !== undefined),
  ],
  script: async ({ redis }, { text }, value) => [
    await redis(['EVAL', SWAP, 1, text.key, value]),
    change(text, value),
  ],
  'undeclared script': async ({ redis }, { text }, value) => [
    await redis(['EVAL', SWAP_UNDECLARED, 0, value, text.key]),
    change(text, value),
  ],
  EXEC: async ({ redis }, { text, partner }, value) => [
    await redis(['MULTI'], ['GET', text.key], ['GETSET', partner.key, value], ['EXEC']),
    [text.value, change(partner, value)],
  ],
  transaction: async ({ sdk, other }, { text, partner, far }, value) => [
    await sdk.transaction(async (t) => {
      const there = other === sdk ? t : t.keyspace(DEFAULT_KEYSPACE)
      const found = await Promise.all([t.get(text.key), t.get(partner.key), there.get(far.key)])
      t.set(text.key, value)
      there.set(far.key, value)
      return found
    }),
    [change(text, value), partner.value, change(far, value)],
  ],
  async HSET({ redis }, { hash: { key, fields } }, value) {
    const [field, { size }] = [FIELDS[Number(value) % FIELDS.length]!, fields]
    return [await redis(['HSET', key, field, value]), fields.set(field, value).size - size]
  },
  async HDEL({ redis }, { hash: { key, fields } }, value) {
    const field = FIELDS[Number(value) % FIELDS.length]!
    return [await redis(['HDEL', key, field]), Number(fields.delete(field))]
  },
  async 'del hash'({ sdk }, { hash }) {
    hash.fields.clear()
    return [(await sdk.del(hash.key)) !== undefined, true]
  },
  HLEN: async ({ redis }, { hash }) => [await redis(['HLEN', hash.key]), hash.fields.size],
  HMGET: async ({ redis }, { hash }) => [
    await redis(['HMGET', hash.key, ...FIELDS]),
    FIELDS.map((field) => hash.fields.get(field)),
  ],
}
const DRAWN = [...Object.keys(STEPS), 'set', 'get', 'HSET', 'HSET', 'HMGET']

/**
 * Clients of one datacenter take turns on a few keys at LOCAL_QUORUM, with plain calls, scripts,
 * transactions across keyspaces, and a large hash. So each answer is known beforehand. Meanwhile a
 * client of another datacenter runs rounds on these keys that change nothing.
 */
export function neighbours(scene: Scene): Workload {
  const { plan, random } = scene
  const { clients: datacenters } = plan.sites!
  // The operator spares only the home of the run's keyspace.
  const hasOther = scene.keyspace !== undefined && !plan.kinds.includes('loseSpareSite')

  async function connect(worker: number): Promise<Clients> {
    // A repeated write may take effect twice outside the home, where it is not linearizable.
    const options = { consistency: LEVEL, timeoutMs: CALL_MS, attemptTimeoutMs: CALL_MS } as const
    const [sdk, connection] = [await scene.sdk(worker, options), scene.redis(worker)]
    async function redis(...commands: Command[]): Promise<Answer> {
      const last = (await connection.pipeline([['CASSIO.CONSISTENCY', LEVEL], ...commands])).at(-1)!
      if (last instanceof Error) throw last
      return last
    }
    return { sdk, other: hasOther ? sdk.keyspace(DEFAULT_KEYSPACE) : sdk, redis }
  }

  /** Uses new keys, until a call fails. */
  async function useKeys(worker: number, both: Clients[], stranger: CassioClient): Promise<void> {
    const prefix = `neighbours:${scene.unique()}:`
    const keys: Keys = {
      text: { key: `${prefix}text` },
      partner: { key: `${prefix}partner` },
      far: { key: `${prefix}far` },
      hash: { key: `${prefix}hash`, fields: new Map() },
    }
    const done: string[] = []
    while (done.length < STEPS_MAX && !scene.isOver) {
      const [name, { key }] = [scene.pick(DRAWN), scene.pick([keys.text, keys.partner, keys.hash])]
      if (random.chance(0.3)) void scene.attempt(`round on ${key}`, () => stranger.del(key, NEVER))
      const { value: pair } = await scene.attempt(`${name} ${prefix}`, () =>
        STEPS[name]!(scene.pick(both), keys, scene.unique()),
      )
      if (pair === undefined || scene.isGone(scene.datacenterOf(worker)!)) return
      done.push(name)
      const [found, expected] = pair.map((each) => JSON.stringify(each ?? null))
      if (found !== expected) {
        return scene.wrong('local-session', `${prefix} ${done}: ${found} instead of ${expected}`)
      }
      if (random.chance(0.3)) await scene.rest()
    }
  }

  return {
    async work(worker) {
      // The second client is on the same machine, and begins with another node.
      const both = [await connect(worker), await connect(worker + datacenters.length)]
      const stranger = await scene.sdk(worker + 1)
      while (!scene.isOver) {
        await useKeys(worker, both, stranger)
        await scene.rest()
      }
    },
    async finish() {},
  }
}
