/**
 * One client sends random commands on collections to a real Redis and to a simulated cluster, and
 * all answers must be the same. Collections cross the size at which they become large. Meanwhile
 * nodes are killed, also in the middle of a call, or a keyspace changes its number of replicas.
 */
import type { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { onBrokenInvariant } from '@cassiopeia/protocol'
import { connectClient, withCluster } from '../../../packages/kv/test/node/support'
import type { SimulatedCluster } from '../../../packages/server/src'
import { pick, pickPattern } from '../../sim/protocols/command-patterns'
import { type Answer, CallError } from '../../sim/protocols/redis-client'
import type { RawRedis } from '../redis-tools'
import { differenceOf, sortedPairs } from './answers'
import { CommandSource, FAMILIES, type Shape } from './draw-commands'
import { alone, type Call, DATABASES, type Target, Twins } from './twins'

export interface Plan {
  readonly seed: number
  readonly steps: number
  readonly nodes: number
  readonly shape: Shape
  /** Whether the seed lowers thresholds and switches shortcuts off. */
  readonly isTuned: boolean
  /** Whether database 1 changes its replication factor. No call is made while a node is down then. */
  readonly changesFactor: boolean
}

const KEYSPACE = 'second'
/** After this time every call has ended, and the locks of a dead node are gone. */
const HEALING_MS = 12_000
/** After this time the other nodes use a node that has started again. */
const RECONNECTING_MS = 3_000

/** The weights of the methods of `Run`. */
const STEPS = Object.freeze({
  pipeline: 70,
  burst: 4,
  scan: 3,
  pop: 2,
  expire: 1,
  rest: 4,
  compareData: 2,
  interrupt: 2,
  outage: 1,
  changeFactor: 2,
})

export function drawPlan(seed: number, steps: number): Plan {
  const random = new KeyedRandom(seed, 'differential plan')
  const some = [pick(random, FAMILIES), pick(random, FAMILIES)]
  const [members, memberBytes, bulkMax] = pick(random, [
    [40, 900, 30],
    [400, 100, 150],
    [400, 100, 150],
    [8_000, 8, 3_000],
    [4_000, 200, 2_500],
  ] as const)
  const families = random.chance(0.3) ? FAMILIES : some
  return {
    seed,
    steps,
    nodes: pick(random, [1, 3, 3, 3, 4]),
    shape: { families, keysPerFamily: pick(random, [1, 2, 3]), members, memberBytes, bulkMax },
    isTuned: random.chance(0.5),
    changesFactor: random.chance(0.4),
  }
}

/** @throws the first difference. */
export async function runDifferential(redis: RawRedis, plan: Plan): Promise<void> {
  const { seed, nodes, isTuned } = plan
  const node = { partitionBits: 10, memtableBytes: 128 * 1024, repairIntervalMs: 60_000 }
  // A command waits for the mutations of a long list of changes, which are sent one by one. With
  // one element in each, those of the largest command would take longer than a command may.
  const mutationBytes = Math.ceil((plan.shape.bulkMax / 200) * plan.shape.memberBytes)
  // Each slice of a read takes a round trip. With slices of 1 KiB, the largest reads time out.
  const sliceBytes = Math.ceil((plan.shape.members / 100) * plan.shape.memberBytes)
  const drawnAtLeast = {
    'collections.mutation-bytes': mutationBytes,
    'replica.slice-bytes': sliceBytes,
  }
  const tuning = isTuned ? { drawnAtLeast } : undefined
  const broken: Error[] = []
  const stopListening = onBrokenInvariant((error) => broken.push(error))
  await redis.ask('FLUSHALL')
  const options = { seed, nodes, node, tuning, virtualTimers: false } as const
  const { fatalErrors } = await withCluster(options, async (cluster) => {
    const sdk = await connectClient(cluster)
    await cluster.run(sdk.keyspaces.create(KEYSPACE))
    await new Run(plan, cluster, new Twins(redis, cluster), sdk).all()
    await cluster.run(sdk.disconnect())
  }).finally(stopListening)
  expect([...broken, ...fatalErrors]).toEqual([])
}

class Run {
  private readonly random: KeyedRandom
  private readonly source: CommandSource
  private step = 0

  constructor(
    private readonly plan: Plan,
    private readonly cluster: SimulatedCluster,
    private readonly twins: Twins,
    private readonly sdk: CassioClient,
  ) {
    this.random = new KeyedRandom(plan.seed, 'differential steps')
    this.source = new CommandSource(new KeyedRandom(plan.seed, 'differential commands'), plan.shape)
  }

  async all(): Promise<void> {
    for (; this.step < this.plan.steps; this.step += 1) {
      await this[pickPattern(this.random, STEPS) as keyof typeof STEPS]()
    }
    await this.interrupt()
    // Dead generations are removed meanwhile, which must not touch the others.
    await this.cluster.advance(HEALING_MS)
    await this.compareData()
  }

  private async pipeline(): Promise<void> {
    const length = this.random.chance(0.6) ? 1 : 2 + this.random.below(6)
    const calls = Array.from({ length }, () => this.call())
    this.check(await this.twins.compare(this.target(), calls))
  }

  /** Many small commands of one kind, which share rounds. */
  private async burst(): Promise<void> {
    const calls = this.source.next(2 + this.random.below(60)).map((command) => alone(...command))
    this.check(await this.twins.compare(this.target(), calls))
  }

  /** Cursors are each server's own, so only the items of a whole scan are compared. */
  private async scan(): Promise<void> {
    const { random, twins } = this
    const [family, name, whole, ...rest] = pick(random, [
      ['hash', 'HSCAN', 'HGETALL'],
      ['set', 'SSCAN', 'SMEMBERS'],
      ['zset', 'ZSCAN', 'ZRANGE', 0, -1, 'WITHSCORES'],
    ] as const)
    const [key, { database }] = [this.source.key(family), this.target()]
    const theirs = await twins.askRedis(database, alone(whole, key, ...rest))
    if (!Array.isArray(theirs)) return
    const ours: Answer[] = []
    let cursor = '0'
    do {
      const call = alone(name, key, cursor, 'COUNT', 20 + this.source.count())
      const [next, items] = await this.askForArray({ ...this.target(), database }, call)
      ours.push(...(items as Answer[]))
      cursor = next as string
    } while (cursor !== '0')
    const sorted = (items: Answer[]) => (family === 'set' ? items.sort() : sortedPairs(items))
    this.check(differenceOf(sorted(theirs), sorted(ours), ` of ${name} ${key}`))
  }

  /** The node chooses the members. Redis must have as many, and all of these. */
  private async pop(): Promise<void> {
    const { source, twins } = this
    const [key, count, target] = [source.key('set'), source.count(), this.target()]
    const before = await twins.askRedis(target.database, alone('SMEMBERS', key))
    if (!Array.isArray(before)) return
    const popped = await this.askForArray(target, alone('SPOP', key, count))
    const removed = await twins.askRedis(
      target.database,
      alone('SREM', key, ...popped.map(bytesOf)),
    )
    const wanted = Math.min(count, before.length)
    this.check(
      differenceOf([wanted, wanted], [popped.length, popped.length && removed], ' of SPOP'),
    )
  }

  /** Redis does not have the cluster's time, so there the key is deleted. */
  private async expire(): Promise<void> {
    const key = this.source.key(pick(this.random, this.plan.shape.families))
    const target = this.target()
    const ours = await this.twins.askCluster(target, [alone('PEXPIRE', key, 200)])
    await this.cluster.advance(300)
    this.check(await this.twins.compare(target, [alone('DEL', key)], ours))
  }

  /** Lets the work in the background go on: cells are written, and headers shortened. */
  private rest(): Promise<void> {
    return this.cluster.advance(pick(this.random, [20, 200, 2_500]))
  }

  private async compareData(): Promise<void> {
    this.check(await this.twins.compareData(this.target().node))
  }

  /** Kills a node during its call, or just after it, before it has written the cells. */
  private async interrupt(): Promise<void> {
    const { cluster, random } = this
    const [target, call] = [this.target(), this.call()]
    await this.twins.askCluster(target, [alone('PING')])
    const [answer] = await cluster.run(async () => {
      const answers = this.twins.send(target, [call])
      await Promise.race([answers, cluster.simulation.sleep(random.between(0, 20))])
      this.kill(target.node)
      return answers
    })
    await this.restart(target.node)
    await this.judgeDisturbed(target, call, answer!)
  }

  /** Makes calls while a node is down, which therefore has old cells afterwards. */
  private async outage(): Promise<void> {
    const { plan, random, twins } = this
    const { node } = this.target()
    const calls = plan.nodes < 3 || plan.changesFactor ? 0 : random.below(20)
    this.kill(node)
    for (let i = 0; i < calls; i += 1) {
      const [target, call] = [this.target(), this.call()]
      await this.judgeDisturbed(target, call, (await twins.askCluster(target, [call]))[0]!)
    }
    await this.restart(node)
  }

  /** The data moves in the background, during the next steps. */
  private async changeFactor(): Promise<void> {
    if (!this.plan.changesFactor) return
    const replicationFactor = 1 + this.random.below(Math.min(3, this.plan.nodes))
    await this.cluster.run(this.sdk.keyspaces.change(KEYSPACE, { replicationFactor }))
  }

  /** A call that a fault has hit may fail. It must then have taken effect as a whole, or not at all. */
  private async judgeDisturbed(target: Target, call: Call, answer: Answer): Promise<void> {
    const { twins } = this
    const isHit =
      answer instanceof CallError &&
      /CASSIO_(TIMEOUT|UNAVAILABLE|CONNECTION)|is lost/.test(answer.message)
    if (!isHit) return this.check(await twins.compare(target, [call], [answer]))
    await this.cluster.advance(HEALING_MS)
    const undone = await twins.compareData(target.node)
    if (undone === undefined || answer.applied === 'none') return this.check(undone)
    await twins.askRedis(target.database, call)
    const done = await twins.compareData(target.node)
    this.check(done && `an interrupted call is neither undone (${undone}) nor done (${done})`)
  }

  private kill(node: number): void {
    this.cluster[pick(this.random, ['kill', 'powerCut'] as const)](node)
    this.twins.disconnect()
  }

  private async restart(node: number): Promise<void> {
    await this.cluster.run(this.cluster.restart(node))
    await this.cluster.advance(RECONNECTING_MS)
  }

  private call(): Call {
    const { random, source } = this
    if (random.chance(0.75)) return { form: 'alone', commands: source.next() }
    const commands = Array.from({ length: 1 + random.below(6) }, () => source.next()).flat()
    if (random.chance(0.5)) return { form: 'multi', commands }
    // The SELECT of a script does not outlast it.
    const select = ['SELECT', pick(random, DATABASES)]
    if (random.chance(0.3)) commands.splice(random.below(commands.length), 0, select)
    return { form: 'script', commands }
  }

  private target(): Target {
    const { cluster, random } = this
    const running = cluster.contactPoints.map((_, i) => i).filter((i) => cluster.isRunning(i))
    return { node: pick(random, running), database: pick(random, DATABASES) }
  }

  private async askForArray(target: Target, call: Call): Promise<Answer[]> {
    const [answer] = await this.twins.askCluster(target, [call])
    if (!Array.isArray(answer)) this.check(`${call.commands[0]!.join(' ')}: ${answer}`)
    return answer as Answer[]
  }

  private check(difference: string | undefined): void {
    if (difference === undefined) return
    throw new Error(`step ${this.step} of ${JSON.stringify(this.plan)}: ${difference}`)
  }
}

/** Answers are decoded as UTF-8, which has replaced the byte 255 of a binary member. */
function bytesOf(member: Answer): Buffer {
  return Buffer.from(String(member).replaceAll('\ufffd', '\xff'), 'latin1')
}
