/**
 * Several Redis clients use the same few keys at the same time, by commands on several keys,
 * transactions and scripts. One order of all calls must explain all answers by `RedisModel`, and
 * agree with real time. A call that a node has refused has no place in that order, so whatever it
 * has left behind contradicts a later answer.
 *
 * Pages have a few items, so that small results are built in pages, and a limit or the quota is so
 * low that transactions reach it in their middle.
 */
import { KeyedRandom } from '@cassiopeia/env'
import { onBrokenInvariant } from '@cassiopeia/protocol'
import { connectClient, withCluster } from '../../../packages/kv/test/node/support'
import type { SimulatedCluster } from '../../../packages/server/src'
import { byTier } from '../../tiers'
import { pick } from '../protocols/command-patterns'
import { type Answer, CallError, RedisClient } from '../protocols/redis-client'
import { type Call, judge, type Made, ownErrorOf, requestsOf, resultOf } from './calls'
import { CallSource } from './draw-calls'
import type { Limit, Plan } from './draw-plan'
import type { Result, Words } from './redis-model'

const KEYSPACE = 'shop'
/** Nodes gossip the size of a keyspace only if it is a thousandth of its quota. */
const QUOTA_BYTES = Object.freeze({ low: 1, high: 20_000 })
/** After this time the nodes know the keyspace's size. */
const MEASURING_MS = 3_000
/** After this time every call has ended, and the locks of a dead node are gone. */
const HEALING_MS = 12_000
/** The share of transactions that a WATCH guards. */
const WATCH_SHARE = 0.15

/**
 * A search that needs more steps is undecided, and fails. A few valid histories in a thousand need
 * more than the gate's: that of seed 967244285 has an order, which takes 441,796 steps to find.
 */
const STEPS_MAX = byTier(200_000, 5_000_000)

const REFUSALS: Readonly<Record<Limit, RegExp>> = {
  quota: /CASSIO_QUOTA/,
  keys: /a transaction can use \d+ keys/,
  writes: /a transaction can write \d+ bytes/,
  changes: /can change \d+ bytes of a collection|can copy about|the source has changed during each/,
  value: /CASSIO_VALUE_TOO_LARGE/,
}
const FAULT_ERRORS =
  /CASSIO_(TIMEOUT|UNAVAILABLE|OVERLOADED|CLOSED|CONNECTION)|the connection is lost/
/** These commands add nothing, so the quota must let them pass. */
const NEVER_GROWING =
  /^(M?GET|EXISTS|DEL|RENAME(NX)?|B?L(M?POP|RANGE)|S(MEMBERS|REM)|Z(RANGE|REM|MPOP))$/

export interface Report {
  /** Empty if the run has passed. */
  readonly violations: readonly string[]
  readonly history: readonly Made[]
  /** The calls that were refused at the plan's limit. */
  readonly refused: readonly Call[]
}

/** @param calls How many calls the clients make together. */
export async function runMultiKeyWorld(plan: Plan, calls: number): Promise<Report> {
  const { seed, nodes, tuning } = plan
  const node = { partitionBits: 10, ...plan.node }
  const broken: string[] = []
  const stopListening = onBrokenInvariant(({ message }) => broken.push(message))
  let world!: World
  const { fatalErrors } = await withCluster({ seed, nodes, tuning, node }, (cluster) => {
    world = new World(plan, cluster)
    return world.run(calls)
  }).finally(stopListening)
  const { history, refused, violations } = world
  violations.push(...broken, ...fatalErrors.map(String))
  const disorder = judge(history, STEPS_MAX)
  return { history, refused, violations: disorder ? [...violations, disorder] : violations }
}

class World {
  readonly history: Made[] = []
  readonly refused: Call[] = []
  readonly violations: string[] = []
  private readonly random: KeyedRandom
  private readonly source: CallSource
  /** Counts the beginnings and ends of calls, and is the history's clock. */
  private events = 0
  private callsLeft = 0

  constructor(
    private readonly plan: Plan,
    private readonly cluster: SimulatedCluster,
  ) {
    this.random = new KeyedRandom(plan.seed, 'multi-key world')
    this.source = new CallSource(new KeyedRandom(plan.seed, 'multi-key calls'), plan.mix)
  }

  async run(calls: number): Promise<void> {
    const { cluster, plan, source } = this
    const sdk = await connectClient(cluster)
    const hasQuota = plan.limit === 'quota'
    await cluster.run(
      sdk.keyspaces.create(KEYSPACE, hasQuota ? { quotaBytes: QUOTA_BYTES.high } : {}),
    )
    await this.inTurn(source.fill(plan.filledRounds))
    if (hasQuota) await cluster.advance(MEASURING_MS)

    this.callsLeft = calls
    const setQuota = (quotaBytes: number) => sdk.keyspaces.change(KEYSPACE, { quotaBytes })
    await cluster.run(() =>
      Promise.all([
        ...Array.from({ length: plan.clients }, (_, i) => this.work(i)),
        hasQuota && this.moveQuota(setQuota),
        plan.hasFaults && this.disturb(calls),
      ]),
    )
    await cluster.run(sdk.disconnect())

    if (plan.hasFaults) await cluster.advance(HEALING_MS)
    const reads = source.keys.map((key): Call => ({ form: 'multi', commands: source.readsOf(key) }))
    const results = await this.inTurn(reads)
    if (results.includes(undefined)) this.violations.push('a key cannot be read in the end')
  }

