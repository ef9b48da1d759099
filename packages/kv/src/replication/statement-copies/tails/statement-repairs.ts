import { sleep, type Timers } from '@cassiopeia/env'
import {
  cellKey,
  isSerial,
  isTrimmedCell,
  type RepairCells,
  type RepairFetch,
  ReplicaOutcome,
  shareCqlPartition,
  WHOLE_BYTES_MAX,
  WriteMode,
} from '@cassiopeia/protocol'
import { uncovered } from '../../replica/read-cell'
import { isStatementCell, SMALL_TAIL_BYTES } from '../whole-rule'

/** A write in flight gets this much time to arrive before a long search, which may cost more. */
const ARRIVAL_MS = 5

/** Cells of one CQL partition whose tail needs a stream. */
interface Cut {
  readonly source: number
  readonly cells: readonly Buffer[]
}

/** The repair of one replica by one slice. */
export interface StatementRepair {
  /** The cells that the replica may lack, by a replica that has them. */
  readonly sources: ReadonlyMap<number, readonly Buffer[]>
  /** Sends cells to the replica. Returns its answer, or `lost` once the slice has ended. */
  send(mode: WriteMode, cells: readonly Buffer[]): Promise<ReplicaOutcome>
  /** Streams the cells' tail to the replica. Returns whether the replica has stored it. */
  stream(source: number, cells: readonly Buffer[]): Promise<boolean>
  /** Returns undefined if the source fails, or the slice has ended. */
  fetch(
    source: number,
    call: Pick<RepairFetch, 'keys' | 'wholeBytesMax'>,
  ): Promise<RepairCells | undefined>
}

/**
 * Read repair for the cells of CQL statements. A slice may have seen only a part of a statement, so
 * its cells cannot simply be written back (`statement-copies/whole-rule.ts`):
 *
 * 1. Ask whether the replica has the cells by now. Most differences are writes in flight. So reads
 *    of a busy CQL partition usually end here, however wide it is.
 * 2. Fetch the cells and their tails from a replica that has them, and write those back.
 * 3. If a tail is large or needs a long search, repeat both steps with the full limits. A node does
 *    that for one read at a time, which bounds its memory. Reads that wait often end at step 1.
 * 4. If a tail exceeds those limits too, wait until the replica has got it by a stream.
 */
export class StatementRepairs {
  /** Resolves when the latest copy of a large tail has ended. */
  private lastLarge: Promise<unknown> = Promise.resolve()

  constructor(private readonly timers: Timers) {}

  /** @returns `applied` if the replica holds the cells; otherwise a refusal. */
  async run(repair: StatementRepair): Promise<ReplicaOutcome> {
    const outcome = await this.attempt(repair, SMALL_TAIL_BYTES)
    if (outcome !== ReplicaOutcome.none) return outcome
    await sleep(this.timers, ARRIVAL_MS)
    const cuts: Cut[] = []
    const large = this.lastLarge.then(() => this.attempt(repair, WHOLE_BYTES_MAX, cuts))
    this.lastLarge = large
    let result = await large
    for (const { source, cells } of cuts) {
      if (result !== ReplicaOutcome.applied) break
      if (!(await repair.stream(source, cells))) return ReplicaOutcome.lost
      // The stream lacks the cells that the source has purged since its vote.
      result = await writeBack(repair.send, cells)
    }
    return result
  }

  /** @param cuts Collects the cells whose tails are too large. Without it, they cause `none`. */
  private async attempt(
    { sources, send, fetch }: StatementRepair,
    wholeBytesMax: number,
    cuts?: Cut[],
  ): Promise<ReplicaOutcome> {
    const checked = await send(WriteMode.check, [...sources.values()].flat())
    if (checked !== ReplicaOutcome.none) return checked
    for (const [source, cells] of sources) {
      for (let left = cells; left.length > 0; ) {
        const keys = left.map((cell) => cellKey(cell, 0))
        const found = await fetch(source, { keys, wholeBytesMax })
        if (found === undefined) return ReplicaOutcome.lost
        if (found.isCut === true) {
          if (cuts === undefined) return ReplicaOutcome.none
          const isCut = (cell: Buffer) => shareCqlPartition(keys[0]!, cellKey(cell, 0))
          cuts.push({ source, cells: left.filter(isCut) })
          left = left.slice(1).filter((cell) => !isCut(cell))
          continue
        }
        const plain = found.cells.filter((cell) => !isSerial(cell, 0))
        // The source may have purged a cell since its vote, or an atomic cell may have replaced it.
        const gone = uncovered(left.slice(0, found.looked), plain)
        const outcome = await writeBack(send, gone, plain)
        if (outcome !== ReplicaOutcome.applied) return outcome
        left = uncovered(left.slice(found.looked), plain)
      }
    }
    return ReplicaOutcome.applied
  }
}

/** Writes cells of the slice's answer, apart from trimmed ones, and cells that were fetched. */
function writeBack(
  send: StatementRepair['send'],
  answered: readonly Buffer[],
  fetched: readonly Buffer[] = [],
): Promise<ReplicaOutcome> {
  const whole = answered.filter((cell) => !(isStatementCell(cell, 0) && isTrimmedCell(cell)))
  const cells = [...whole, ...fetched]
  return cells.length > 0 ? send(WriteMode.repair, cells) : Promise.resolve(ReplicaOutcome.applied)
}
