import { isBatchRecordKey } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { cellKey } from '@cassiopeia/protocol'
import type { Node } from '@cassiopeia/server'
import { insideOf } from '../../inside'
import { type Direction, type FaultAction, nodeName } from '../faults'
import { repairStateOf, storeOf } from '../node-gauges'
import type { AmbushStep, PlannedAmbush } from './draw-tables'
import { watchIndexes } from './indexes/watch-indexes'
import { type Inside, wrap } from './inside'
import type { Stage } from './stage'

const LOOK_EVERY_MS = 100
/** A step that has begun has this long for its messages, besides the way to other datacenters. */
const BEGUN_MS = 8
/** A stranded node dies, and is lost for good, this long after the step has begun. */
const STORED_MS = 50
const STRANDED_MS = 1_500
/** Merges are this many times rarer after the faults, because a run may then wait for minutes. */
const CALM_MERGE_FACTOR = 10

/**
 * Watches the steps of tables on every node. It counts the rare ones as probes, and loses a node
 * that reaches the step of an ambush. Random kills seldom hit a step that lasts a millisecond.
 *
 * | step | the node is lost |
 * | --- | --- |
 * | `completion` | when it completes another leader's change |
 * | `header`, `cells` | when it replaces a header, and when it writes the listed cells |
 * | `answer` | when a quorum has the cells, and the client has no answer |
 * | `record`, `mutations` | when it writes the record of a logged batch, and then the rows |
 * | `comparison` | when it has raised the cutoff of a partition with rows |
 * | `sweep` | when it writes the changes of a sweep |
 * | `index-…` | see `watchIndexes` |
 */
export class Ambushes {
  private readonly watched = new WeakSet<object>()
  private readonly armed: PlannedAmbush[] = []
  private readonly partitionsWithRows = new Set<number>()
  private isClosed = false

  constructor(private readonly stage: Stage) {}

  /** Nodes load the code of tables late, and start again, so this looks for new ones all along. */
  watch(): void {
    if (this.isClosed) return
    const { world, nowMs } = this.stage.scene
    for (const index of this.stage.serving) this.watchNode(index, world.cluster.node(index))
    world.simulation.at(nowMs + LOOK_EVERY_MS, () => this.watch())
  }

  /** Marks the partitions with rows for a comparison, again and again. */
  compare(everyMs: number): void {
    if (this.isClosed) return
    const { world, nowMs } = this.stage.scene
    for (const index of this.stage.serving) {
      const { repair } = (insideOf(world.cluster.node(index)) as Inside).tables.parts
      for (const partition of this.partitionsWithRows) repair.markDirty(partition)
    }
    world.simulation.at(nowMs + everyMs, () => this.compare(everyMs))
  }

  /** Call it when the faults begin. */
  arm(): void {
    const { scene, tables } = this.stage
    for (const ambush of tables.ambushes) {
      scene.world.simulation.at(scene.nowMs + ambush.atMs, () => this.armed.push(ambush))
    }
    if (tables.mergeEveryMs !== undefined) this.merge(tables.mergeEveryMs)
  }

  close(): void {
    this.isClosed = true
  }

  /** Merges all tables of a random store, again and again. */
  private merge(everyMs: number): void {
    const { scene, serving } = this.stage
    const { cluster, simulation } = scene.world
    if (this.isClosed) return
    if (serving.length > 0) {
      const store = storeOf(cluster.node(scene.pick(serving)))
      // The disk may be full, or the node may die meanwhile.
      store.compact().catch(() => {})
    }
    const waitMs = scene.isOver ? everyMs * CALM_MERGE_FACTOR : everyMs
    simulation.at(scene.nowMs + waitMs, () => this.merge(everyMs))
  }

