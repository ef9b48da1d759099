import {
  contentOfCell,
  KeyPart,
  parseRowKey,
  partAtOf,
  placeEndOf,
  postingsOf,
  tablePrefix,
} from '@cassiopeia/cql'
import {
  CassioError,
  CELL_HEADER_BYTES,
  cellKey,
  cellSize,
  copyOf,
  FIRST_LOCAL_PARTITION,
  isTombstone,
  LOCAL_SLOTS,
} from '@cassiopeia/protocol'
import type { Node } from '@cassiopeia/server'
import { isLocalTable } from '../../../../packages/storage/src/table/table-info'
import type { IndexService } from '../../../../packages/tables/src/indexes/index-service'
import type { StoredIndex } from '../../../../packages/tables/src/indexes/stored-index'
import { walk } from '../../../../packages/tables/src/indexes/walk'
import { insideOf } from '../../../inside'
import { nodeName } from '../../faults'
import { viewOf } from '../../members/map-watch'
import { storeOf } from '../../node-gauges'
import type { Inside } from '../inside'
import type { Stage } from '../stage'

const WATCH_EVERY_MS = 100
/** Each store is checked when its node has started, and then this often. */
const CHECK_EVERY_MS = 2_000
const WAIT_MS_MAX = 90_000
const DOWN_MS = 300

export function indexesOf(node: Node): IndexService {
  return (insideOf(node) as Inside).tables.service?.indexes
}

/** Checks the postings in the stores, without the cleaner's own rule, and damages them. */
export class StoredPostings {
  /** Whether all nodes have built all indexes since the faults. */
  areBuilt = false
  private readonly dueMs = new WeakMap<Node, number>()

  constructor(private readonly stage: Stage) {}

  /** Call it when the faults begin. */
  arm(): void {
    const { scene, tables } = this.stage
    this.watch()
    for (const atMs of tables.damagesAtMs ?? []) {
      scene.world.simulation.at(scene.nowMs + atMs, () => void this.damage().catch(unlessBug))
    }
  }

  async awaitBuilds(): Promise<void> {
    await this.awaitNone('index-unbuilt', async (node) => {
      // Damage that no read has met yet would cause a build later.
      if (this.stage.has('indexDamage')) await storeOf(this.nodeAt(node)).verify()
      const damaged = await storeOf(this.nodeAt(node)).damagedLocalPartitions()
      const states = indexesOf(this.nodeAt(node))?.states()
      if (states === undefined) return ['no indexes']
      await this.check(node)
      const unbuilt = states.filter(({ isBuilt }) => !isBuilt)
      return [...unbuilt.map((it) => `${it.name}: ${it.problem}`), ...damaged.map(String)]
    })
    this.areBuilt = true
  }

  async awaitCleaning(): Promise<void> {
    // A cleaner that takes samples leaves some stale postings.
    const isThorough = this.stage.scene.plan.thresholds?.['indexes.stride'] === 1
    await this.awaitNone('postings-left', async (node) => {
      const stale = await this.check(node)
      const service = indexesOf(this.nodeAt(node))
      const { catalogue, store } = service.parts
      const slots = new Set([...catalogue.indexes.values()].map(({ partition }) => partition))
      const left = slots.size > service.states().length ? ['a dropped index'] : []
      const last = FIRST_LOCAL_PARTITION + LOCAL_SLOTS - 1
      await store.scan(FIRST_LOCAL_PARTITION + 1, last, undefined, (cell, at, partition) => {
        if (!slots.has(partition) && !isTombstone(cell, at)) left.push('a posting without an index')
        return true
      })
      return isThorough ? [...left, ...stale] : left
    })
  }

  private async awaitNone(rule: string, find: (node: number) => Promise<string[]>): Promise<void> {
    const { scene, serving } = this.stage
    const limitMs = scene.nowMs + WAIT_MS_MAX
    for (const node of serving) {
      while (scene.world.lives.serves(node)) {
        const left = await find(node).catch((error) => [unlessBug(error)])
        if (left.length === 0) break
        const message = `${nodeName(node)} has ${left.length}: ${left.slice(0, 3).join(', ')}`
        if (scene.nowMs > limitMs) return scene.wrong(rule, message)
        await scene.sleep(CHECK_EVERY_MS)
      }
    }
  }

  private watch(): void {
    const { scene, serving } = this.stage
    for (const node of serving) {
      if (scene.nowMs < (this.dueMs.get(this.nodeAt(node)) ?? 0)) continue
      this.dueMs.set(this.nodeAt(node), scene.isOver ? Infinity : scene.nowMs + CHECK_EVERY_MS)
      this.check(node).catch(unlessBug)
    }
    scene.world.simulation.at(scene.nowMs + WATCH_EVERY_MS, () => {
      if (this.stage.isChaotic) this.watch()
    })
  }

