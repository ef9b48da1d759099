import { TombstonePiles } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import type { SweepParts } from './sweep-parts'

/** The time limit of the call 'table-pile'. */
const CALL_MS = 5_000
/** A pile causes a flush at most this often, and only if the store has this many tombstones. */
const FLUSH_MS = 60_000
const FLUSH_TOMBSTONES = 256
/** Further reports are ignored while this many partitions wait. They are repeated each minute. */
const PILES_MAX = 1_024

/**
 * Speeds up the removal of a *pile*: a partition in which reads pass many hidden cells and
 * tombstones. The coordinator of the reads finds the pile (`TombstonePiles`), and reports it to all
 * replicas of the partition, at most once a minute. Then:
 *
 * - The leader has the partition compared next, and sweeps it before all others.
 * - Each replica flushes its memtable. The sweep's tombstones slow reads until they are purged, and
 *   the store purges only from tables. Without further writes, they would stay in memory for ever.
 */
export class Piles {
  /** The partitions that were reported since their last pass. */
  readonly partitions = new Set<number>()
  /** Rises with each report. */
  reports = 0
  private flushedMs = Number.NEGATIVE_INFINITY
  /** The partition for which the last flush was, and its proof at that time. */
  private flushed = { partition: -1, proofMs: 0 }

  private readonly counted = new TombstonePiles()

  /** @param needsProof Whether this node leads the partition, and a comparison would help. */
  constructor(
    private readonly parts: SweepParts,
    private readonly needsProof: (partition: number) => boolean,
  ) {
    this.counted.onPile = (partition) => this.report(partition)
  }

  /** Counts the useless cells that a read of this node has passed. */
  note(partition: number, cells: number): void {
    this.counted.note(partition, cells, this.parts.monotonicMs())
  }

  private report(partition: number): void {
    const view = this.parts.view()
    for (const seat of view.rowOf(partition).holders) {
      if (seat === view.ownIndex) this.onReport({ partition })
      else if (view.isLive(seat)) {
        // The next report makes up for a lost one.
        this.parts.calls
          .call(view.peers[seat], 'table-pile', { partition }, CALL_MS)
          .catch(() => {})
      }
    }
  }

  /** Serves the call 'table-pile'. @throws CassioError CASSIO_INVALID. */
  onReport(params: unknown): void {
    const { repair, store, monotonicMs, view } = this.parts
    const { partition = -1 } = (params ?? {}) as { readonly partition?: number }
    if (!Number.isInteger(partition) || partition < 0 || partition >= view().partitionCount) {
      throw new CassioError('CASSIO_INVALID', 'there is no such partition')
    }
    this.reports += 1
    if (this.needsProof(partition)) {
      this.parts.counters.sweepProofsAsked += 1
      repair.hurry(partition)
    }
    if (this.partitions.size < PILES_MAX) this.partitions.add(partition)
    const proofMs = repair.state.cutoffs.provenOf(partition)
    const isRepeated = partition === this.flushed.partition && proofMs === this.flushed.proofMs
    if (isRepeated || monotonicMs() < this.flushedMs + FLUSH_MS) return
    if (store.stats().tombstones < FLUSH_TOMBSTONES) return
    this.flushedMs = monotonicMs()
    this.flushed = { partition, proofMs }
    // The store reports a failed flush itself, and tries again.
    store.flush().catch(() => {})
  }
}