  private watchNode(index: number, node: Node): void {
    const { service } = (insideOf(node) as Inside).tables
    if (service === undefined || this.watched.has(service)) return
    this.watched.add(service)
    const { stage } = this
    const { headers } = service.store.leader.parts
    const { writer, batches } = service.rows
    const sweeper = service.followers.find((part: Inside) => part.passes !== undefined)
    const probe = (on: Inside, method: string, name: string, when = (_: Inside) => true) => {
      stage.count(`cql ${name}`, 0)
      wrap(on, method, async (original) => {
        const result = await original()
        if (when(result)) stage.count(`cql ${name}`)
        return result
      })
    }
    probe(headers, 'complete', 'changesCompleted')
    probe(headers, 'replace', 'headersOvertaken', (version) => version === undefined)
    probe(batches, 'replay', 'batchesReplayed')
    const lose = (step: AmbushStep, original: () => unknown) => this.lose(index, step, original)
    if (stage.tables.workloads.includes('indexes')) watchIndexes(stage, service.indexes, lose)
    wrap(headers, 'complete', (original) => lose('completion', original))
    wrap(headers, 'replace', (original) => lose('header', original))
    wrap(headers, 'write', async (original) => {
      await lose('cells', original)
      await lose('answer', () => {})
    })
    wrap(batches, 'write', (original) => lose('record', original))
    wrap(writer, 'writeAll', (original) => lose('mutations', original))
    wrap(sweeper.passes.writer, 'write', (original) => lose('sweep', original))
    wrap(sweeper.dead, 'write', (original) => lose('sweep', original))
    wrap(writer, 'mutate', (original, partition, [first]) => {
      if (!isBatchRecordKey(cellKey(first, 0))) this.partitionsWithRows.add(partition)
      return original().catch((error: Inside) => {
        if (error.code === 'CASSIO_STAMP_OLD') stage.count('cql stampsRefused')
        throw error
      })
    })
    wrap(repairStateOf(node).cutoffs, 'raise', (original, partition) => {
      original()
      if (this.partitionsWithRows.has(partition)) lose('comparison', () => {})
    })
  }

  /** Runs a step, unless an ambush waits for it. Then the node is lost at this step. */
  private lose(node: number, step: AmbushStep, original: () => unknown): unknown {
    const { scene } = this.stage
    const at = this.armed.findIndex((ambush) => ambush.step === step)
    if (at < 0 || scene.isOver) return original()
    const { forMs, how } = this.armed.splice(at, 1)[0]!
    const { world, plan, random } = scene
    this.stage.count(`cql lostAt ${step}`)
    const after = (ms: number) => sleep(world.cluster.machine(node).ports.timers, ms).then(original)
    if (how === 'stalled') return after(forMs)
    if (how === 'paused' || how === 'full') {
      const action: FaultAction =
        how === 'full' ? { type: 'diskFull', node, roomBytes: 0 } : { type: 'pause', node }
      world.inflict({ kind: 'ambush', atMs: 0, forMs, action })
      return after(1)
    }
    const isBegun = how !== 'before'
    const drawnMs = isBegun ? random.between(0, BEGUN_MS + 2 * (plan.sites?.latencyMs ?? 0)) : 0
    const delayMs = how === 'stranded' ? STORED_MS : drawnMs
    // After a kill, the kernel still delivers what the node has sent.
    const type =
      plan.node.sync === 'group' && (how === 'stranded' || random.chance(0.5)) ? 'powerCut' : 'kill'
    // The node ends between two events, as with any other kill.
    const { alive } = world.lives
    for (const each of how === 'blackout' ? alive : [node]) {
      world.inflict({ kind: 'ambush', atMs: delayMs, forMs, action: { type, node: each } })
    }
    if (how === 'stranded') {
      const draws = [(alive.indexOf(node) + 0.5) / alive.length, 1]
      const action = { type: 'members', change: 'replace', draws } as const
      world.inflict({ kind: 'ambush', atMs: STRANDED_MS, forMs: 0, action })
    }
    if (isBegun) {
      const others = alive.filter(
        (other) => other !== node && (how === 'stranded' || random.chance(0.7)),
      )
      const pairs = others.map((other): Direction => [nodeName(node), nodeName(other)])
      const action = { type: 'cuts', pairs } as const
      world.inflict({ kind: 'ambush', atMs: 0, forMs: delayMs + forMs / 2, action })
      // No caller waits for the step, so its failure is not reported.
      Promise.resolve(original()).catch(() => {})
    }
    return new Promise(() => {})
  }
}
