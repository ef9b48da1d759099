import type { CassioClient } from '@cassiopeia/client'
import type { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

const NODES = 5
const BITS = 10
const RUN_MS = 20_000
const KEYS = Array.from({ length: 24 }, (_, i) => `key-${i}`)
const PARTITIONS: ReadonlySet<number> = new Set(KEYS.map(partitionOfKey))

type Value = string | undefined

export interface WorldFaults {
  /** Nodes are killed, cut off, and started anew. */
  readonly crashes: boolean
}

/**
 * Rows move at random between five nodes, are taken back half-way, and nodes fail, while clients write, delete and
 * read at QUORUM. Whatever was acknowledged must be read afterwards, and nothing that was deleted.
 */
export class MovingWorld {
  readonly violations: string[] = []
  /** Counts, so that a test can see that something has happened. */
  acknowledged = 0
  moved = 0
  forgotten = 0
  private isOver = false
  private values = 0

  constructor(
    private readonly seed: number,
    private readonly faults: WorldFaults,
  ) {}

  async run(): Promise<void> {
    const node = {
      partitionBits: BITS,
      replicationFactor: 3,
      repairIntervalMs: 1_000,
      repairLagMs: 300,
      repairShare: 100,
      gossipIntervalMs: 200,
    }
    await withCluster({ nodes: NODES, seed: this.seed, node }, async (cluster) => {
      const clients: CassioClient[] = []
      for (const name of ['a', 'b', 'c']) {
        clients.push(await connectClient(cluster, { name, timeoutMs: 1_500 }))
      }
      const rebalancer = new ManualRebalancer(cluster)
      await cluster.run(this.work(cluster, rebalancer, clients))
      for (const error of cluster.fatalErrors)
        this.violations.push(`a node stopped: ${error.message}`)
    })
  }

  private async work(
    cluster: SimulatedCluster,
    rebalancer: ManualRebalancer,
    clients: readonly CassioClient[],
  ): Promise<void> {
    const { simulation } = cluster
    const histories = KEYS.map((key) => new KeyHistory(key))
    const users = clients.map((client, i) => {
      const mine = histories.filter((_, at) => at % clients.length === i)
      return this.use(cluster, client, mine, simulation.random(`user-${i}`))
    })
    const trouble = this.faults.crashes
      ? this.trouble(cluster, rebalancer, simulation.random('trouble'))
      : Promise.resolve()
    const moves = this.move(cluster, rebalancer, simulation.random('moves'))
    await simulation.sleep(RUN_MS)
    this.isOver = true
    await Promise.all([...users, trouble, moves])
    cluster.heal()
    await rebalancer.finish()
    this.moved = rebalancer.reports.reduce((sum, { partitions }) => sum + partitions.length, 0)
    await simulation.sleep(6_000)
    for (const history of histories) {
      const value = await clients[0]!.get<string>(history.key, { timeoutMs: 10_000 })
      this.judge(history, value, 'in the end')
    }
    await this.judgeStores(cluster, rebalancer, histories)
  }

  private async use(
    cluster: SimulatedCluster,
    client: CassioClient,
    histories: readonly KeyHistory[],
    random: KeyedRandom,
  ): Promise<void> {
    while (!this.isOver) {
      const history = histories[random.below(histories.length)]!
      const dice = random.unit()
      if (dice < 0.4) {
        const value = await client.get<string>(history.key).catch(() => null)
        if (value !== null) this.judge(history, value, `at ${Math.round(cluster.simulation.nowMs)}`)
      } else {
        this.values += 1
        const value = dice < 0.7 ? `v${this.values}` : undefined
        history.begin(value)
        const work = value === undefined ? client.del(history.key) : client.set(history.key, value)
        const isDone = await work.then(
          () => true,
          () => false,
        )
        if (isDone) {
          history.acknowledge()
          this.acknowledged += 1
        }
      }
      await cluster.simulation.sleep(random.between(0, 30))
    }
  }

  private async move(
    cluster: SimulatedCluster,
    rebalancer: ManualRebalancer,
    random: KeyedRandom,
  ): Promise<void> {
    while (!this.isOver) {
      const leaving = random.below(NODES)
      const joining = (leaving + 1 + random.below(NODES - 1)) % NODES
      const dice = random.unit()
      if (dice < 0.15) rebalancer.shrink(leaving, PARTITIONS)
      else if (dice < 0.4) rebalancer.grow(joining, PARTITIONS)
      else rebalancer.begin(leaving, joining, PARTITIONS)
      await cluster.simulation.sleep(random.between(100, 2_500))
      if (random.chance(0.2)) rebalancer.cancel()
      // Tombstones that are proven go.
      const node = random.below(NODES)
      if (cluster.isRunning(node))
        await storeOf(cluster, node)
          .compact()
          .catch(() => {})
    }
  }

  private async trouble(
    cluster: SimulatedCluster,
    rebalancer: ManualRebalancer,
    random: KeyedRandom,
  ): Promise<void> {
    const { simulation } = cluster
    while (!this.isOver) {
      await simulation.sleep(random.between(200, 2_000))
      const node = random.below(NODES)
      if (random.chance(0.5)) {
        // The count begins anew with each start.
        this.forgotten += storeOf(cluster, node).stats().tombstonesPurged
        if (random.chance(0.5)) cluster.kill(node)
        else cluster.powerCut(node)
        await simulation.sleep(random.between(10, 1_500))
        await cluster.restart(node)
        rebalancer.listen()
      } else {
        const others = Array.from({ length: NODES }, (_, i) => i).filter((each) => each !== node)
        cluster.partition([[node], [...others, 'a', 'b', 'c']])
        await simulation.sleep(random.between(10, 1_500))
        cluster.heal()
      }
    }
  }

  /** Who does not hold a partition has nothing of it, and who does has the same as the others. */
  private async judgeStores(
    cluster: SimulatedCluster,
    rebalancer: ManualRebalancer,
    histories: readonly KeyHistory[],
  ): Promise<void> {
    for (let node = 0; node < NODES; node += 1) {
      const seat = rebalancer.seatOf(node)
      const contents = await contentsOf(cluster, node)
      this.forgotten += storeOf(cluster, node).stats().tombstonesPurged
      for (const { key, settled } of histories) {
        const found = contents.get(key)
        if (!rebalancer.holdersOf(partitionOfKey(key)).includes(seat)) {
          if (found !== undefined) this.violations.push(`node ${node} still has ${key}`)
        } else if ((found ?? undefined) !== settled) {
          this.violations.push(`node ${node} has ${key} as ${found}, and it is ${settled}`)
        }
      }
    }
  }

  private judge(history: KeyHistory, value: Value, when: string): void {
    if (history.read(value)) return
    this.violations.push(`${history.key} ${when} is ${value}, and may be ${history.possible}`)
  }
}

/** What one key may be; one user at a time changes and reads it. */
class KeyHistory {
  /** The latest that is certain, and what was tried since and may come true. */
  private known: Value[] = [undefined]

  constructor(readonly key: string) {}

  begin(value: Value): void {
    this.known.push(value)
  }

  /** The latest attempt counts, and what was before it does not any more. */
  acknowledge(): void {
    this.known = this.known.slice(-1)
  }

  /** @returns whether it may be so. */
  read(value: Value): boolean {
    const at = this.known.indexOf(value)
    if (at < 0) return false
    // A later attempt may still be on its way.
    this.known = this.known.slice(at)
    return true
  }

  get possible(): string {
    return this.known.join(' or ')
  }

  get settled(): Value {
    return this.known[0]
  }
}
