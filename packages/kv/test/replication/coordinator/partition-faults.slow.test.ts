import {
  type CassioError,
  CELL_STAMP_AT,
  ConsistencyLevel,
  isTombstone,
  stampText,
} from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { deepTestSeeds, IS_DEEP } from '../../../../../test/tiers'
import type { SimulatedCluster } from '../../../../server/src/testing/simulated-cluster'
import type { Node } from '../../../src/node/node'
import type { SliceAnswer, SliceRange } from '../../../src/replication/replica/slice'
import { withCluster } from '../../node/support'
import { canStamp, nameOf, PartitionCells } from './partition-cells'

const NAMES = [...'abcdefghijklmnop']
const PARTITIONS = [3, 200, 511, 700, 901, 1_000]
const WORKERS = 3
const FAULTS = 4
/** Repair runs all the time, so that its cutoffs refuse mutations, and tombstones are purged. */
const OPTIONS = { partitionBits: 10, repairIntervalMs: 20_000, repairLagMs: 2_500 }

/**
 * The history of one partition. A key's floor is the newest stamp that a mutation has confirmed or
 * a slice has returned. No slice that begins afterwards may return less.
 */
class History {
  readonly floors = new Map<string, string>()
  private readonly tried = new Map<string, Buffer[]>()
  private readonly refused = new Set<Buffer>()

  onTried(cell: Buffer): void {
    this.tried.set(nameOf(cell), [...(this.tried.get(nameOf(cell)) ?? []), cell])
  }

  onRefused(cell: Buffer): void {
    this.refused.add(cell)
  }

  raise(cell: Buffer): void {
    const stamp = stampText(cell, CELL_STAMP_AT)
    if (stamp > (this.floors.get(nameOf(cell)) ?? '')) this.floors.set(nameOf(cell), stamp)
  }

  /** Checks what a slice has found of a key. @param floor The floor when the slice began. */
  check(name: string, found: Buffer | undefined, floor: string | undefined): void {
    const possible = (this.tried.get(name) ?? []).filter(
      (cell) => !this.refused.has(cell) && stampText(cell, CELL_STAMP_AT) >= (floor ?? ''),
    )
    const isRight =
      found === undefined
        ? floor === undefined || possible.some((cell) => isTombstone(cell, 0))
        : possible.some((cell) => cell.equals(found))
    const stamp = found && stampText(found, CELL_STAMP_AT)
    if (!isRight) throw new Error(`a slice found ${stamp} of ${name}, whose floor is ${floor}`)
    if (found !== undefined) this.raise(found)
  }
}

class World {
  isOver = false
  readonly done = { slices: 0, mutations: 0 }
  private readonly random
  private readonly partitions

  constructor(private readonly cluster: SimulatedCluster) {
    this.random = cluster.simulation.random('partitions')
    this.partitions = PARTITIONS.map((partition) => ({
      cells: new PartitionCells(partition, OPTIONS.partitionBits),
      history: new History(),
    }))
  }

  async work(): Promise<void> {
    while (!this.isOver) {
      const node = this.cluster.node(this.pick(this.running))
      const { cells, history } = this.pick(this.partitions)
      const isRead = this.random.chance(0.6) || !canStamp(node)
      const work = isRead ? this.slice(node, cells, history) : this.mutate(node, cells, history)
      // The operations of a node that is killed never end.
      await Promise.race([work, this.sleep(300)])
      await this.sleep(this.random.below(30))
    }
  }

  async layFault(): Promise<void> {
    const { cluster, random } = this
    const victim = this.pick(this.running)
    const { name, disk } = cluster.machine(victim)
    const other = cluster.machine(this.pick(this.running.filter((each) => each !== victim))).name
    const kind = random.below(4)
    if (kind === 0) cluster.powerCut(victim)
    else if (kind === 1) cluster.simulation.cut(name, other)
    else if (kind === 2) cluster.partition([[victim], this.running.filter((i) => i !== victim)])
    else disk.faults.quotaBytes = disk.usedBytes + 2_000
    await this.sleep(500 + random.below(1_500))
    disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    cluster.heal()
    if (!cluster.isRunning(victim)) await cluster.restart(victim)
  }

  /** Reads everything from all replicas. */
  async checkAll(): Promise<void> {
    const node = this.cluster.node(this.running[0]!)
    for (const { cells, history } of this.partitions) {
      for (const name of NAMES) {
        const floor = history.floors.get(name)
        const answer = await cells.slice(node, [name], [], ConsistencyLevel.ALL)
        history.check(name, answer.cells[0], floor)
      }
    }
    await this.sleep(100)
    const inFlight = (i: number) => this.cluster.node(i).coordinator.shared.operations
    expect(this.running.filter((i) => inFlight(i).partitionOperations > 0)).toEqual([])
  }

