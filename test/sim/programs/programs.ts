import type { CallOptions, CassioClient } from '@cassiopeia/client'
import type { KeyedRandom } from '@cassiopeia/env'
import type { Request } from '../../linearizable/key-operation'
import type { ProgramCall } from '../../linearizable/program-model'
import type { CallError, Command, RedisClient } from '../protocols/redis-client'

/** The methods that a run draws from. A repeated name is drawn more often. */
const MIXES = {
  plain: ['get', 'get', 'get', 'set', 'set', 'del', 'setMany'],
  lock: ['lock', 'lock', 'lock', 'get'],
  counter: ['increment', 'increment', 'increment', 'set', 'get'],
  all: ['get', 'get', 'set', 'set', 'del', 'setMany', 'lock', 'increment', 'update', 'transaction'],
} as const
type Mix = keyof typeof MIXES
type Method = (typeof MIXES)[Mix][number]

const LEVELS = ['ONE', 'QUORUM', 'ALL', 'ALL'] as const
type Level = (typeof LEVELS)[number] | 'SERIAL'

/** The keys change after this many calls for each, which keeps searches and reports short. */
const CALLS_PER_KEY = 80
/** Written numbers are this far apart, so that increments never lead from one to another. */
const VALUE_STEP = 1_000
const RECONNECT_SHARE = 0.01
const LONG_HOLD_SHARE = 0.25
const HOLD_MS_MAX = 150
const FAILURE_PAUSE_MS = 30

export interface ProgramStyle {
  readonly mix: Mix
  readonly keys: number
  /** The calls that one client has in flight. With 1, `setMany` repeats no key either. */
  readonly inFlightMax: number
  /** The share of calls with an abort or a tiny timeout. */
  readonly abandonShare: number
  /** The share of sets and deletes at SERIAL, and with `mixesLevels` of gets too. */
  readonly serialShare: number
  /** Plain calls of the SDK draw from `LEVELS`. Otherwise they are at QUORUM. */
  readonly mixesLevels?: boolean
}

export function drawStyle(random: KeyedRandom): ProgramStyle {
  return {
    mix: pick<Mix>(random, ['plain', 'lock', 'counter', 'all', 'all']),
    keys: pick(random, [1, 1, 2, 3]),
    inFlightMax: pick(random, [1, 1, 2, 4]),
    abandonShare: pick(random, [0, 0, 0.05, 0.2]),
    serialShare: pick(random, [0, 0, 0, 0.3, 1]),
  }
}

/** Consistency levels differ in their order only if a client has several calls in flight. */
export function withMixedLevels(style: ProgramStyle): ProgramStyle {
  const serialShare = Math.min(style.serialShare, 0.3)
  return { ...style, inFlightMax: Math.max(style.inFlightMax, 3), serialShare, mixesLevels: true }
}

/** The world that programs run in, simulated or real. */
export interface Stage {
  readonly random: KeyedRandom
  readonly nowMs: number
  readonly isOver: boolean
  sleep(ms: number): Promise<void>
  /** The pause of a program between two calls. */
  rest(): Promise<void>
}

/** What a call does to one key. The answer is filled in when it arrives. */
interface Effect {
  readonly key: string
  readonly request: Request
  readonly isPlain?: boolean
  readonly isSerial?: boolean
  readonly level?: 'ONE' | 'ALL'
  answer?: ProgramCall['answer']
  isRefused?: boolean
}

type CallRecord = Omit<ProgramCall, 'key' | 'verb'> & { readonly effects: readonly Effect[] }

/** One SDK client or one Redis connection: the unit whose calls keep their order. */
interface Caller {
  readonly id: number
  /** Only for Redis, where a program abandons its calls by closing the connection. */
  readonly close?: () => void
  isClosed?: boolean
}

/** Programs that mix all kinds of calls on a few keys, and record what they see. */
export class Programs {
  private readonly records: CallRecord[] = []
  private callers = 0
  private values = 0
  private lastMs = 0

  constructor(
    private readonly stage: Stage,
    private readonly style: ProgramStyle,
  ) {}

  /** Runs one program until the stage is over. Now and then it replaces its client. */
  async runSdk(connect: () => Promise<CassioClient>): Promise<void> {
    while (!this.stage.isOver) {
      const [sdk, caller] = [await connect(), { id: this.callers++ }]
      await this.keepCalling((method) => this.callSdk(sdk, caller, method, this.drawKey()))
      await sdk.disconnect()
    }
  }

