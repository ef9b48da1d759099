import { CELL_STAMP_AT, copyBytes, isTombstone, STAMP_BYTES, stampMs } from '@cassiopeia/protocol'
import type { Table } from '../../schema'
import { type CellContent, contentOfCell } from '../cell-value'
import {
  compareVersions,
  deletedUpTo,
  isDeletion,
  NEVER,
  pathIdentity,
  SWEPT_EXPIRY,
  type Version,
} from '../hides'
import type { Entry } from '../row'
import { isDatedCell } from '../row-key'
import { sweptCell } from '../write-cells'
import type { Rivals, Subject } from './rivals'
import { AFTER_ALL, type SweepRule } from './sweep-rule'

/** Gets the results of a sweep. */
export interface SweepSink {
  /** @param change The cell that replaces `judged`. It still has the stamp of `judged`. */
  change(judged: Buffer, change: Buffer): void
  /** Under this proof, another sweep may find more, even if nothing is written until then. */
  due(proofMs: number): void
}

/** What the judges of one CQL partition share. */
export interface Court {
  readonly table: Table
  readonly rule: SweepRule
  readonly sink: SweepSink
  /**
   * Entries from this timestamp on are not spent, because they may hide the cells that the CQL
   * partition's header lists. A restore would write those cells again.
   */
  heldFrom: bigint
}

/** 'unknown': the row is read in several windows, and another window has the entry's subject. */
type Verdict = 'live' | 'dead' | 'unknown' | 'hidden' | 'spent'

/** The clears and elements of one column. */
interface Collection {
  /** The highest timestamp that a proven clear hides, and whether that clear has been judged. */
  cleared: bigint
  isClaimed: boolean
  /** Like `RowJudge.lowest`, for the elements. */
  lowest: bigint
  /** Whether a cell above the proof clears the column. It may have replaced any elements. */
  isReplaced: boolean
}

const MARKER: Subject = 0
/**
 * An expired entry stays as it is if its whole cell will be spent within this time anyway. Indexes
 * and views cannot wait for that, because each posting of such an entry costs a query one read.
 */
const SOON_MS = 3_600_000
const NO_BYTES = Buffer.alloc(0)

/**
 * Judges the cells of one row, or the static cells of a CQL partition, by `SweepRule`. First it
 * must `gather` all cells, and then it can `judge` them. Both go in the order of the keys.
 */
export class RowJudge {
  /**
   * The lowest timestamp of a value, null or marker: a delete below it hides nothing here. `NEVER`
   * if a cell above the proof may have replaced any of them.
   */
  lowest: bigint = AFTER_ALL
  /** The highest timestamp of a proven delete of this row, and its cell once that is judged. */
  deleted: bigint = NEVER
  deleteCell: Buffer | undefined
  /** Whether a cell above the proof refers to the whole row. */
  private isReplaced = false
  private collections: Map<number, Collection> | undefined

  /**
   * @param covered The highest timestamp of a proven delete of a range or of the CQL partition.
   * @param isStatic The cells are static, so their delete covers all rows. The caller judges it.
   */
  constructor(
    private readonly court: Court,
    private readonly rivals: Rivals,
    private readonly covered: bigint,
    private readonly isStatic: boolean,
  ) {}

  /** @returns the cell's content if it is proven and no tombstone. */
  gather(cell: Buffer): CellContent | undefined {
    const content = isTombstone(cell, 0) ? undefined : contentOfCell(cell)
    if (!this.court.rule.isProven(cell)) {
      this.court.sink.due(stampMs(cell, CELL_STAMP_AT))
      this.gatherUnproven(content)
      return undefined
    }
    if (content === undefined) return undefined
    const { timestamp } = content
    for (const entry of content.entries) {
      if (entry.kind === 'delete') {
        if (timestamp > this.deleted) this.deleted = timestamp
      } else if (entry.kind === 'clear') {
        const collection = this.collectionOf(entry.column)
        const upTo = deletedUpTo(entry, timestamp)
        if (upTo > collection.cleared) collection.cleared = upTo
      } else this.gatherVersion(entry, timestamp)
    }
    return content
  }

