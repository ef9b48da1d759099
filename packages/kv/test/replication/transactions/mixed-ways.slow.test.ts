import type { CassioClient, Watch } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { chooseSeed, seeds } from '../../../../../test/seed'
import { byTier, deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { connectClient } from '../../node/support'
import { Ledger, SET_STEP } from './ledger'
import { type Caller, PLAIN_SETS, RAISE_MANY, RAISE_ONE, READ_AS_ONE, READ_EACH } from './ways'

const ROUNDS = 10
/** A round costs several times as much with replicas. */
const REPLICATED_ROUNDS = byTier(4, ROUNDS)
/**
 * Of some 20 calls a round, by the number of nodes. An atomic operation may fail that has reached one of several replicas when a plain
 * write comes to the others: nobody knows whether it was done.
 */
const FAILED_MAX: Readonly<Record<number, number>> = { 1: 0, 3: REPLICATED_ROUNDS / 2 }

/** The last one is also set, now and then. */
const SINGLES = ['a', 'b', 'reset']
/** Raised together only, so they are always equal. */
const PAIR = ['left', 'right']
/** Raised by one caller, in all ways in turn: each change is a version of its own. */
const ALONE = 'alone'
const ALL_KEYS = [...SINGLES, ...PAIR, ALONE]
const RAISES = { ...RAISE_ONE, ...RAISE_MANY }
const READS = { ...READ_EACH, ...READ_AS_ONE }

type Step = (caller: Caller) => Promise<unknown>

/** A cluster, and what is known of its numbers. */
class World {
  readonly ledger = new Ledger()
  readonly errors: Error[] = []

  private constructor(
    readonly cluster: SimulatedCluster,
    readonly sdks: readonly CassioClient[],
    readonly rounds: number,
  ) {}

  static async start(nodes: number, seed: number): Promise<World> {
    const node = { partitionBits: byTier(10, 12) }
    const cluster = await startCluster({ simulated: true, nodes, seed, node })
    const sdks = [
      await connectClient(cluster, { name: 'one' }),
      await connectClient(cluster, { name: 'two' }),
    ]
    await cluster.run(sdks[0]!.setMany(ALL_KEYS.map((key) => [key, 0])))
    return new World(cluster, sdks, nodes === 1 ? ROUNDS : REPLICATED_ROUNDS)
  }

  /** All ways at once, each by a caller of its own. @param pause Between the calls of each. @param goesOn After some rounds. */
  async mix(pause = async () => {}, goesOn = () => false): Promise<void> {
    const steps = [...this.raises(), ...this.reads(), this.sets(), this.raisesAlone()]
    const work = async (step: Step, caller: Caller) => {
      for (let round = 0; round < this.rounds || goesOn(); round += 1) {
        await step(caller).catch((error) => this.errors.push(error))
        await pause()
      }
    }
    const callers = await this.callers(steps.length)
    await this.cluster.run(Promise.all(steps.map((step, i) => work(step, callers[i]!))))
  }

  /** Every way to read all numbers, once. */
  async readAll(): Promise<void> {
    const steps = this.reads()
    const callers = await this.callers(steps.length)
    for (const [i, step] of steps.entries()) await this.cluster.run(step(callers[i]!))
  }

  private async callers(count: number): Promise<Caller[]> {
    const { cluster, sdks } = this
    const callers: Caller[] = []
    for (let i = 0; i < count; i += 1) {
      const node = i % cluster.contactPoints.length
      const redis = await RespClient.dial(cluster, node)
      callers.push({ cluster, node, sdk: sdks[i % 2]!, redis })
    }
    return callers
  }

  private raises(): readonly Step[] {
    const { random } = this.cluster.clientPorts('chance')
    return Object.entries(RAISES).map(([name, raise]) => (caller) => {
      const single = SINGLES[random.u32() % SINGLES.length]!
      const keys = name in RAISE_MANY ? [...PAIR, single] : [single]
      return this.ledger.raise(name, keys, () => raise(caller, keys))
    })
  }

  private raisesAlone(): Step {
    const ways = Object.entries(RAISES)
    let count = 0
    return (caller) => {
      const [name, raise] = ways[count % ways.length]!
      count += 1
      return this.ledger.raise(name, [ALONE], () => raise(caller, [ALONE]))
    }
  }

  private reads(): readonly Step[] {
    return Object.entries(READS).map(([name, read]) => async (caller) => {
      const found = await this.ledger.read(name, ALL_KEYS, () => read(caller, ALL_KEYS))
      const [left, right] = PAIR.map((key) => found[ALL_KEYS.indexOf(key)])
      if (name in READ_AS_ONE && left !== right) {
        this.ledger.faults.push(`${name}: one is ${left} while the other is ${right}`)
      }
    })
  }

  private sets(): Step {
    const ways = Object.values(PLAIN_SETS)
    let count = 0
    return (caller) => {
      count += 1
      const value = count * SET_STEP
      const way = ways[count % ways.length]!
      return this.ledger.set('reset', value, () => way(caller, 'reset', value))
    }
  }
}

/** Notes what a watch tells until it is closed: the values of each key. */
async function gather(watch: Watch, told: Map<string, number[]>): Promise<void> {
  for await (const event of watch) {
    if (event.type !== 'set') throw new Error(`the watch tells of a ${event.type}`)
    // Without a value it was overwritten, and the next one follows.
    if (event.value === undefined) continue
    told.set(event.key, [...(told.get(event.key) ?? []), Number(event.value)])
  }
}

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i + 1)
const SEEDS = seeds(byTier(1, 2))

