import type { Position } from '../table/position'
import type { TableInfo } from '../table/table-info'

/** A table. Its cells up to the position `after` have been merged into other tables. */
interface ListedTable {
  readonly info: TableInfo
  readonly after: Position | undefined
}

/**
 * Lists the dropped partitions in rising order. For each partition, `tables` has a table number:
 * the partition's cells are hidden in all tables with lower numbers. Immutable. Pure.
 */
export class Drops {
  static readonly none = new Drops(new Uint32Array(0), new Float64Array(0))

  constructor(
    readonly partitions: Uint32Array,
    readonly tables: Float64Array,
  ) {}

  get count(): number {
    return this.partitions.length
  }

  /** Returns a copy that hides `dropped` (in rising order) in all tables numbered below `table`. */
  with(dropped: readonly number[], table: number): Drops {
    const known = new Set(this.count === 0 ? [] : dropped)
    const kept = this.where((i) => !known.has(this.partitions[i]!))
    const partitions = new Uint32Array(kept.count + dropped.length)
    const tables = new Float64Array(partitions.length)
    for (let i = 0, a = 0, b = 0; i < partitions.length; i += 1) {
      const isKept = b === dropped.length || kept.partitions[a]! < dropped[b]!
      partitions[i] = isKept ? kept.partitions[a]! : dropped[b]!
      tables[i] = isKept ? kept.tables[a]! : table
      if (isKept) a += 1
      else b += 1
    }
    return new Drops(partitions, tables)
  }

  /** The dropped partitions that are hidden in a table, in rising order; undefined if none is. */
  hiddenIn(entry: ListedTable): Uint32Array | undefined {
    if (this.count === 0) return undefined
    const hidden = new Uint32Array(
      this.find(entry.info.last.partition + 1) - this.find(entry.info.first.partition),
    )
    let count = 0
    this.visitHidden(entry, (i) => {
      hidden[count] = this.partitions[i]!
      count += 1
    })
    return count === 0 ? undefined : hidden.slice(0, count)
  }

  /**
   * Keeps only the drops that affect one of these tables. If a running merge reads the tables, its
   * outputs need no other drops.
   */
  neededBy(tables: readonly ListedTable[]): Drops {
    if (this.count === 0) return this
    const isNeeded = new Uint8Array(this.count)
    for (const entry of tables) {
      this.visitHidden(entry, (i) => {
        isNeeded[i] = 1
      })
    }
    return isNeeded.includes(0) ? this.where((i) => isNeeded[i] === 1) : this
  }

  private visitHidden({ info, after }: ListedTable, visit: (index: number) => void): void {
    const { partitions, tables } = this
    const last = info.last.partition
    let i = this.find(Math.max(info.first.partition, after?.partition ?? 0))
    for (; i < partitions.length && partitions[i]! <= last; i += 1) {
      if (tables[i]! > info.number) visit(i)
    }
  }

  /** @returns the index of the first dropped partition that is `partition` or higher. */
  private find(partition: number): number {
    const { partitions } = this
    let low = 0
    let high = partitions.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (partitions[middle]! < partition) low = middle + 1
      else high = middle
    }
    return low
  }

  private where(isWanted: (index: number) => boolean): Drops {
    const [partitions, tables] = [this.partitions.slice(), this.tables.slice()]
    let count = 0
    for (let i = 0; i < partitions.length; i += 1) {
      if (!isWanted(i)) continue
      partitions[count] = partitions[i]!
      tables[count] = tables[i]!
      count += 1
    }
    return new Drops(partitions.slice(0, count), tables.slice(0, count))
  }
}