  /** Reports the postings that a store lacks. @returns those that none of its cells yields. */
  private async check(node: number): Promise<string[]> {
    const { stage } = this
    const stale: string[] = []
    for (const { index, cells, postings } of await readIndexes(this.nodeAt(node))) {
      const nameOf = (key: string) => `${key.slice(2 * index.prefix.length)} in slot ${index.slot}`
      const unused = new Set(postings)
      for (const cell of cells) {
        for (const { term, row } of postingsOf(index.definition, index.limits, cell)) {
          const key = Buffer.concat([index.prefix, term, row]).toString('hex')
          unused.delete(key)
          if (postings.has(key) || cells.some((other) => mayHide(other, cell, index))) continue
          stage.scene.wrong('posting-missing', `${nodeName(node)} lacks ${nameOf(key)}`)
        }
      }
      stage.count('cql index postingsChecked', postings.size)
      stale.push(...Array.from(unused, nameOf))
    }
    return stale
  }

  /** Flips a bit in an SSTable of postings or of the catalogue. The node may be killed then. */
  private async damage(): Promise<void> {
    const { scene, serving } = this.stage
    const { world, random } = scene
    if (serving.length === 0) return
    const node = scene.pick(serving)
    const store = storeOf(this.nodeAt(node))
    await store.flush()
    const tables: Inside[] = (store as Inside).parts.tables.state.tables.filter(isLocalTable)
    if (tables.length === 0 || scene.isOver) return
    const { number, bytes } = scene.pick(tables).info
    const { disk } = world.cluster.machine(node)
    const path = disk.paths().find((each) => Number(/tables\/(\d+)\./.exec(each)?.[1]) === number)!
    const bit = random.below(8 * bytes)
    disk.flipBit(path, bit)
    const what = `${nodeName(node)} ${path} bit ${bit}`
    scene.history.faults.push({ atMs: scene.nowMs, kind: 'indexDamage', what })
    this.stage.count('cql index damages')
    if (random.chance(0.5)) return void (await store.verify())
    world.inflict({ kind: 'indexDamage', atMs: 0, forMs: DOWN_MS, action: { type: 'kill', node } })
  }

  private nodeAt(node: number): Node {
    return this.stage.scene.world.cluster.node(node)
  }
}

/** Reads the built indexes of a node and the live cells of their tables, all at one moment. */
async function readIndexes(node: Node) {
  const store = storeOf(node)
  const partitions = new Set<number>()
  await store.scan(0, (viewOf(node)?.partitionCount ?? 1) - 1, undefined, (cell, at, partition) => {
    if (parseRowKey(cellKey(cell, at)) !== undefined) partitions.add(partition)
    return true
  })
  const all: StoredIndex[] = [
    ...((insideOf(node).tables as Inside).parts.catalogue.catalogue?.indexes.values() ?? []),
  ]
  const built = all.filter(({ isBuilt }) => isBuilt)
  for (const { partition } of built) partitions.add(partition)
  const spans = Array.from(partitions, (partition) => ({ partition, view: store.view(partition) }))
  const found: Buffer[] = []
  try {
    for (const span of spans) {
      await walk(
        store,
        span,
        (cells, at) => found.push(copyOf(cells, at, at + cellSize(cells, at))) > 0,
      )
    }
  } finally {
    for (const { view } of spans) view?.release()
  }
  const under = (prefix: Buffer) => found.filter((cell) => hasPrefix(cell, prefix))
  return built.map((index) => ({
    index,
    cells: under(tablePrefix(index.definition.table)),
    postings: new Set(
      under(index.prefix).map((cell) => cellKey(cell, 0).subarray(0, -1).toString('hex')),
    ),
  }))
}

/** Whether a cell has a higher timestamp than another, and may delete or replace its value. */
function mayHide(cell: Buffer, hidden: Buffer, { definition }: StoredIndex): boolean {
  const part = cell[partAtOf(cell)]
  const end = part === KeyPart.rows ? placeEndOf(cell) : partAtOf(cell)
  if (part === KeyPart.header || !hasPrefix(hidden, cell.subarray(CELL_HEADER_BYTES, end))) {
    return false
  }
  const { timestamp, entries } = contentOfCell(cell)
  return (
    timestamp > contentOfCell(hidden).timestamp &&
    entries.some((it) =>
      it.kind === 'value' || it.kind === 'clear'
        ? it.column === definition.column.number
        : it.kind === 'delete',
    )
  )
}

function hasPrefix(cell: Buffer, prefix: Buffer): boolean {
  return prefix.equals(cell.subarray(CELL_HEADER_BYTES, CELL_HEADER_BYTES + prefix.length))
}

/** A store may fail under faults. @returns the message of such a failure. */
function unlessBug(error: unknown): string {
  if (error instanceof CassioError) return error.message
  throw error
}
