import { keyHash, mix32 } from '@cassiopeia/protocol'
import { groupBy } from '../common/group-by'
import type { Entry, RowWrite } from './row'

/** A row's writes stay whole up to about this many shapes. Few programs have more statements. */
export const WHOLE_SHAPES_MAX = 6
/** A value of this size costs far more than a cell, so it gets its own from a row's third shape. */
const LARGE_BYTES = 4096
const LARGE_SHAPES_MAX = 2
/** The slots take 1 MiB. They age after as many new bits, of which a crowded row needs seven. */
const SLOTS = 2 ** 19
/** The mask of a row with too many shapes, if it was written since the slots have aged, or not. */
const CROWDED = 0xffff
const CROWDED_BEFORE = 0xfffe
/** Splitting adds at most this many bytes to a request. A cell counts as its key and 100 more. */
const ADDED_BYTES_MAX = 1024 * 1024
const CELL_BYTES = 100

type Element = Extract<Entry, { kind: 'element' }>

/**
 * Splits writes, so that later writes overwrite their cells. A cell is only overwritten by one of
 * the same shape. If a row kept getting new shapes, it would keep all its old values until a sweep.
 *
 * 1. *Named* elements, which are those of collections that the write does not clear, are always
 *    split from the other entries. So `SET body = ?, history = history + ?` overwrites `body`.
 * 2. The splitter notes the shapes of each row, for both halves. Once a row has had many, each
 *    column gets its own cell, and so does each element that is written again. New elements stay
 *    together, because they hide nothing.
 *
 * The notes are a Bloom filter: a row selects a slot, and a shape one of its 16 bits. Rows that
 * share a slot are split earlier, and a restart forgets all. Both change only costs, because
 * readers merge any division of a write into the same row.
 *
 * Rejected: a cell for each column from the start, which would multiply the cost of an `INSERT`.
 */
export class WriteSplitter {
  private slots: Uint16Array | undefined
  /** How many bits were set since the slots have aged. */
  private newBits = 0

  /** @param isDated Whether a write with this timestamp will probably be dated. */
  constructor(
    private readonly shapesMax: number = WHOLE_SHAPES_MAX,
    private readonly slotCount: number = SLOTS,
    private readonly isDated: (timestamp: bigint) => boolean = () => false,
  ) {}

  /** Returns writes with the same effect; `writes` itself if none was split. */
  split(writes: readonly RowWrite[]): readonly RowWrite[] {
    let split: RowWrite[] | undefined
    let bytesLeft = ADDED_BYTES_MAX
    for (let i = 0; i < writes.length; i += 1) {
      const write = writes[i]!
      const parts = this.partsOf(write)
      const added = parts === undefined ? 0 : (parts.length - 1) * bytesOfCell(write)
      if (added === 0 || added > bytesLeft) split?.push(write)
      else {
        bytesLeft -= added
        split ??= writes.slice(0, i)
        for (const entries of parts!) split.push({ ...write, entries })
      }
    }
    return split ?? writes
  }

  /** @returns undefined, or a single part, if the write stays whole. */
  private partsOf(write: RowWrite): (readonly Entry[])[] | undefined {
    const { entries } = write
    if (entries.length < 2) return undefined
    let cleared: Set<number> | undefined
    let hasElements = false
    for (const entry of entries) {
      if (entry.kind === 'element') hasElements = true
      else if (entry.kind === 'clear') cleared = (cleared ?? new Set<number>()).add(entry.column)
    }
    if (!hasElements) return this.splitColumns(write, entries)
    const named: Element[] = []
    const others: Entry[] = []
    for (const entry of entries) {
      if (entry.kind === 'element' && !cleared?.has(entry.column)) named.push(entry)
      else others.push(entry)
    }
    const parts = this.splitColumns(write, others) ?? [others]
    return parts.concat(this.splitElements(write, named)).filter(({ length }) => length > 0)
  }

