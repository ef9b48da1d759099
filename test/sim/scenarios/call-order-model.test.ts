/**
 * One client makes bursts of random calls on a few keys, awaits none of them, and aborts some. The
 * answers must be those of a model that carries the calls out one after the other.
 */
import { isDeepStrictEqual } from 'node:util'
import { CassioClient, type CassioError } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { startCluster } from '../../../packages/server/src'
import { testSeeds } from '../../seed'
import { byTier } from '../../tiers'

const KEYS = ['a', 'b', 'c']
const FIELDS = ['f', 'g', 'h', 'i', 'j', 'k']
const BURSTS = 6
const BURST_CALLS_MAX = 300
/** How long later calls wait for a transaction. */
const CLAIM_MS = 1_000
/** Bursts with transactions are shorter, so that almost all end within `CLAIM_MS`. */
const TRANSACTION_BURST_CALLS_MAX = 60
/** A call may wait for many aborted writes in turn, each until the deadline of its attempt. */
const TIMEOUT_MS = 60_000
/** Longer than a key keeps its floor after a write with an unknown outcome. */
const QUIET_MS = 15_000

/** The values of the keys, and of the fields of one hash. */
type State = Record<string, number | undefined>
type Options = { readonly timeoutMs: number; readonly signal: AbortSignal | undefined }
type Outcome = PromiseSettledResult<unknown>
type Store = ReturnType<CassioClient['keyspace']> | CassioClient

interface Call {
  send(store: Store, options: Options): Promise<unknown>
  /** Changes `state` as the call does, and returns the expected answer. */
  apply(state: State): unknown
}

/** The random arguments of a call. `value` is unique, so a wrong answer shows its origin. */
interface Args {
  readonly key: string
  readonly other: string
  /** May repeat keys, and may be longer than the window of a batch. */
  readonly keys: readonly string[]
  readonly field: string
  readonly value: number
}

const nothing = () => undefined
const mixed = (old: number | undefined, value: number) => ((old ?? 0) * 3 + value) % 1_000_003

const KINDS = {
  get: ({ key }) => ({
    send: (store, options) => store.get(key, options),
    apply: (state) => state[key],
  }),
  getEntry: ({ key }) => ({
    send: async (store, options) => (await store.getEntry(key, options))?.value,
    apply: (state) => state[key],
  }),
  has: ({ key }) => ({
    send: (store, options) => store.has(key, options),
    apply: (state) => state[key] !== undefined,
  }),
  getMany: ({ keys }) => ({
    send: (store, options) => store.getMany(keys, options),
    apply: (state) => keys.map((key) => state[key]),
  }),
  set: ({ key, value }) => ({
    send: (store, options) => store.set(key, value, options).then(nothing),
    apply: (state) => void Object.assign(state, { [key]: value }),
  }),
  del: ({ key }) => ({
    send: (store, options) => store.del(key, options).then(nothing),
    apply: (state) => void Object.assign(state, { [key]: undefined }),
  }),
  setMany: ({ keys, value }) => {
    const entries = keys.map((key, i): [string, number] => [key, value + i])
    return {
      // It gets no signal, because an aborted batch may be applied in part.
      send: (store, { timeoutMs }) => store.setMany(entries, { timeoutMs }).then(nothing),
      apply: (state) => void Object.assign(state, Object.fromEntries(entries)),
    }
  },
  increment: ({ key }) => ({
    send: (store, options) => store.increment(key, 1, options),
    apply: (state) => Object.assign(state, { [key]: (state[key] ?? 0) + 1 })[key],
  }),
  setIfAbsent: ({ key, value }) => ({
    send: async (store, options) =>
      (await store.set(key, value, { ...options, ifAbsent: true })).applied,
    apply: (state) => {
      const isAbsent = state[key] === undefined
      state[key] ??= value
      return isAbsent
    },
  }),
  touch: ({ key }) => ({
    send: (store, options) => store.touch(key, { ...options, ttlMs: 86_400_000 }),
    apply: (state) => state[key] !== undefined,
  }),
  update: ({ key, value }) => ({
    send: (store, options) => store.update<number>(key, (old) => mixed(old, value), options),
    apply: (state) => Object.assign(state, { [key]: mixed(state[key], value) })[key],
  }),
  transaction: ({ key, other, value }) => ({
    send: (store, options) =>
      store.transaction(async (t) => {
        const found = await Promise.all([t.get<number>(key), t.get<number>(other)])
        t.set(key, mixed(found[1], value))
        return found
      }, options),
    apply: (state) => {
      const found = [state[key], state[other]]
      state[key] = mixed(found[1], value)
      return found
    },
  }),
  hashGet: ({ field }) => ({
    send: (store, options) => store.hashAt('hash').get(field, options),
    apply: (state) => state[field]?.toString(),
  }),
  hashSet: ({ field, value }) => ({
    send: (store, options) => store.hashAt('hash').set(field, `${value}`, options).then(nothing),
    apply: (state) => void Object.assign(state, { [field]: value }),
  }),
} satisfies Record<string, (args: Args) => Call>

