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
 * The store's side of a purge, for one job at a time. A job judges by the state at its beginning,
 * so the gate checks what has happened since. `delete-log/purger` has the whole rule.
 */
export class PurgeGate {
  /** The smallest stamp of any cell that was flushed during the current job. */
  private flushedMinStamp: Buffer | undefined

  constructor(private readonly parts: PurgeGateParts) {}

  /** The conditions for a job that begins now, and replaces these tables. */
  begin(inputs: readonly number[]): PurgeConditions {
    const { settings, tables, memoryMinStamp } = this.parts
    this.flushedMinStamp = undefined
    const isInput = new Set(inputs)
    const others = tables.state.tables.filter(
      ({ info }) => info.kind === TableKind.data && !isInput.has(info.number),
    )
    return {
      // The lists of value files can be long, and the job would get a copy of them.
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
   * Whether outputs that lack these cells may be installed. They may not if a cell that is as old
   * as one of them has arrived meanwhile, because a deleted value could reappear.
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
