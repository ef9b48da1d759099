import { compareStamps } from '@cassiopeia/protocol'
import { PurgeTimes } from '../../delete-log/purge-times'
import type { PurgeConditions, Purged } from '../../jobs/job'
import type { StoreSettings } from '../../options'
import { TableKind } from '../../table/table-info'
import { smallestStamp } from '../stamps'
import type { TableSet } from '../versions/table-set'

export interface PurgeGateParts {
  readonly settings: Pick<StoreSettings, 'proof'>
  readonly tables: TableSet
  /** The smallest stamp of any cell in memory; undefined without cells. */
  readonly memoryMinStamp: () => Buffer | undefined
}

/**
 * Checks that a job's purges of tombstones are still safe when its outputs are installed. A job
 * decides by the store's state at the job's start, so the gate checks which cells have arrived
 * since. The gate serves one job at a time. `delete-log/purger` has the whole rule.
 */
export class PurgeGate {
  /** The smallest stamp of any cell that was flushed during the current job. */
  private flushedMinStamp: Buffer | undefined

  constructor(private readonly parts: PurgeGateParts) {}

  /** The purge conditions for a job that starts now and replaces the tables `inputs`. */
  begin(inputs: readonly number[]): PurgeConditions {
    const { settings, tables, memoryMinStamp } = this.parts
    this.flushedMinStamp = undefined
    const isInput = new Set(inputs)
    const others = tables.state.tables.filter(
      ({ info }) => info.kind === TableKind.data && !isInput.has(info.number),
    )
    return {
      // Omit the lists of value files: they can be long, and would be copied to the job's thread.
      data: tables
        .refs(others)
        .map((ref) => ({ ...ref, info: { ...ref.info, values: undefined } })),
      proofs: settings.proof.proofs(),
      memtableMinStamp: memoryMinStamp(),
    }
  }

  /** Notes that cells with stamps from `minStamp` on were just flushed. */
  noteFlushed(minStamp: Buffer | undefined): void {
    this.flushedMinStamp = smallestStamp([this.flushedMinStamp, minStamp])
  }

  /**
   * Whether the job's outputs may be installed. They may not if a cell at least as old as a purged
   * cell has arrived meanwhile, because a deleted value could then reappear.
   * @throws the error of `beforePurge`. The outputs must not be installed then either.
   */
  async admits({ purgedMaxStamp, purgeTimes }: Purged): Promise<boolean> {
    const { settings, memoryMinStamp } = this.parts
    if (purgeTimes !== undefined) await settings.proof.beforePurge?.(new PurgeTimes(purgeTimes))
    const arrived = smallestStamp([this.flushedMinStamp, memoryMinStamp()])
    if (purgedMaxStamp === undefined || arrived === undefined) return true
    return compareStamps(arrived, 0, Buffer.from(purgedMaxStamp), 0) > 0
  }
}