type Kind = keyof typeof KINDS

/** Writes that are certain to stand between two transactions, unless they are aborted. */
const SEPARATING: readonly Kind[] = ['set', 'del', 'increment', 'setIfAbsent', 'touch', 'update']

interface Planned {
  readonly number: number
  readonly title: string
  readonly call: Call
  /** The keys that the call may write. */
  readonly written: readonly string[]
  readonly abortAfterMs: number | undefined
}

function writtenBy(kind: Kind, { key, keys }: Args): readonly string[] {
  if (kind === 'hashSet') return ['hash']
  if (kind === 'setMany') return keys
  return kind === 'transaction' || SEPARATING.includes(kind) ? [key] : []
}

/** Each burst has only some kinds of calls, so that long merges and chains occur. */
function planBurst(random: KeyedRandom, firstValue: number): Planned[] {
  const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
  const kinds = Array.from({ length: 2 + random.below(9) }, () =>
    pick(Object.keys(KINDS) as Kind[]),
  )
  const someKeys = KEYS.slice(0, 1 + random.below(KEYS.length))
  const abortShare = pick([0, 0.03, 0.2])
  // Two transactions may swap unless a write stands between them, so a burst has no such pair.
  const claimed = new Set<string>()
  const burst: Planned[] = []
  const callsMax = kinds.includes('transaction') ? TRANSACTION_BURST_CALLS_MAX : BURST_CALLS_MAX
  for (let i = random.below(callsMax); i >= 0; i -= 1) {
    const [kind, key, other] = [pick(kinds), pick(someKeys), pick(someKeys)]
    const abortAfterMs = random.chance(abortShare) ? random.unit() * pick([5, 50, 500]) : undefined
    if (kind === 'transaction') {
      if (claimed.has(key) || claimed.has(other)) continue
      claimed.add(key).add(other)
    } else if (SEPARATING.includes(kind) && abortAfterMs === undefined) claimed.delete(key)
    const keys = Array.from({ length: random.chance(0.03) ? 150 : 3 }, () => pick(someKeys))
    const value = firstValue + 1_000 * burst.length
    const args = { key, other, keys, field: pick(FIELDS), value }
    const title = `${kind} ${JSON.stringify({ ...args, keys: keys.slice(0, 3).join('') })}`
    const written = writtenBy(kind, args)
    burst.push({ number: value, title, call: KINDS[kind](args), written, abortAfterMs })
  }
  return burst
}

/** One way in which the calls so far may have taken effect. */
interface World {
  readonly state: State
  /** Writes with an unknown outcome. Each may take effect until the next write of its key. */
  readonly strays: readonly Planned[]
}

function distinct(worlds: readonly World[]): World[] {
  const nameOf = ({ state, strays }: World) =>
    `${[...KEYS, ...FIELDS].map((name) => state[name])} ${strays.map(({ title }) => title)}`
  return [...new Map(worlds.map((world) => [nameOf(world), world])).values()]
}

function withoutKeysOf(strays: readonly Planned[], { written }: Planned): Planned[] {
  return strays.filter((stray) => !written.includes(stray.written[0]!))
}

/** Adds the worlds in which some of the strays have taken effect. */
function withStraysApplied(worlds: readonly World[]): World[] {
  let all = [...worlds]
  const strays = [...new Set(worlds.flatMap((world) => world.strays))]
  for (const stray of strays.sort((one, other) => one.number - other.number)) {
    const applied = all.flatMap((world) => {
      const at = world.strays.indexOf(stray)
      if (at < 0) return []
      const state = { ...world.state }
      stray.call.apply(state)
      const earlier = withoutKeysOf(world.strays.slice(0, at), stray)
      return [{ state, strays: [...earlier, ...world.strays.slice(at + 1)] }]
    })
    all = distinct([...all, ...applied])
  }
  return all
}