  /** Passes the change of a proven cell to the sink, or else the time at which it may change. */
  judge(cell: Buffer, content: CellContent): void {
    const { rule, sink, heldFrom, table } = this.court
    const { timestamp, entries } = content
    const graceEndMs = rule.graceEndMs(writtenMsOf(cell, content))
    const maySpend = graceEndMs <= rule.terms.proofMs && timestamp < heldFrom
    const kept: Entry[] = []
    let [hidden, spent, unknown, expired] = [0, 0, 0, 0]
    /** When the last live entry expires. */
    let lastExpiry = 0
    for (const entry of entries) {
      const verdict = this.verdictOn(entry, cell, timestamp, maySpend)
      if (verdict === 'hidden') hidden += 1
      else if (verdict === 'spent') spent += 1
      else kept.push(entry)
      if (verdict === 'unknown') unknown += 1
      else if (verdict === 'dead') expired += Number(this.isNewlyExpired(entry))
      else if (verdict === 'live') {
        lastExpiry = Math.max(lastExpiry, (entry as Version).expiry || Number.POSITIVE_INFINITY)
      }
    }
    const { proofMs, leadMs } = rule.terms
    // Unfinished batches extend the grace period from one proof to the next, maybe for days.
    const isSpentSoon =
      lastExpiry === 0 && graceEndMs > proofMs + 1 && graceEndMs <= proofMs + SOON_MS
    const hasPostings = table.indexes.length + table.views.length > 0
    const isChanged =
      kept.length === 0 ||
      rule.isRewritten(hidden) ||
      (expired > 0 && (hasPostings || !isSpentSoon)) ||
      (spent > 0 && unknown > 0)
    if (isChanged) {
      const left = kept.map((entry) => this.emptiedIfExpired(entry))
      sink.change(cell, withStampOf(cell, sweptCell(cell, left)))
    } else if (lastExpiry > 0) sink.due(Math.max(proofMs + 1, lastExpiry * 1_000 + leadMs))
    else if (graceEndMs > proofMs) sink.due(graceEndMs)
  }

  private gatherVersion(entry: Version, timestamp: bigint): void {
    if (timestamp < this.lowest) this.lowest = timestamp
    if (entry.kind === 'element') {
      const collection = this.collectionOf(entry.column)
      if (timestamp < collection.lowest) collection.lowest = timestamp
    }
    const rivalry = this.rivals.open(this.subjectOf(entry))
    if (rivalry === undefined) return
    rivalry.entries += 1
    const { best } = rivalry
    if (best === undefined || compareVersions(entry, timestamp, best, rivalry.timestamp) > 0) {
      this.rivals.lead(rivalry, entry)
      rivalry.timestamp = timestamp
    }
  }

  private gatherUnproven(content: CellContent | undefined): void {
    const reach = this.court.rule.reachOf(content)
    if (reach === 'nothing') return
    this.lowest = NEVER
    if (reach === 'row') {
      this.isReplaced = true
      return
    }
    for (const entry of content!.entries) {
      if (entry.kind === 'delete') continue
      if (entry.kind === 'clear' || entry.kind === 'element') {
        const collection = this.collectionOf(entry.column)
        collection.lowest = NEVER
        collection.isReplaced ||= entry.kind === 'clear'
      }
      const rivalry = entry.kind === 'clear' ? undefined : this.rivals.open(this.subjectOf(entry))
      if (rivalry !== undefined) rivalry.isReplaced = true
    }
  }