describe.each([1, 3])('all ways to change a number, concurrently, nodes: %s', (nodes) => {
  test.each(SEEDS)('nothing is lost, and watches see the last version: seed %s', async (seed) => {
    const world = await World.start(nodes, seed)
    const { cluster, ledger, errors } = world
    const told = new Map<string, number[]>()
    const watch = world.sdks[0]!.watch()
    await cluster.run(watch.started)
    const gathered = gather(watch, told)

    await world.mix()
    await world.readAll()
    ledger.checkSums()
    expect(ledger.faults).toEqual([])
    expect(errors.length).toBeLessThanOrEqual(FAILED_MAX[nodes]!)

    const last = () => ALL_KEYS.map((key) => told.get(key)?.at(-1))
    const isWhole = () => last().every((value, i) => value === ledger.shownOf(ALL_KEYS[i]!))
    await cluster.simulation.runUntil(isWhole, 10_000)
    // One that reached too few replicas at first may be told early, and is made again after what came between.
    for (const values of told.values()) expect(values.at(-1)).toBe(Math.max(...values))
    // The third replica may store the first value, 0, after the watch has begun.
    expect(told.get(ALONE)!.filter((value, i) => i + value > 0)).toEqual(upTo(world.rounds))
    await cluster.run(Promise.all([watch.return(), gathered]))
    await cluster.close()
  })

  test.each(SEEDS)(
    'all nodes lose power meanwhile: acknowledged results still hold: seed %s',
    async (seed) => {
      const world = await World.start(nodes, seed)
      const { cluster, ledger } = world
      const indexes = [...cluster.contactPoints.keys()]
      const mixed = world.mix()
      await cluster.advance(20 + 40 * (seed % 8))
      for (const index of indexes) {
        cluster.powerCut(index)
        // A client that only waits for an answer would never find out.
        cluster.simulation.resetConnections('redis', cluster.machine(index))
      }
      await cluster.run(Promise.all(indexes.map((index) => cluster.restart(index))))
      await mixed
      await world.readAll()
      ledger.checkSums()
      expect(ledger.faults).toEqual([])
      await cluster.close()
    },
  )
})

deepTest('a node that is alone gets a second replica meanwhile: nothing is lost', async () => {
  const world = await World.start(1, chooseSeed())
  const { cluster, ledger } = world
  let isMoving = true
  const pause = () => cluster.simulation.sleep(byTier(250, 100))
  const mixed = world.mix(pause, () => isMoving)
  await cluster.advance(50)
  const newcomer = await cluster.run(cluster.startNewcomer())
  const wish = { add: [cluster.contactPoints[newcomer]!], replicationFactor: 2 }
  const moved = cluster.members.change(wish).finally(() => {
    isMoving = false
  })
  await cluster.run(Promise.all([mixed, moved]))
  await world.readAll()
  ledger.checkSums()
  expect(ledger.faults).toEqual([])
  expect(ledger.shownOf('a')).toBeGreaterThan(ROUNDS)
  await cluster.close()
})