  sleep(ms: number): Promise<void> {
    return this.cluster.simulation.sleep(ms)
  }

  private async mutate(node: Node, cells: PartitionCells, history: History): Promise<void> {
    const { random } = this
    const value = () => (random.chance(0.3) ? null : random.bytes(random.below(400)))
    const written = this.someNames().map((name) => cells.cell(node, name, value()))
    for (const cell of written) history.onTried(cell)
    // A coordinator may get to its cells late, as when a header is decided again.
    if (random.chance(0.1)) await this.sleep(random.below(5_000))
    try {
      await cells.mutate(node, written)
    } catch (error) {
      if ((error as CassioError).applied !== 'none') return
      for (const cell of written) history.onRefused(cell)
      return
    }
    for (const cell of written) history.raise(cell)
    this.done.mutations += 1
  }

  private async slice(node: Node, cells: PartitionCells, history: History): Promise<void> {
    const { random } = this
    const names = random.chance(0.5) ? this.someNames() : []
    const range = cells.range(1 + random.below(NAMES.length + 4), random.chance(0.5))
    const floors = new Map(history.floors)
    const answer = await cells.slice(node, names, [range]).catch(() => undefined)
    if (answer === undefined) return
    answer.cells.forEach((cell, i) => void history.check(names[i]!, cell, floors.get(names[i]!)))
    for (const [name, cell] of coveredBy(answer, range)) history.check(name, cell, floors.get(name))
    this.done.slices += 1
  }

  private someNames(): string[] {
    return [...new Set(Array.from({ length: 1 + this.random.below(5) }, () => this.pick(NAMES)))]
  }

  private get running(): number[] {
    return this.cluster.contactPoints.flatMap((_, i) => (this.cluster.isRunning(i) ? [i] : []))
  }

  private pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!
  }
}

/** The names that the answer's page covers, each with its cell. */
function coveredBy({ pages }: SliceAnswer, range: SliceRange): [string, Buffer | undefined][] {
  if (pages[0] === undefined) return []
  const { cells, isComplete } = pages[0]
  const all = range.isReverse ? [...NAMES].reverse() : NAMES
  const names = isComplete ? all : all.slice(0, all.indexOf(nameOf(cells.at(-1)!)) + 1)
  const found = new Map(cells.map((cell) => [nameOf(cell), cell]))
  expect(cells.map(nameOf)).toEqual(names.filter((name) => found.has(name)))
  expect(cells.length).toBeLessThanOrEqual(range.cellsMax)
  return names.map((name) => [name, found.get(name)])
}

async function underLoad(
  seed: number,
  disturb: (world: World, cluster: SimulatedCluster) => Promise<void>,
): Promise<void> {
  // Without hints replicas stay different, until slices or repair notice that.
  const node = { ...OPTIONS, ...(seed % 2 === 1 && { hintBytesMax: 0 }) }
  const tuning = seed % 3 === 0 ? 'drawn' : undefined
  await withCluster({ nodes: 4, seed, node, tuning }, async (cluster) => {
    const world = new World(cluster)
    await cluster.run(async () => {
      cluster.simulation.buggify.enabled = true
      const workers = Array.from({ length: WORKERS }, () => world.work())
      const faults = disturb(world, cluster).finally(() => {
        world.isOver = true
      })
      // A failure waits for the faults to end, because nodes may not be able to stop before.
      for (const each of await Promise.allSettled([faults, ...workers])) {
        if (each.status === 'rejected') throw each.reason
      }
      cluster.simulation.buggify.enabled = false
      await world.sleep(8_000)
      await world.checkAll()
    })
    expect(Math.min(world.done.slices, world.done.mutations)).toBeGreaterThan(20)
  })
}

testSeeds('partitions: power cuts, lost links and full disks: no read goes back', 2, (seed) =>
  underLoad(seed, async (world) => {
    for (let i = 0; i < FAULTS; i += 1) await world.layFault()
  }),
)

deepTestSeeds('partitions: replicas move under load: no read goes back', 1, (seed) =>
  underLoad(seed, async (world, cluster) => {
    await world.layFault()
    await cluster.add()
    await world.sleep(500)
    if (IS_DEEP) await cluster.drain(seed % 4)
  }),
)