  private connect(node: number): RedisClient {
    const { cluster } = this
    return new RedisClient(cluster.clientPorts(), () => cluster.contactPoints, node, KEYSPACE)
  }

  private inTurn(calls: readonly Call[]): Promise<(Result | undefined)[]> {
    return this.cluster.run(async () => {
      const redis = this.connect(0)
      const results: (Result | undefined)[] = []
      for (const call of calls) results.push(await this.make(redis, call))
      redis.close()
      return results
    })
  }

  private async work(client: number): Promise<void> {
    const { random } = this
    const redis = this.connect(this.plan.sharesNode ? 0 : client)
    while (this.callsLeft > 0) {
      this.callsLeft -= 1
      const call = this.source.next(client)
      const isWatched = call.form === 'multi' && random.chance(WATCH_SHARE)
      await (isWatched ? this.makeWatched(redis, call) : this.make(redis, call))
      await this.sleep(redis.isConnected ? random.between(0, this.plan.pauseMsMax) : 300)
    }
    redis.close()
  }

  /** Watches and reads a key first. If EXEC succeeds, it must find the key as it was read. */
  private async makeWatched(redis: RedisClient, call: Call): Promise<void> {
    const key = pick(this.random, this.source.keys)
    const commands = this.source.readsOf(key)
    const [watch] = await redis.pipeline([['WATCH', key]])
    const read = watch === 'OK' && (await this.make(redis, { form: 'pcall', commands }))
    if (Array.isArray(read)) await this.make(redis, call, { commands, results: read })
    else redis.close()
  }

  /**
   * Makes a call and records it.
   * @param guard Reads that count as the transaction's first commands, with their results.
   * @returns its result, if it was carried out.
   */
  private async make(
    redis: RedisClient,
    call: Call,
    guard?: { readonly commands: readonly Words[]; readonly results: readonly Result[] },
  ): Promise<Result | undefined> {
    const begin = this.events++
    const answers = await redis.pipeline(requestsOf(call))
    const commands = [...(guard?.commands ?? []), ...call.commands]
    const made = { ...call, commands, begin, end: this.events++ }
    const answer = answers.at(-1)!
    if (answer instanceof CallError && ownErrorOf(answer) === undefined) {
      this.checkRefusal(call, answers)
      this.history.push({ ...made, outcome: answer.applied === 'none' ? 'failed' : 'unknown' })
      return undefined
    }
    // The watched key has changed, or the command has waited in vain.
    if (answer === null && (guard !== undefined || commands[0]![0]!.startsWith('B')))
      return undefined
    const own = resultOf(call, answer)
    const result = guard === undefined ? own : [...guard.results, ...(own as Result[])]
    this.history.push({ ...made, outcome: 'ok', result })
    return result
  }

  /** A node that refused everything would agree with every model, so a refusal needs a reason. */
  private checkRefusal(call: Call, answers: readonly Answer[]): void {
    const { limit, hasFaults } = this.plan
    const { message } = answers.find((each) => each instanceof Error) as Error
    const mayGrow = call.commands.some(([name]) => !NEVER_GROWING.test(name!))
    if (limit !== undefined && REFUSALS[limit].test(message) && (limit !== 'quota' || mayGrow)) {
      this.refused.push(call)
    } else if (!hasFaults || !FAULT_ERRORS.test(message)) {
      this.violations.push(`${call.form} ${call.commands.join('; ')} has failed: ${message}`)
    }
  }

  /** Moves the quota below the keyspace's size and back, for as long as the clients work. */
  private async moveQuota(setQuota: (bytes: number) => Promise<unknown>): Promise<void> {
    for (let isLow = true; this.callsLeft > 0; isLow = !isLow) {
      await setQuota(isLow ? QUOTA_BYTES.low : QUOTA_BYTES.high).catch((error) => {
        if (!this.plan.hasFaults) throw error
      })
      await this.sleep(this.random.between(50, 300))
    }
  }

  /** Kills a node or cuts it off, at some moment of the clients' work, and brings it back. */
  private async disturb(calls: number): Promise<void> {
    const { cluster, random, plan } = this
    const callsLeft = random.between(0.3, 0.8) * calls
    while (this.callsLeft > callsLeft) await this.sleep(random.between(0, 10))
    const node = random.below(plan.nodes)
    const others = cluster.contactPoints.map((_, i) => i).filter((i) => i !== node)
    const fault = pick(random, ['kill', 'powerCut', 'cut'] as const)
    if (fault === 'cut') cluster.partition([[node], others])
    else cluster[fault](node)
    await this.sleep(pick(random, [20, 500, 3_000]))
    if (fault === 'cut') cluster.heal()
    else await cluster.restart(node)
  }

  private sleep(ms: number): Promise<void> {
    return this.cluster.simulation.sleep(ms)
  }
}
