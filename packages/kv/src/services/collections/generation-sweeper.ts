import { Sleeper, type Timers } from '@cassiopeia/env'
import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type CassioError,
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKind,
  cellValue,
  keyHash,
  keyspaceAt,
  stampMs,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { NodeSettings } from '../../base/common/options'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { RepairCutoffs } from '../../replication/replica/repair-cutoffs'
import { type EraserParts, GenerationEraser } from './generation-eraser'
import { GenerationJudge, headerIn, type JudgeParts } from './generation-judge'
import { type GenerationPrefix, partitionOfPrefix } from './generation-keys'
import { type LocalGeneration, LocalGenerations } from './local-generations'
import { JOBS_MAX, type NextStep, SweepJobs, type SweepStep } from './sweep-jobs'
import { TrimmedCells, type TrimmedCellsParts } from './trimmed-cells'

/**
 * Removes dead generations. A *generation* is the elements of one large collection. It is dead once
 * no header (the value under the collection's key) refers to it any more.
 *
 * 1. `GenerationJudge` finds the generation dead.
 * 2. The sweeper waits, because commands that read the header earlier may still be reading
 *    elements. If a tombstone from step 3 were older than the latest stamp in the header, they
 *    would think that the element had been removed from the collection. After `clockAheadMaxMs`
 *    this node's stamps are above that stamp, and after `repairLagMs` such reads have ended.
 * 3. The elements are deleted. Then a cell called the *mark* is written, with a later stamp.
 * 4. When repair has proven that the partition's replicas agree up to the mark's stamp, the
 *    elements are deleted again. Step 3 missed cells that were still in flight or only on a
 *    minority; now no more can appear.
 * 5. The mark is deleted, and so is the generation's first cell, which names the collection's key.
 *
 * Only the mark records progress durably. After a restart, or when another node leads the
 * partition's repair, a generation without a mark begins again at step 1. Several nodes may work on
 * one generation without harm.
 *
 * Rejected: a filter in compaction. Replicas would drop cells at different times, and repair would
 * copy them back.
 */

export interface SweeperParts
  extends Omit<EraserParts & JudgeParts, 'stamper' | 'serial'>,
    TrimmedCellsParts {
  readonly serial: JudgeParts['serial']
  readonly stamper: Stamper
  readonly settings: Pick<NodeSettings, 'repairLagMs' | 'clockAheadMaxMs' | 'partitionBits'>
  readonly store: Pick<CellStore, 'read' | 'readRange'>
  readonly cutoffs: Pick<RepairCutoffs, 'provenOf'>
  readonly timers: Timers
  readonly monotonicMs: () => number
  readonly view: () => ClusterView
  /** Called with the headers that a search finds in this node's replica. */
  readonly onHeader: (cell: Buffer, partition: number, hash: number) => void
  readonly onFailed: (error: Error) => void
}

/** A search's result. 'settled': no generation can die without a write to the partition. */
export type Finding = 'empty' | 'settled' | 'unsettled'

/** After this many generations, a search pauses `SEARCH_REST_FACTOR` times as long as they took. */
const SEARCH_GENERATIONS = 64
const SEARCH_REST_FACTOR = 19
/** While clients use the node, a removal pauses this many times as long as its last step took. */
const JOB_REST_FACTOR = 3
/** A node is idle once it has answered no request for this long. */
const IDLE_MS = 200
const REST_MS_MAX = 1_000

export class GenerationSweeper {
  private readonly judge: GenerationJudge
  private readonly local: LocalGenerations
  private readonly jobs: SweepJobs
  private readonly trimmed: TrimmedCells
  private readonly sleepers = new Set<Sleeper>()
  /** How many generations the search has visited since its last rest, and how long that took. */
  private readonly searched = { generations: 0, ms: 0 }
  /** The count of client requests, and when that count was last seen to rise. */
  private served = { requests: 0, atMs: 0 }
  private closed = false

  constructor(private readonly parts: SweeperParts) {
    const { settings, stamper, store, onFailed } = parts
    this.judge = new GenerationJudge(parts)
    this.local = new LocalGenerations(store)
    this.trimmed = new TrimmedCells(parts)
    this.jobs = new SweepJobs({
      delayMs: Math.max(settings.repairLagMs, settings.clockAheadMaxMs),
      nowMs: () => stamper.hybridMs,
      paced: (step) => this.paced(step),
      onFailed,
    })
  }

  tick(): void {
    this.jobs.tick()
  }

  /** Finds out whether a generation is dead, and removes it if so. */
  check(prefix: GenerationPrefix): void {
    this.jobs.add(prefix.toString('latin1'), () => this.judged(prefix))
  }

