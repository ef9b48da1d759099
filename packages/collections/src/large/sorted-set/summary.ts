import { copyBytes, readUint16, readUint48, writeUint16, writeUint48 } from '@cassiopeia/protocol'
import type { Collection } from '../collection'
import type { TableState } from '../member-table'
import { LOWEST, NOTHING } from './entries'
import { EMPTY_LEAF, type OrderTree } from './order-tree'

/** Offsets in a large sorted set's summary. @see docs/internals/formats/collections.md */
const Field = Object.freeze({
  page: 0,
  height: 6,
  width: 7,
  lastPage: 8,
  trimmed: 14,
  tableCount: 20,
  tableBytes: 26,
  tableSummaryBytes: 32,
  tableSummary: 34,
})

export interface Summary {
  readonly tree: OrderTree
  /** The state of the member-to-score table. It counts trimmed members until their cleanup. */
  readonly table: TableState
}

export function summaryOf({ summary, count, bytes }: Collection): Summary {
  if (summary.length === 0) {
    const tree = { root: EMPTY_LEAF, lastPage: 0, trimmed: 0 }
    return { tree, table: { count: 0, bytes: 0, summary: NOTHING } }
  }
  const pendingAt = Field.tableSummary + readUint16(summary, Field.tableSummaryBytes)
  return {
    tree: {
      root: {
        page: readUint48(summary, Field.page),
        height: summary[Field.height]!,
        width: summary[Field.width]!,
        low: LOWEST,
        count,
        bytes,
        pending: summary.subarray(pendingAt),
      },
      lastPage: readUint48(summary, Field.lastPage),
      trimmed: readUint48(summary, Field.trimmed),
    },
    table: {
      count: readUint48(summary, Field.tableCount),
      bytes: readUint48(summary, Field.tableBytes),
      summary:
        pendingAt === Field.tableSummary
          ? NOTHING
          : summary.subarray(Field.tableSummary, pendingAt),
    },
  }
}

/** Sets the collection's summary, count and size. */
export function storeSummary(collection: Collection, { tree, table }: Summary): void {
  const { root } = tree
  const pendingAt = Field.tableSummary + table.summary.length
  const summary = Buffer.allocUnsafe(pendingAt + root.pending.length)
  writeUint48(summary, Field.page, root.page)
  summary[Field.height] = root.height
  summary[Field.width] = root.width
  writeUint48(summary, Field.lastPage, tree.lastPage)
  writeUint48(summary, Field.trimmed, tree.trimmed)
  writeUint48(summary, Field.tableCount, table.count)
  writeUint48(summary, Field.tableBytes, table.bytes)
  writeUint16(summary, Field.tableSummaryBytes, table.summary.length)
  copyBytes(table.summary, 0, table.summary.length, summary, Field.tableSummary)
  summary.set(root.pending, pendingAt)
  collection.summary = summary
  collection.count = root.count
  collection.bytes = root.bytes
}
