import type { Disk } from '@cassiopeia/env'
import type { PartitionSet } from './partition-set'
import type { Position } from './position'
import { openTableFile } from './table-file'
import type { BlockIndex } from './table-index'
import type { TableInfo } from './table-info'
import { type FilePiece, TableSections } from './table-sections'

const NO_KEY = Buffer.alloc(0)

/** A range of partitions, both ends included. */
export interface PartitionRange {
  readonly from: number
  readonly to: number
}

/**
 * For each damaged piece of a table, finds the partitions that may have cells in that piece:
 *
 * - a block: from the partition in its index entry to the partition in the next block's entry;
 * - a piece of the index: the partitions of the section (group of blocks) that it indexes;
 * - a whole index, a top index or a footer: all partitions of the table;
 * - a filter of keys or of key prefixes: undefined, because its damage hides no cell.
 *
 * @throws the disk's own errors.
 */
export async function damagedPartitions(
  disk: Disk,
  path: string,
  info: TableInfo,
  pieces: readonly FilePiece[],
): Promise<(PartitionRange | undefined)[]> {
  const all = { from: info.first.partition, to: info.last.partition }
  const { file, layout } = await openTableFile(disk, path, info)
  if (file === undefined) return pieces.map(() => all)
  try {
    const sections = await TableSections.open(file, layout)
    const ranges: (PartitionRange | undefined)[] = []
    for (const piece of pieces) {
      const isLost = typeof sections === 'string' || piece.at + piece.bytes > layout.indexAt
      ranges.push(isLost ? all : await rangeInSections(sections, piece, all.to))
    }
    return ranges
  } finally {
    await file.close()
  }
}

/** The partitions of a range that still count in a table: not merged elsewhere, not dropped. */
export function visiblePartitions(
  { from, to }: PartitionRange,
  after: Position | undefined,
  hidden: PartitionSet | undefined,
): number[] {
  const counting: number[] = []
  for (let partition = Math.max(from, after?.partition ?? 0); partition <= to; partition += 1) {
    if (!hidden?.has(partition)) counting.push(partition)
  }
  return counting
}

/** @param last The table's last partition. */
async function rangeInSections(
  sections: TableSections,
  piece: FilePiece,
  last: number,
): Promise<PartitionRange | undefined> {
  const { top } = sections
  if (top === undefined) return rangeOf((await sections.read(0)) as BlockIndex, piece, last)
  let range: PartitionRange | undefined
  for (let section = 0; section < sections.count; section += 1) {
    const { at, bytes } = sections.indexFrame(section)
    if (piece.at >= at + bytes || piece.at + piece.bytes <= top.sections.offset(section)) continue
    const whole = partitionsOf(top.sections, section, section + 1, last)
    const index = piece.at + piece.bytes > at ? undefined : await sections.read(section)
    const { from, to } = typeof index === 'object' ? rangeOf(index, piece, whole.to)! : whole
    range = { from: range?.from ?? from, to }
  }
  return range
}

/** @param last The last partition that the blocks of the index may hold. */
function rangeOf(
  index: BlockIndex,
  { at, bytes }: FilePiece,
  last: number,
): PartitionRange | undefined {
  const { endBlock } = index
  let first = index.firstBlock
  while (first < endBlock && index.offset(first + 1) <= at) first += 1
  if (first === endBlock || at + bytes <= index.offset(first)) return undefined
  let next = first + 1
  while (next < endBlock && index.offset(next) < at + bytes) next += 1
  return partitionsOf(index, first, next, last)
}

/** The partitions of the blocks from `first` to below `next`. */
function partitionsOf(
  index: BlockIndex,
  first: number,
  next: number,
  last: number,
): PartitionRange {
  const from = index.partitionOf(first)
  if (next === index.endBlock) return { from, to: last }
  // If block `next` begins a new partition, the earlier blocks have no cell of that partition.
  const above = index.partitionOf(next)
  return { from, to: index.find(above, NO_KEY, 0, 0) < next ? above : above - 1 }
}