  /** Visits all generations of a partition. @throws CassioError as the store's reads do. */
  async search(partition: number): Promise<Finding> {
    const { monotonicMs, settings, view } = this.parts
    const number = partition >>> settings.partitionBits
    const keyspace = keyspaceAt(view().map, number)
    if (number > 0 && keyspace === undefined) return 'empty'
    if (keyspace?.isDropped === true) return 'unsettled'
    const { searched } = this
    let [isEmpty, areSettled] = [true, true]
    let fromMs = monotonicMs()
    for await (const generation of this.local.of(partition, keyspace?.id ?? 0)) {
      if (generation.key !== undefined || generation.mark !== undefined) {
        isEmpty = false
        if (!(await this.visit(generation, partition))) areSettled = false
      }
      searched.generations += 1
      searched.ms += monotonicMs() - fromMs
      if (searched.generations >= SEARCH_GENERATIONS) {
        await this.rest(searched.ms * SEARCH_REST_FACTOR)
        Object.assign(searched, { generations: 0, ms: 0 })
      }
      while (this.jobs.size >= JOBS_MAX && !this.closed) await this.rest(REST_MS_MAX)
      if (this.closed) return 'unsettled'
      fromMs = monotonicMs()
    }
    if (isEmpty) return 'empty'
    return areSettled ? 'settled' : 'unsettled'
  }

  close(): void {
    this.closed = true
    this.jobs.close()
    for (const sleeper of this.sleepers) sleeper.wake()
  }

  /**
   * Schedules any work for a generation. If this node's replica shows the generation to be live, no
   * other node is asked. If the replica is merely out of date, a later search notices that.
   * @returns whether the generation can only die by a write to this partition.
   */
  private async visit({ prefix, key, mark }: LocalGeneration, partition: number): Promise<boolean> {
    const { cutoffs, stamper, onHeader, view } = this.parts
    if (mark !== undefined) {
      const isProven = cutoffs.provenOf(partition) >= stampMs(mark, CELL_STAMP_AT)
      const step = this.erasing(prefix, (eraser) => eraser.finish(mark))
      if (isProven) this.jobs.add(prefix.toString('latin1'), step)
      return false
    }
    const hash = keyHash(key!, 0, key!.length)
    const headerPartition = partitionOfKeyAt(
      key!,
      0,
      key!.length,
      hash,
      this.parts.settings.partitionBits,
    )
    const isHeld = view().rowOf(headerPartition).holders.includes(view().ownIndex)
    const cell = isHeld ? await this.local.read(key!, headerPartition) : undefined
    const header = cell && headerIn({ kind: cellKind(cell, 0), bytes: cellValue(cell, 0) }, prefix)
    if (cell !== undefined && header !== undefined && !this.trimmed.areLeft(key!, header)) {
      const expiryMs = cellExpiryMs(cell, 0)
      if (expiryMs === 0 || expiryMs > stamper.passedMs) {
        onHeader(cell, headerPartition, hash)
        return expiryMs === 0 && headerPartition === partition
      }
    }
    this.check(prefix)
    return false
  }

  private async judged(prefix: GenerationPrefix): Promise<NextStep | undefined> {
    const { counters } = this.parts
    const verdict = await this.judge.judge(prefix)
    if (verdict.state === 'dead') {
      counters.generationsEnded += 1
      return { step: this.erasing(prefix, markUnlessFull), isDelayed: true }
    }
    if (verdict.state !== 'live') return undefined
    const { trimmed } = this
    if (!trimmed.areLeft(verdict.key, verdict.header)) return undefined
    const step: SweepStep = async () => ((await trimmed.remove(verdict.key)) ? { step } : undefined)
    return { step }
  }

  /** Returns a step that repeats until the elements are deleted, and then calls `end`. */
  private erasing(
    prefix: GenerationPrefix,
    end: (eraser: GenerationEraser) => Promise<void>,
  ): SweepStep {
    const partition = partitionOfPrefix(prefix, this.parts.settings.partitionBits)
    const eraser = new GenerationEraser(this.parts, prefix, partition)
    const step: SweepStep = async () => {
      if (await eraser.step()) return { step }
      await end(eraser)
      return undefined
    }
    return step
  }

  private async paced<Result>(step: () => Promise<Result>): Promise<Result> {
    const { monotonicMs, counters } = this.parts
    const fromMs = monotonicMs()
    const result = await step()
    const nowMs = monotonicMs()
    if (counters.requests !== this.served.requests) {
      this.served = { requests: counters.requests, atMs: nowMs }
    }
    await this.rest(nowMs - this.served.atMs < IDLE_MS ? (nowMs - fromMs) * JOB_REST_FACTOR : 0)
    return result
  }

  private async rest(ms: number): Promise<void> {
    if (this.closed) return
    const sleeper = new Sleeper(this.parts.timers)
    this.sleepers.add(sleeper)
    await sleeper.sleep(Math.max(1, Math.min(ms, REST_MS_MAX)))
    this.sleepers.delete(sleeper)
  }
}

/** Writes the mark. On a full disk, which takes only tombstones, the next search starts over. */
async function markUnlessFull(eraser: GenerationEraser): Promise<void> {
  await eraser.mark().catch((error: CassioError) => {
    if (error.code !== 'CASSIO_DISK_FULL') throw error
  })
}
