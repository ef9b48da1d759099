import { cellKey, hasGivenStamp, invariant, KeyMap } from '@cassiopeia/protocol'
import type { PaxosTuning } from '../common/paxos-tuning'
import { differenceBytes, differenceOf, type SharedParts, sharedParts } from './cell-difference'

/** A longer difference is not sent: it would save less than the replica's work of applying it. */
const DIFFERENCE_SHARE_MAX = 0.5

/** How a cell differs from an earlier version. */
export class CellChange {
  private readonly shared: SharedParts
  private made: Buffer | undefined

  constructor(
    readonly before: Buffer,
    readonly after: Buffer,
  ) {
    this.shared = sharedParts(before, after)
  }

  /** The length of `difference`, which need not be made for this. */
  get bytes(): number {
    return differenceBytes(this.after, this.shared)
  }

  get difference(): Buffer {
    this.made ??= differenceOf(this.before, this.after, this.shared)
    return this.made
  }
}

/**
 * The latest large cell of each key that this node has sent to replicas or received from them. A
 * replica does not return a cell that this node has, and receives only the difference to a new one.
 * Equal stamps mean equal cells, because a node uses each stamp for one cell; both sides leave out
 * cells with a client's stamp. Nodes of earlier releases always send the cell.
 */
export class KnownCells {
  /** Each entry is found by the key's bytes as latin1. The oldest is first. */
  private readonly cells = new KeyMap<Buffer>()
  private bytes = 0

  private readonly cellBytesMin: number

  /** @param differenceShareMax A difference longer than this share of the cell is not sent. */
  constructor(
    private readonly tuning: PaxosTuning,
    private readonly differenceShareMax = DIFFERENCE_SHARE_MAX,
  ) {
    const isUsed = tuning.namesKnownCells || tuning.sendsDifferences
    this.cellBytesMin = isUsed ? tuning.largeCellBytes : Number.POSITIVE_INFINITY
  }

  /** Returns the cell that a replica need not send, if it has the same one. */
  toName(key: Buffer): Buffer | undefined {
    const cell = this.tuning.namesKnownCells ? this.get(key) : undefined
    invariant(cell === undefined || !hasGivenStamp(cell, 0), "a client's stamp names no cell")
    return cell
  }

  /**
   * Keeps a cell that is about to be sent. @returns how it differs from the one that was kept
   * before.
   */
  replace(cell: Buffer): CellChange | undefined {
    const isLarge = cell.length >= this.cellBytesMin
    const before = isLarge ? this.get(cellKey(cell, 0)) : undefined
    this.keep(cell)
    return before && this.changeOf(before, cell)
  }

  keep(cell: Buffer): void {
    const { cellBytesMin } = this
    if (cell.length < cellBytesMin && this.cells.size === 0) return
    const name = cellKey(cell, 0).toString('latin1')
    this.forget(name)
    if (cell.length < cellBytesMin || hasGivenStamp(cell, 0)) return
    if (cell.length > this.tuning.knownCellsBytes) return
    this.cells.set(name, cell)
    this.bytes += cell.length
    for (const oldest of this.cells.keys()) {
      if (this.bytes <= this.tuning.knownCellsBytes) break
      this.forget(oldest)
    }
  }

  /** @returns undefined if the whole cell should be sent. */
  private changeOf(before: Buffer, after: Buffer): CellChange | undefined {
    if (!this.tuning.sendsDifferences) return undefined
    const change = new CellChange(before, after)
    return change.bytes > after.length * this.differenceShareMax ? undefined : change
  }

  private get(key: Buffer): Buffer | undefined {
    return this.cells.size === 0 ? undefined : this.cells.get(key.toString('latin1'))
  }

  private forget(name: string): void {
    this.bytes -= this.cells.get(name)?.length ?? 0
    this.cells.delete(name)
    invariant(this.bytes > 0 === this.cells.size > 0, 'the bytes are those of the known cells')
  }
}
