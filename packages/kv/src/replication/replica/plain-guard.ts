import { type CassioError, cellKey, cellSize, isSerial } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'
import { hides } from './hides'
import type { CellGuard, Verdict } from './local-replica'

/**
 * Rule 3 of `home.ts`: a replica outside the home (the datacenters that run Paxos) refuses an
 * atomic cell that would hide a newer plain write.
 *
 * A Paxos round writes its key again under a new stamp, even if nothing has changed. The round may
 * have missed a write at LOCAL_QUORUM that was still on its way to the home. The round's cell then
 * has the old value and the higher stamp, and would undo an acknowledged write. So the replica
 * keeps its plain cell and sends it to the home, which later returns a cell with that value.
 * `WeakGuard` does the same within the home, for writes at ONE.
 */

/** The most reads of the stored cell per check. A plain write during a read forces a new read. */
const READS_MAX = 4

export interface PlainGuardParts {
  readonly store: Pick<CellStore, 'read' | 'readNow' | 'isPending' | 'settled'>
  /** Whether the guard applies to a partition: see `CellGuard`. */
  readonly covers: (partition: number) => boolean
  /** Called with a copy of the stored plain cell whenever an atomic cell would have hidden it. */
  readonly onKept: (plain: Buffer) => void
}

export class PlainGuard implements CellGuard {
  /** By key hash: how many checks wait for a read, and how many plain cells came meanwhile. */
  private readonly reading = new Map<number, { checks: number; arrivals: number }>()

  constructor(private readonly parts: PlainGuardParts) {}

  covers(partition: number): boolean {
    return this.parts.covers(partition)
  }

  judge(cell: Buffer, at: number, partition: number, hash: number): Verdict {
    const { store } = this.parts
    if (!isSerial(cell, at)) {
      const reading = this.reading.size > 0 ? this.reading.get(hash) : undefined
      if (reading !== undefined) reading.arrivals += 1
      return 'free'
    }
    if (!this.covers(partition)) return 'free'
    if (this.mustSettle(cell, at, hash)) return 'unknown'
    let verdict: Verdict = 'unknown'
    const sink: ReadSink = {
      onRead: (_token, held, heldAt) => {
        verdict = this.keeps(cell, at, held, heldAt) ? 'hides' : 'free'
      },
      onReadFailed() {},
    }
    const key = cellKey(cell, at)
    store.readNow(key, 0, key.length, partition, hash, sink, 0)
    return verdict
  }

  async judgeLater(
    cell: Buffer,
    partition: number,
    hash: number,
    onVerdict: (verdict: Verdict) => void,
  ): Promise<void> {
    const { store } = this.parts
    const reading = this.reading.get(hash) ?? { checks: 0, arrivals: 0 }
    this.reading.set(hash, reading)
    reading.checks += 1
    let verdict: Verdict = 'unknown'
    for (let reads = 0; reads < READS_MAX && verdict === 'unknown'; reads += 1) {
      const { arrivals } = reading
      try {
        if (this.mustSettle(cell, 0, hash)) await store.settled()
        const isKept = await this.readAndCompare(cell, partition, hash)
        if (isKept) verdict = 'hides'
        else if (arrivals === reading.arrivals) verdict = 'free'
      } catch (error) {
        // The stored cell is damaged: no read can return it, and repair must be able to replace it.
        if ((error as CassioError).code === 'CASSIO_CORRUPT') verdict = 'free'
        break
      }
    }
    reading.checks -= 1
    if (reading.checks === 0) this.reading.delete(hash)
    onVerdict(verdict)
  }

  /** Whether a read could miss a pending write that `cell` would hide. */
  protected mustSettle(_cell: Buffer, _at: number, hash: number): boolean {
    return this.parts.store.isPending(hash)
  }

  /** Returns a copy of the write in `held` that `cell` would hide, if there is one. */
  protected hiddenBy(cell: Buffer, at: number, held: Buffer, heldAt: number): Buffer | undefined {
    if (!hides(cell, at, held, heldAt)) return undefined
    return Buffer.from(held.subarray(heldAt, heldAt + cellSize(held, heldAt)))
  }

  private readAndCompare(cell: Buffer, partition: number, hash: number): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const sink: ReadSink = {
        onRead: (_token, held, heldAt) => resolve(this.keeps(cell, 0, held, heldAt)),
        onReadFailed: (_token, error) => reject(error),
      }
      const key = cellKey(cell, 0)
      this.parts.store.read(key, 0, key.length, partition, hash, sink, 0)
    })
  }

  private keeps(cell: Buffer, at: number, held: Buffer | undefined, heldAt: number): boolean {
    const hidden = held && this.hiddenBy(cell, at, held, heldAt)
    if (hidden !== undefined) this.parts.onKept(hidden)
    return hidden !== undefined
  }
}