  private verdictOn(entry: Entry, cell: Buffer, timestamp: bigint, maySpend: boolean): Verdict {
    const { rule } = this.court
    if (entry.kind === 'delete') {
      if (timestamp <= this.covered || timestamp < this.deleted) return 'hidden'
      if (this.deleteCell !== undefined) return 'hidden'
      this.deleteCell = cell
      const isSpent = maySpend && !this.isStatic && rule.deletesNothing(timestamp, this.lowest)
      return isSpent ? 'spent' : 'dead'
    }
    if (entry.kind !== 'marker' && rule.terms.isDead(entry.column)) return 'hidden'
    const upTo = entry.kind === 'clear' ? deletedUpTo(entry, timestamp) : timestamp
    if (upTo <= this.covered || upTo <= this.deleted) return 'hidden'
    if (entry.kind !== 'clear') return this.verdictOnVersion(entry, timestamp, maySpend)
    const collection = this.collectionOf(entry.column)
    if (upTo < collection.cleared || collection.isClaimed) return 'hidden'
    collection.isClaimed = true
    const isSpent = maySpend && !this.isReplaced && rule.deletesNothing(upTo, collection.lowest)
    return isSpent ? 'spent' : 'dead'
  }

  private verdictOnVersion(entry: Version, timestamp: bigint, maySpend: boolean): Verdict {
    const { rule } = this.court
    const collection = entry.kind === 'element' ? this.collectionOf(entry.column) : undefined
    if (collection !== undefined && timestamp <= collection.cleared) return 'hidden'
    const rivalry = this.rivals.find(this.subjectOf(entry))
    if (rivalry === undefined) return 'unknown'
    if (rivalry !== 'alone') {
      const { best } = rivalry
      // Only a full comparison can bring a proven cell that `gather` has not seen.
      if (best === undefined) return 'unknown'
      const order = compareVersions(entry, timestamp, best, rivalry.timestamp)
      if (order > 0) return 'unknown'
      if (order < 0 || rivalry.isClaimed) return 'hidden'
      rivalry.isClaimed = true
    }
    const isNull = entry.kind !== 'marker' && entry.value === null
    if (!isNull && !rule.hasExpired(entry.expiry)) return 'live'
    const isAlone = rivalry === 'alone' || (rule.hasNoRival(rivalry.entries) && !rivalry.isReplaced)
    const isReplaced = this.isReplaced || collection?.isReplaced === true
    return maySpend && isAlone && !isReplaced ? 'spent' : 'dead'
  }

  /**
   * An expired entry must stay for its grace period, but neither its bytes nor its postings. It
   * gets the earliest expiry, so that no reader returns it, whatever its clock says.
   *
   * It wins and loses against the same live entries as before, which null would not: at an equal
   * timestamp, values and markers alike beat a lasting entry, and lose to one that expires later.
   */
  private emptiedIfExpired(entry: Entry): Entry {
    if (isDeletion(entry) || !this.isNewlyExpired(entry)) return entry
    return { ...entry, ...(entry.kind !== 'marker' && { value: NO_BYTES }), expiry: SWEPT_EXPIRY }
  }

  private isNewlyExpired(entry: Entry): boolean {
    if (isDeletion(entry) || entry.expiry === SWEPT_EXPIRY) return false
    return this.court.rule.hasExpired(entry.expiry)
  }

  private subjectOf(entry: Version): Subject {
    if (entry.kind === 'marker') return MARKER
    if (entry.kind === 'value') return entry.column
    const column = this.court.table.columnsByNumber.get(entry.column)
    return `${entry.column} ${pathIdentity(column, entry.path).toString('latin1')}`
  }

  private collectionOf(column: number): Collection {
    this.collections ??= new Map()
    let collection = this.collections.get(column)
    if (collection === undefined) {
      collection = { cleared: NEVER, isClaimed: false, lowest: AFTER_ALL, isReplaced: false }
      this.collections.set(column, collection)
    }
    return collection
  }
}

/** A recent cell was written at its timestamp, even if a sweep has given it a later stamp. */
function writtenMsOf(cell: Buffer, { isSwept, timestamp }: CellContent): number {
  return isSwept && !isDatedCell(cell) ? Number(timestamp / 1_000n) : stampMs(cell, CELL_STAMP_AT)
}

export function withStampOf(judged: Buffer, change: Buffer): Buffer {
  copyBytes(judged, CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES, change, CELL_STAMP_AT)
  return change
}
