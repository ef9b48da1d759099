import { nameAfter } from '@cassiopeia/collections'
import {
  CELL_STAMP_AT,
  CellFlag,
  ConsistencyLevel,
  cellBytes,
  cellKey,
  compareStamps,
  isTombstone,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import { type StampSource, stampAbove } from '../../base/clock/stamp-above'
import type { Counters } from '../../base/common/counters'
import type { SerialService } from '../../replication/paxos/serial-service'
import { MUTATION_BYTES_MAX, type PartitionAccess } from '../../replication/replica/slice'
import { elementKeysOf, firstKeyOf, type GenerationPrefix, markKeyOf } from './generation-keys'

/** One step reads and deletes at most this many cells, which takes about 20 ms. */
const STEP_CELLS = 1_000
const NOTHING = Buffer.alloc(0)

export interface EraserParts {
  readonly partitions: PartitionAccess
  readonly serial: Pick<SerialService, 'run'>
  readonly stamper: StampSource
  readonly counters: Counters
  /** Returns the deadline of a request that begins now. */
  readonly deadlineMs: () => number
}

/** Deletes a *generation*: the cells of a large collection that is gone. Safe to retry. */
export class GenerationEraser {
  private readonly upper: Buffer
  /** The elements below this key have been deleted already. */
  private lower: Buffer

  constructor(
    private readonly parts: EraserParts,
    private readonly prefix: GenerationPrefix,
    private readonly partition: number,
  ) {
    ;({ lower: this.lower, upper: this.upper } = elementKeysOf(prefix))
  }

  /** Deletes the next batch of elements, as read at QUORUM. Returns whether more may follow. */
  async step(): Promise<boolean> {
    const { partitions, counters, deadlineMs } = this.parts
    const { lower, upper, partition } = this
    const ranges = [{ lower, upper, isReverse: false, cellsMax: STEP_CELLS }]
    const slice = { partition, keys: [], ranges }
    const { pages } = await partitions.slice(slice, ConsistencyLevel.QUORUM, deadlineMs())
    const { cells, isComplete } = pages[0]!
    const live = cells.filter((cell) => !isTombstone(cell, 0))
    for (const group of groupsOf(live)) {
      const keys = group.map((cell) => cellKey(cell, 0))
      await this.write(keys, CellFlag.tombstone, newestOf(group))
      counters.elementsRemoved += group.length
    }
    if (!isComplete) this.lower = nameAfter(cellKey(cells.at(-1)!, 0))
    return !isComplete
  }

  /** Writes the *mark*, a cell whose stamp records when the elements were deleted. */
  async mark(): Promise<void> {
    await this.write([markKeyOf(this.prefix)], 0, undefined)
  }

  /** Deletes the mark, and then the generation's first cell, which names the collection's key. */
  async finish(mark: Buffer): Promise<void> {
    const { serial, counters, deadlineMs } = this.parts
    await this.write([markKeyOf(this.prefix)], CellFlag.tombstone, mark)
    const deletion = () => ({ next: null, result: undefined })
    await serial.run(firstKeyOf(this.prefix), deletion, deadlineMs(), { mayRepeat: true })
    counters.generationsRemoved += 1
  }

  /** Writes cells without values. @param newest A cell whose stamp they must exceed. */
  private async write(keys: Buffer[], flags: number, newest: Buffer | undefined): Promise<void> {
    const { partitions, deadlineMs } = this.parts
    const stamp = await stampAbove(this.parts.stamper, newest)
    const cells = keys.map((key) => {
      const cell = Buffer.allocUnsafe(cellBytes(key.length, 0))
      writeCell(cell, 0, key, NOTHING, flags | CellFlag.clientStamp, ValueKind.bytes)
      cell.set(stamp, CELL_STAMP_AT)
      return cell
    })
    await partitions.mutate(this.partition, cells, ConsistencyLevel.QUORUM, deadlineMs())
  }
}

function newestOf(cells: readonly Buffer[]): Buffer {
  return cells.reduce((a, b) => (compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) < 0 ? b : a))
}

/** Splits cells into groups whose tombstones fit into one mutation. */
function groupsOf(cells: readonly Buffer[]): Buffer[][] {
  const groups: Buffer[][] = []
  let left = 0
  for (const cell of cells) {
    const bytes = cellBytes(cellKey(cell, 0).length, 0)
    if (bytes > left) {
      groups.push([])
      left = MUTATION_BYTES_MAX
    }
    groups.at(-1)!.push(cell)
    left -= bytes
  }
  return groups
}