  async runRedis(redis: RedisClient): Promise<void> {
    const newCaller = (): Caller => ({ id: this.callers++, close: () => redis.close() })
    let caller = newCaller()
    while (!this.stage.isOver) {
      await this.keepCalling((method) => {
        if (!redis.isConnected) caller = newCaller()
        return this.callRedis(redis, caller, method, this.drawKey())
      })
      caller.isClosed = true
      redis.close()
    }
  }

  /** Reads every key once more. @returns whether all reads succeeded. */
  async readAll(sdk: CassioClient): Promise<boolean> {
    const [caller, first] = [{ id: this.callers++ }, this.records.length]
    for (const key of this.histories().keys()) await this.callSdk(sdk, caller, 'get', key)
    return this.records.slice(first).every(({ outcome }) => outcome === 'ok')
  }

  /** The calls on each key, in the order in which they were made. */
  histories(): Map<string, ProgramCall[]> {
    const byKey = new Map<string, ProgramCall[]>()
    for (const { effects, ...record } of [...this.records].sort((a, b) => a.begin - b.begin)) {
      for (const { request, isRefused, ...effect } of effects) {
        const calls = byKey.get(effect.key) ?? []
        const outcome = isRefused ? 'refused' : record.outcome
        calls.push({ ...record, ...effect, ...request, outcome })
        byKey.set(effect.key, calls)
      }
    }
    return byKey
  }

  /** Makes calls until it is time to reconnect, and waits for their ends. */
  private async keepCalling(call: (method: Method) => Promise<unknown>): Promise<void> {
    const { stage, style } = this
    const inFlight = new Set<Promise<unknown>>()
    while (!stage.isOver && !stage.random.chance(RECONNECT_SHARE)) {
      const method = pick<Method>(stage.random, MIXES[style.mix])
      const running: Promise<unknown> = call(method).then(() => inFlight.delete(running))
      inFlight.add(running)
      if (inFlight.size >= style.inFlightMax) await Promise.race(inFlight)
      if (stage.random.chance(0.5)) await stage.rest()
    }
    await Promise.all(inFlight)
  }

  private async callSdk(
    sdk: CassioClient,
    caller: Caller,
    method: Method,
    key: string,
  ): Promise<void> {
    const { random } = this.stage
    const consistency = this.drawLevel(method)
    const level = { consistency }
    const value = this.nextValue()
    const effect = effectOf(method, key, value, consistency)
    const effects = method === 'update' || method === 'transaction' ? [] : [effect]
    const calls: Record<Method, (options: CallOptions) => Promise<unknown>> = {
      get: async (options) => {
        effect.answer = textOf(await sdk.get(key, { ...options, ...level }))
      },
      set: (options) => sdk.set(key, value, { ...options, ...level }),
      del: (options) => sdk.del(key, { ...options, ...level }),
      setMany: (options) => {
        const more = Array.from({ length: Math.min(2, this.style.inFlightMax - 1) }, () => {
          return [this.drawKey(), this.nextValue()] as const
        })
        effects.push(...more.map(([other, next]) => effectOf('set', other, next, consistency)))
        return sdk.setMany([[key, value], ...more], { ...options, ...level })
      },
      lock: async (options) => {
        const { applied, current } = await sdk.set(key, value, { ...options, ifAbsent: true })
        effect.isRefused = !applied
        if (!applied) effect.answer = textOf(current?.value)
      },
      increment: async (options) => {
        effect.answer = await sdk.increment(key, 1, options)
      },
      // The bodies of these two may run several times. Only the last run may take effect.
      update: (options) => {
        const change = (found: unknown) => {
          const next = this.nextValue()
          effects[0] = replacement(key, found, next)
          return next
        }
        return sdk.update(key, change, options)
      },
      transaction: (options) => {
        const keys = [...new Set([key, this.drawKey()])]
        return sdk.transaction(async (transaction) => {
          const found = await Promise.all(keys.map((each) => transaction.get(each)))
          for (const [index, each] of keys.entries()) {
            const next = this.nextValue()
            transaction.set(each, next)
            effects[index] = replacement(each, found[index], next)
          }
        }, options)
      },
    }
    await this.record(caller, method, effects, calls[method])
    if (method === 'lock' && !effect.isRefused) {
      // Short holds let the lock change hands during a stall. A long one shows a late delete.
      if (random.chance(LONG_HOLD_SHARE)) {
        await this.stage.sleep(random.below(HOLD_MS_MAX))
        await this.callSdk(sdk, caller, 'get', key)
      }
      await this.callSdk(sdk, caller, 'del', key)
    }
  }

