import { CELL_STAMP_AT, isTombstone, STAMP_BYTES } from '@cassiopeia/protocol'
import { EntryReader, timestampOfCell } from '../cell-value'
import { NEVER } from '../hides'
import { KeyPart, partAtOf } from '../row-key'
import { ENTRY_CODES } from '../shape'
import { isWholeToken } from './candidates'
import type { IndexDefinition } from './definition'
import { type PostingLimits, postingsOf } from './postings'

/** A cell's timestamp, and its stamp as Latin-1. */
interface Age {
  readonly timestamp: bigint
  readonly stamp: string
}

const OLDEST: Age = Object.freeze({ timestamp: NEVER, stamp: '' })

/**
 * Decides which postings of one row are stale, from the cells that one replica has of the row and
 * of its partition's statics. A posting is stale if:
 *
 * - no cell yields it; or
 * - one cell x deletes the row or replaces the column, and has both a higher timestamp and a higher
 *   stamp than each cell y that yields the posting.
 *
 * The second case spares queries the wait for the sweep. Proof that y never shows again: a client's
 * later cell under x's key hides y too. The sweep removes x only when x is proven. Then y, with its
 * lower stamp, is proven too, and the sweep uncovers no proven entry (`sweep-rule.ts`).
 */
export class PostingJudge {
  /** For each term in question, the highest timestamp and stamp of the cells that yield it. */
  private readonly yielded = new Map<string, Age>()
  private hider = OLDEST

  /** Rows and terms are Latin-1. */
  constructor(
    private readonly definition: IndexDefinition,
    private readonly limits: PostingLimits,
    private readonly row: string,
    private readonly terms: ReadonlySet<string>,
  ) {}

  /** Whether further cells cannot change the result. */
  get isDecided(): boolean {
    return isWholeToken(this.row) && this.yielded.size === this.terms.size
  }

  /** @throws CqlError if the cell has an unknown format. All postings must stay then. */
  add(cell: Buffer): void {
    const part = cell[partAtOf(cell)]
    if (isTombstone(cell, 0) || part === KeyPart.header || part === KeyPart.ranges) return
    const timestamp = timestampOfCell(cell)
    const stamp = cell.toString('latin1', CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    for (const posting of postingsOf(this.definition, this.limits, cell)) {
      const term = posting.term.toString('latin1')
      if (!this.terms.has(term) || posting.row.toString('latin1') !== this.row) continue
      const known = this.yielded.get(term) ?? OLDEST
      this.yielded.set(term, {
        timestamp: timestamp > known.timestamp ? timestamp : known.timestamp,
        stamp: stamp > known.stamp ? stamp : known.stamp,
      })
    }
    const mayHide = !isWholeToken(this.row) && timestamp > this.hider.timestamp
    if (mayHide && this.hidesColumn(cell)) this.hider = { timestamp, stamp }
  }

  isStale(term: string): boolean {
    const { hider } = this
    const age = this.yielded.get(term)
    return age === undefined || (hider.timestamp > age.timestamp && hider.stamp > age.stamp)
  }

  private hidesColumn(cell: Buffer): boolean {
    for (const entry = new EntryReader(cell); entry.next(); ) {
      if (entry.code === ENTRY_CODES.delete) return true
      const replaces = entry.code === ENTRY_CODES.value || entry.code === ENTRY_CODES.clear
      if (replaces && entry.column === this.definition.column.number) return true
    }
    return false
  }
}
