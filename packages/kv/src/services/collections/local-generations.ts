import {
  afterPrefix,
  cellKey,
  cellSize,
  cellValue,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import type { CellStore, RangePage } from '@cassiopeia/storage'
import {
  firstKeyOf,
  type GenerationPrefix,
  generationKeysIn,
  markKeyOf,
  PREFIX_BYTES,
} from './generation-keys'

/** The byte limit of `twoCells`, which reads no values. The keys of any two elements fit. */
const PAGE_BYTES = 16 * 1024

/** A generation, the cells of one large collection, in this node's possibly stale replica. */
export interface LocalGeneration {
  readonly prefix: GenerationPrefix
  /** The collection's key, from the generation's first cell. Undefined if that cell is missing. */
  readonly key: Buffer | undefined
  /** The cell that records the deletion of the elements. A late one may outlast the first cell. */
  readonly mark: Buffer | undefined
}

/** Finds the generations in this node's store. Each costs one seek, however large it is. */
export class LocalGenerations {
  constructor(private readonly store: Pick<CellStore, 'read' | 'readRange'>) {}

  /** @throws CassioError as the store's reads do. */
  async *of(partition: number, keyspaceId: number): AsyncGenerator<LocalGeneration, void> {
    const keys = generationKeysIn(keyspaceId)
    for (let { lower } = keys; ; ) {
      const [first, second] = await this.twoCells(partition, lower, keys.upper)
      if (first === undefined) return
      const prefix = cellKey(first, 0).subarray(0, PREFIX_BYTES)
      const firstKey = firstKeyOf(prefix)
      const cell = isLiveCellOf(firstKey, first) ? await this.read(firstKey, partition) : undefined
      const key = isLiveCellOf(firstKey, cell) ? cellValue(cell!, 0) : undefined
      const mark = [first, second].find((each) => isLiveCellOf(markKeyOf(prefix), each))
      yield { prefix, key: key?.length === 0 ? undefined : key, mark }
      lower = afterPrefix(prefix)!
    }
  }

  /** Returns a copy of a key's cell. @throws CassioError. */
  read(key: Buffer, partition: number): Promise<Buffer | undefined> {
    return new Promise((resolve, reject) => {
      const sink = {
        onRead: (_token: number, cell: Buffer | undefined, at: number) =>
          resolve(cell && copyOf(cell, at)),
        onReadFailed: (_token: number, error: Error) => reject(error),
      }
      this.store.read(key, 0, key.length, partition, keyHash(key, 0, key.length), sink, 0)
    })
  }

  /** Reads the next two cells. Tombstones count too, or the read would scan past all of them. */
  private twoCells(partition: number, lower: Buffer, upper: Buffer): Promise<Buffer[]> {
    const limits = { cellsMax: 2, bytesMax: PAGE_BYTES, withTombstones: true, keysOnly: true }
    return new Promise((resolve, reject) => {
      const sink = {
        onRange: (_token: number, page: RangePage) => resolve(cellsOf(page)),
        onRangeFailed: (_token: number, error: Error) => reject(error),
      }
      this.store.readRange({ partition, lower, upper, ...limits }, sink, 0)
    })
  }
}

function isLiveCellOf(key: Buffer, cell: Buffer | undefined): boolean {
  return cell !== undefined && !isTombstone(cell, 0) && cellKey(cell, 0).equals(key)
}

function cellsOf({ cells, bytes }: RangePage): Buffer[] {
  const copies: Buffer[] = []
  for (let at = 0; at < bytes; at += cellSize(cells, at)) copies.push(copyOf(cells, at))
  return copies
}

function copyOf(cell: Buffer, at: number): Buffer {
  return Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
}