/** Returns the worlds that are possible after a call with this outcome. */
function worldsAfter(worlds: World[], planned: Planned, outcome: Outcome): World[] {
  if (outcome.status === 'rejected') {
    const error = outcome.reason as CassioError
    if (error.code !== 'CASSIO_ABORTED') throw error
    if (error.applied === 'none') return worlds
    return worlds.map(({ state, strays }) => ({ state, strays: [...strays, planned] }))
  }
  const after = withStraysApplied(worlds).flatMap((world) => {
    const state = { ...world.state }
    const isRight = isDeepStrictEqual(planned.call.apply(state), outcome.value)
    return isRight ? [{ state, strays: withoutKeysOf(world.strays, planned) }] : []
  })
  return distinct(after)
}

/** Returns the worlds that are possible after a burst. @throws if there is none. */
function check(before: World[], burst: readonly Planned[], outcomes: readonly Outcome[]): World[] {
  const history: string[] = []
  return burst.reduce((worlds, planned, i) => {
    const outcome = outcomes[i]!
    const answer = outcome.status === 'fulfilled' ? outcome.value : outcome.reason.applied
    history.push(`${planned.title}: ${JSON.stringify(answer)}`)
    const after = worldsAfter(worlds, planned, outcome)
    if (after.length > 0) return after
    const lines = [...history.slice(-20), `on a state like ${JSON.stringify(worlds[0]!.state)}`]
    throw new Error(`the last of these calls has a wrong answer:\n${lines.join('\n')}`)
  }, before)
}

/** Counts what the private tables of `KeyOrder` still hold. */
function leftovers(client: CassioClient): Record<string, number> {
  // biome-ignore lint/suspicious/noExplicitAny: the tables are private
  const { order, inFlight } = (client as any).core.session.dispatcher()
  const slots = [...order.lone.reads, ...order.lone.writes].filter(Boolean).length
  const batches = [order.deferred.reads, order.deferred.writes].filter(({ isEmpty }) => !isEmpty)
  return { keys: order.keys.size, slots, batches: batches.length, inFlight }
}

testSeeds('call order: random bursts: answers as if awaited', byTier(2, 100), async (seed) => {
  const random = new KeyedRandom(seed, 'bursts')
  const cluster = await startCluster({ simulated: true, seed, node: { partitionBits: 10 } })
  const { contactPoints, simulation } = cluster
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports })
  let hasSlowTransaction = false

  const send = async (store: Store, { title, call, abortAfterMs }: Planned) => {
    const [aborter, startMs] = [new AbortController(), ports.clock.monotonicMs()]
    if (abortAfterMs !== undefined) void simulation.sleep(abortAfterMs).then(() => aborter.abort())
    const signal = abortAfterMs === undefined ? undefined : aborter.signal
    try {
      return await call.send(store, { timeoutMs: TIMEOUT_MS, signal })
    } finally {
      const isSlow = ports.clock.monotonicMs() - startMs >= CLAIM_MS
      hasSlowTransaction ||= isSlow && title.startsWith('transaction')
    }
  }

  try {
    await cluster.run(async () => {
      await client.connect()
      await simulation.sleep(2_000)
      if (seed % 2 === 0) await client.keyspaces.create('shop')
      const store = seed % 2 === 0 ? client.keyspace('shop') : client
      let worlds: World[] = [{ state: {}, strays: [] }]
      for (let i = 0; i < BURSTS; i += 1) {
        const burst = planBurst(random, (i + 1) * 1_000_000)
        const outcomes = await Promise.allSettled(burst.map((each) => send(store, each)))
        // Later calls may have overtaken a transaction, so the keys' values are unknown.
        if (hasSlowTransaction) break
        worlds = check(worlds, burst, outcomes)
      }
      await simulation.sleep(TIMEOUT_MS + QUIET_MS)
      expect(leftovers(client)).toEqual({ keys: 0, slots: 0, batches: 0, inFlight: 0 })
    })
  } finally {
    await cluster.run(client.disconnect())
    await cluster.close()
  }
})