  private splitColumns(write: RowWrite, entries: readonly Entry[]): Entry[][] | undefined {
    let shape = 0
    let columns = 0
    for (const entry of entries) {
      if (entry.kind !== 'value' && entry.kind !== 'clear') continue
      shape = (shape + mix32(entry.column)) | 0
      columns += 1
    }
    // A write of one column, or of all, has too few possible shapes to matter.
    const { table } = write
    const all = table.columns.length - table.partitionKey.length - table.clustering.length
    if (columns < 2 || columns === all) return undefined
    const shapes = this.noteShape(hashOfRow(write), shape)
    if (shapes <= LARGE_SHAPES_MAX) return undefined
    const byColumn = groupBy(entries, (entry) => ('column' in entry ? entry.column : 0))
    return separate(byColumn, (part) => shapes > this.shapesMax || isLarge(part))
  }

  private splitElements(write: RowWrite, named: Element[]): Entry[][] {
    if (named.length < 2) return [named]
    const row = ~hashOfRow(write)
    const hashes = named.map(({ column, path }) => hashWith(row + column, path))
    const shape = hashes.reduce((sum, hash) => (sum + hash) | 0)
    const shapes = this.noteShape(row, shape)
    if (shapes <= LARGE_SHAPES_MAX) return [named]
    // Dated cells overwrite nothing, and a pile for each small element costs a reader more.
    const splitsSmall = shapes > this.shapesMax && !this.isDated(write.timestamp)
    const isRepeated = hashes.map((hash) => splitsSmall && this.note(hash, hash))
    return separate(
      named.map((entry) => [entry]),
      (part, i) => isRepeated[i]! || isLarge(part),
    )
  }

  /** Returns about how many shapes the row has had with this one; Infinity if too many. */
  private noteShape(row: number, shape: number): number {
    this.note(row, shape)
    const slots = this.slots!
    const at = (row >>> 0) % slots.length
    let shapes = 0
    for (let mask = slots[at]!; mask !== 0; mask &= mask - 1) shapes += 1
    if (shapes <= this.shapesMax) return shapes
    slots[at] = CROWDED
    return Number.POSITIVE_INFINITY
  }

  /** Sets the bit that two hashes select. @returns whether it was set already. */
  private note(slotHash: number, bitHash: number): boolean {
    this.slots ??= new Uint16Array(this.slotCount)
    const { slots } = this
    const at = (slotHash >>> 0) % slots.length
    const bit = 1 << (mix32(bitHash) & 15)
    if ((slots[at]! & bit) !== 0) return true
    this.newBits += 1
    if (this.newBits > slots.length) {
      // The slots age, so that a load of many rows does not crowd them all.
      for (let i = 0; i < slots.length; i += 1) slots[i] = slots[i] === CROWDED ? CROWDED_BEFORE : 0
      this.newBits = 0
    }
    slots[at]! |= bit
    return false
  }
}

/** Returns the parts that stand alone, and one more with the entries of all others. */
function separate(
  parts: readonly Entry[][],
  isAlone: (part: Entry[], index: number) => boolean,
): Entry[][] {
  const alone: Entry[][] = []
  const joined: Entry[][] = []
  for (const [i, part] of parts.entries()) (isAlone(part, i) ? alone : joined).push(part)
  return joined.length === 0 ? alone : [...alone, joined.flat()]
}

function isLarge(entries: readonly Entry[]): boolean {
  let bytes = 0
  for (const entry of entries) {
    if ('value' in entry) bytes += entry.value?.length ?? 0
    if ('path' in entry) bytes += entry.path.length
  }
  return bytes >= LARGE_BYTES
}

function bytesOfCell({ partitionKey, target }: RowWrite): number {
  let bytes = CELL_BYTES + partitionKey.length
  if (target.kind === 'row') for (const { length } of target.clustering) bytes += length
  return bytes
}

function hashOfRow({ table, partitionKey, target }: RowWrite): number {
  let hash = hashWith(table.number, partitionKey)
  if (target.kind === 'row') for (const value of target.clustering) hash = hashWith(hash, value)
  return hash
}

function hashWith(hash: number, bytes: Buffer): number {
  return mix32(mix32(hash) ^ keyHash(bytes, 0, bytes.length))
}
