import {
  CELL_STAMP_AT,
  compareStamps,
  invariant,
  isLocked,
  KeyMap,
  versionOf,
} from '@cassiopeia/protocol'

/** The newest decided cell of a key that this node saw while `DecidedCells.during` ran. */
export interface DecidedCell {
  readonly key: Buffer
  /** Whether a Paxos round or a majority read of the key has ended during that time. */
  isSeen: boolean
  /** Undefined if the key has no cell. */
  newest: Buffer | undefined
  /** Like `newest`, but ignores a later cell that only adds a transaction's lock. */
  cell: Buffer | undefined
}

/**
 * Collects the decided cells that this node's Paxos rounds and majority reads see while a function
 * `work` runs. `work` cannot have seen newer cells than these. So a caller that needs the cells on
 * which the result of `work` is based does not have to read the keys again. Pure.
 */
export class DecidedCells {
  /** The records of all running calls of `during`, by the key's bytes as latin1. */
  private readonly open = new KeyMap<Set<DecidedCell>>()

  /** Runs `work`, and returns its result with one record for each key. */
  async during<Result>(
    keys: readonly Buffer[],
    work: () => Promise<Result>,
  ): Promise<[Result, readonly DecidedCell[]]> {
    const records = keys.map(
      (key): DecidedCell => ({ key, isSeen: false, newest: undefined, cell: undefined }),
    )
    const names = keys.map((key) => key.toString('latin1'))
    names.forEach((name, i) => {
      this.open.set(name, (this.open.get(name) ?? new Set()).add(records[i]!))
    })
    try {
      return [await work(), records]
    } finally {
      names.forEach((name, i) => {
        const others = this.open.get(name)
        invariant(others?.delete(records[i]!) === true, 'a record is closed once')
        if (others.size === 0) this.open.delete(name)
      })
    }
  }

  /** @param cell Must not be changed afterwards. */
  onDecided(key: Buffer, cell: Buffer | undefined): void {
    if (this.open.size === 0) return
    for (const record of this.open.get(key.toString('latin1')) ?? []) {
      record.isSeen = true
      if (cell === undefined || !isNewer(cell, record.newest)) continue
      record.newest = cell
      // Prefer the unlocked cell: a lock would keep out plain writes wherever the cell is sent.
      const isSame = record.cell !== undefined && versionOf(record.cell, 0) === versionOf(cell, 0)
      if (!isSame || !isLocked(cell, 0)) record.cell = cell
    }
  }
}

function isNewer(cell: Buffer, earlier: Buffer | undefined): boolean {
  return earlier === undefined || compareStamps(cell, CELL_STAMP_AT, earlier, CELL_STAMP_AT) > 0
}
