import type { Clock, Random } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellExpiryMs,
  cellRecordBytes,
  cellSize,
  isDead,
  KEYSPACE_PREFIX_BYTES,
  keyspaceNumber,
  kindOfCell,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { leadingMember } from '../../cluster/topology/leadership'
import type { RepairCutoffs } from '../../replication/replica/repair-cutoffs'
import { type Measured, SizeEstimate } from './size-estimate'

/** One sample of partitions reads about this many bytes, unless a single partition is larger. */
const SAMPLE_BYTES = 2 * 1024 * 1024
/** The first sample has this many partitions. Later samples grow by up to this factor. */
const SAMPLE_GROWTH = 8

export interface SizeMeterParts {
  readonly store: Pick<CellStore, 'scanRange' | 'settled'>
  readonly cutoffs: RepairCutoffs
  readonly clock: Pick<Clock, 'wallMs'>
  readonly random: Random
}

/**
 * Measures this node's share of one keyspace: the live keys and values in the partitions whose
 * first live replica is this node. So the shares of all live nodes add up to one copy of the data.
 */
export class SizeMeter {
  /** The estimate after the last sample. */
  bytes = 0
  /** `bytes` is exact until this time, when the first value expires. 0 if it is an estimate. */
  exactUntilMs = 0
  private readonly estimate: SizeEstimate
  private sampleSize = SAMPLE_GROWTH

  constructor(
    private readonly id: number,
    private readonly parts: SizeMeterParts,
  ) {
    this.estimate = new SizeEstimate((partition) => parts.cutoffs.arrivals[partition]!)
  }

  /** Measures partitions of outdated size, up to about `SAMPLE_BYTES`. @throws as a scan does. */
  async sample(view: ClusterView): Promise<void> {
    const { estimate } = this
    const { clock } = this.parts
    const own = this.partitionsIn(view)
    for (let readBytes = 0; ; ) {
      const wallMs = clock.wallMs()
      const { stale, untilMs } = estimate.staleAmong(own, wallMs)
      this.bytes = estimate.bytesOf(own, wallMs)
      this.exactUntilMs = stale.length === 0 ? untilMs : 0
      if (stale.length === 0 || readBytes >= SAMPLE_BYTES) return
      const chosen = this.choose(stale)
      const { sample, bytes } = await this.measure(chosen, wallMs)
      estimate.add(sample, wallMs)
      const fitting = Math.ceil((SAMPLE_BYTES * chosen.length) / (bytes + 1))
      this.sampleSize = Math.min(fitting, this.sampleSize * SAMPLE_GROWTH, own.length)
      // Charge a minimum, so that the loop ends: under steady writes something is always stale.
      readBytes += Math.max(bytes, SAMPLE_BYTES / SAMPLE_GROWTH)
    }
  }

  private partitionsIn(view: ClusterView): number[] {
    const { blockSize } = this.parts.cutoffs
    const first = keyspaceNumber(this.id) * blockSize
    const own: number[] = []
    for (let partition = first; partition < first + blockSize; partition += 1) {
      if (leadingMember(view, partition) === view.ownIndex) own.push(partition)
    }
    return own
  }

  /** Draws a sample, in rising order. It reorders `stale`. */
  private choose(stale: number[]): number[] {
    if (stale.length <= this.sampleSize) return stale
    for (let i = 0; i < this.sampleSize; i += 1) {
      const other = i + Math.floor(this.parts.random.unit() * (stale.length - i))
      ;[stale[i], stale[other]] = [stale[other]!, stale[i]!]
    }
    return stale.slice(0, this.sampleSize).sort((a, b) => a - b)
  }

  /** @returns the measurements, and the bytes of all cells that were read. */
  private async measure(
    partitions: readonly number[],
    wallMs: number,
  ): Promise<{ sample: Measured[]; bytes: number }> {
    const { store, cutoffs } = this.parts
    const overhead = CELL_HEADER_BYTES + (this.id === 0 ? 0 : KEYSPACE_PREFIX_BYTES)
    const sample = partitions.map((partition) => {
      const arrivals = cutoffs.arrivals[partition]!
      return { partition, arrivals, bytes: 0, expiryMs: Number.POSITIVE_INFINITY }
    })
    // The scan must see all cells that `arrivals` has counted.
    await store.settled()
    let bytes = 0
    let index = 0
    await store.scanRange({ partitions }, (cell, at, partition) => {
      const size = cellSize(cell, at)
      bytes += size
      if (isDead(cell, at, wallMs) || kindOfCell(cell, at).quotas === 'none') return Visit.next
      while (sample[index]!.partition < partition) index += 1
      const measured = sample[index]!
      measured.bytes += size - overhead - cellRecordBytes(cell, at)
      measured.expiryMs = Math.min(measured.expiryMs, cellExpiryMs(cell, at) || measured.expiryMs)
      return Visit.next
    })
    return { sample, bytes }
  }
}