  private callRedis(redis: RedisClient, caller: Caller, drawn: Method, key: string): Promise<void> {
    const value = this.nextValue()
    const commands: Partial<Record<Method, Command>> = {
      get: ['GET', key],
      set: ['SET', key, value],
      del: ['DEL', key],
      increment: ['INCR', key],
    }
    const method = drawn in commands ? drawn : 'get'
    const [command, effect] = [commands[method]!, effectOf(method, key, value, 'QUORUM')]
    return this.record(caller, `Redis ${command[0]}`, [effect], async () => {
      const answer = await redis.call(...command)
      if (method === 'get') effect.answer = textOf(answer)
      if (method === 'increment') effect.answer = Number(answer)
    })
  }

  /** Makes a call, abandons it by chance, and records it. Errors without `applied` pass. */
  private async record(
    caller: Caller,
    method: string,
    effects: readonly Effect[],
    call: (options: CallOptions) => Promise<unknown>,
  ): Promise<void> {
    const { stage, records } = this
    const isImpatient = !stage.isOver && stage.random.chance(this.style.abandonShare)
    const options = isImpatient ? this.abandonSoon(caller) : {}
    const isTransaction = method === 'transaction'
    const asked = { client: caller.id, method, effects, isTransaction, begin: this.tick() }
    try {
      await call(options)
      records.push({ ...asked, end: this.tick(), outcome: 'ok' })
    } catch (caught) {
      const { applied, message: error } = caught as CallError
      if (applied === undefined) throw caught
      const outcome = applied === 'none' ? 'failed' : 'unknown'
      const isAbandoned = Boolean(options.timeoutMs || options.signal?.aborted || caller.isClosed)
      records.push({ ...asked, end: this.tick(), outcome, error, isAbandoned })
      if (outcome === 'failed') await stage.sleep(FAILURE_PAUSE_MS)
    }
  }

  /** Gives the next call 0.3 to 50 ms, and returns its options. */
  private abandonSoon(caller: Caller): CallOptions {
    const { stage } = this
    const ms = 10 ** stage.random.between(-0.5, 1.7)
    if (caller.close === undefined && stage.random.chance(0.5)) return { timeoutMs: Math.ceil(ms) }
    const controller = new AbortController()
    void stage.sleep(ms).then(() => {
      controller.abort()
      if (caller.close === undefined || caller.isClosed) return
      caller.isClosed = true
      caller.close()
    })
    return { signal: controller.signal }
  }

  /** The time, made to rise with each event, so that events of one moment keep their order. */
  private tick(): number {
    this.lastMs = Math.max(this.stage.nowMs, this.lastMs + 1e-6)
    return this.lastMs
  }

  private drawLevel(method: Method): Level {
    const { random, isOver } = this.stage
    const { serialShare, mixesLevels } = this.style
    const isSerial = random.chance(serialShare)
    if (!mixesLevels || isOver) return isSerial && method !== 'get' ? 'SERIAL' : 'QUORUM'
    return isSerial ? 'SERIAL' : pick(random, LEVELS)
  }

  private drawKey(): string {
    const { keys } = this.style
    const generation = Math.floor(this.records.length / (CALLS_PER_KEY * keys))
    return `program:${generation}:${this.stage.random.below(keys)}`
  }

  private nextValue(): number {
    this.values += 1
    return this.values * VALUE_STEP
  }
}

function effectOf(method: Method, key: string, value: number, level: Level): Effect {
  if (method === 'increment') return { key, request: { verb: 'increment', by: 1 } }
  if (method === 'lock') return replacement(key, undefined, value)
  const terms = { key, ...((level === 'ONE' || level === 'ALL') && { level }) }
  const isSerial = level === 'SERIAL'
  if (method === 'get') return { ...terms, request: { verb: 'read' }, isSerial }
  if (method === 'del') return { ...terms, request: { verb: 'delete' }, isPlain: !isSerial }
  return { ...terms, request: { verb: 'write', value: String(value) }, isPlain: !isSerial }
}

function replacement(key: string, found: unknown, value: number): Effect {
  const condition = found === undefined ? 'absent' : { equals: String(found) }
  return { key, request: { verb: 'compareAndSet', condition, value: String(value) } }
}

function textOf(value: unknown): string | null {
  return value === undefined || value === null ? null : String(value)
}

function pick<T>(random: KeyedRandom, items: readonly T[]): T {
  return items[random.below(items.length)]!
}
