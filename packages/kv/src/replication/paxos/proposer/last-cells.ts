import { BoundedMap, CELL_STAMP_AT, invariant } from '@cassiopeia/protocol'
import { isLater } from '../../replica/promises'

/**
 * The last cell that this node has written under a key by Paxos, and the node's next ballot, which
 * a majority has already promised. With these, the key's next round needs no prepare.
 */
export interface LastCell {
  readonly cell: Buffer
  readonly next: Buffer
  /**
   * The epoch at which the partition's replicas last changed. If they change again, the promise for
   * `next` no longer counts.
   */
  readonly version: number
}

/**
 * The size of the largest cell that is cached. The largest collection that is stored as one value
 * must fit, because each write of such a value would otherwise need a prepare.
 */
const CELL_BYTES_MAX = 5 * 1024 * 1024
/** Limits the number of entries, because each takes several hundred bytes besides its cell. */
const CELLS_MAX = 8_192

/** The last cells of keys that this node will write again, up to `bytesMax`. */
export class LastCells {
  private readonly cells: BoundedMap<LastCell>

  constructor(private readonly bytesMax: number) {
    this.cells = new BoundedMap({
      entriesMax: CELLS_MAX,
      weightMax: bytesMax,
      weigh: ({ cell }) => cell.length,
    })
  }

  /**
   * Removes and returns a key's entry: each ballot is used only once.
   * @param version The current `LastCell.version`. An entry with another version is not returned.
   */
  take(name: string, version: number): LastCell | undefined {
    const last = this.cells.take(name)
    return last?.version === version ? last : undefined
  }

  get size(): number {
    return this.cells.size
  }

  has(name: string): boolean {
    return this.cells.has(name)
  }

  put(name: string, last: LastCell): void {
    invariant(!this.cells.has(name), 'a round has taken the promised ballot before it')
    invariant(isLater(last.next, 0, last.cell, CELL_STAMP_AT), 'the next ballot follows the cell')
    if (last.cell.length > Math.min(CELL_BYTES_MAX, this.bytesMax)) return
    this.cells.set(name, compacted(last))
  }
}

/** Copies a cell that would keep a much larger buffer alive, such as a part of Node's pool. */
function compacted(last: LastCell): LastCell {
  const { cell, next, version } = last
  if (cell.buffer.byteLength <= 2 * cell.length) return last
  const own = Buffer.allocUnsafeSlow(cell.length + next.length)
  own.set(cell)
  own.set(next, cell.length)
  return { cell: own.subarray(0, cell.length), next: own.subarray(cell.length), version }
}
