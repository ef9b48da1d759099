import { bufferOf, isLocalPartition } from '@cassiopeia/protocol'
import type { ValueFileId } from '../values/value-file-id'
import type { BeginningRule } from './filters/beginnings'
import type { Position } from './position'

/** A data table holds cells with values. A delete table holds only tombstones. */
export const TableKind = Object.freeze({ data: 1, tombstones: 2 })
export type TableKind = (typeof TableKind)[keyof typeof TableKind]

/** How much of a *value file*, which stores large values outside the tables, one table uses. */
export interface ValueUse {
  readonly file: ValueFileId
  /** The total size of the table's cells in that file, headers and keys included. */
  readonly bytes: number
}

/**
 * Facts about a table that are known without opening it. The manifest stores them, and jobs receive
 * and return them.
 */
export interface TableInfo {
  /** The number in its file's name. A store never uses a number twice. */
  readonly number: number
  readonly kind: TableKind
  /** Absent for format 1. */
  readonly format?: 2 | undefined
  /** Size of the file. */
  readonly bytes: number
  readonly blocks: number
  readonly cells: number
  /** Bytes of the encoded cells before compression, including their values in value files. */
  readonly cellBytes: number
  readonly first: Position
  readonly last: Position
  /** 16 bytes each. */
  readonly minStamp: Buffer
  readonly maxStamp: Buffer
  /** The wall-clock time at which half of the table's cells or bytes have expired; 0 for never. */
  readonly halfExpiredMs: number
  /** The value files to which the table refers, in rising order; absent when there are none. */
  readonly values?: readonly ValueUse[] | undefined
  /** The CRC in its footer, which identifies the file. */
  readonly footerCrc: number
}

/** Bytes on the disk, including the values to which the table refers. */
export function storedBytes({ bytes, values }: Pick<TableInfo, 'bytes' | 'values'>): number {
  if (values === undefined) return bytes
  let sum = valueSums.get(values)
  if (sum === undefined) {
    sum = values.reduce((total, use) => total + use.bytes, 0)
    valueSums.set(values, sum)
  }
  return bytes + sum
}

/** Caches the sums: a table may refer to thousands of value files, and its size is needed often. */
const valueSums = new WeakMap<readonly ValueUse[], number>()

/** Estimates the size that the file would have without compression; at least `bytes`. */
export function plainBytes(info: Pick<TableInfo, 'bytes' | 'cellBytes' | 'values'>): number {
  const valueBytes = storedBytes(info) - info.bytes
  return Math.max(info.bytes, info.cellBytes - valueBytes)
}

/** Options for writing tables. */
export interface TableSettings {
  /**
   * Bytes of cells in a block before compression, 512 to 32,768; a larger cell gets a block of its
   * own.
   */
  readonly blockBytes: number
  /** Bloom filter bits per cell, up to 32. With 0, a table gets no filter or locator. */
  readonly filterBitsPerKey: number
  readonly compression: BlockCompression
  /** A merge starts a new table when the current table exceeds this size. */
  readonly tableBytes: number
  /** Which key prefixes go into *outlines*, the Bloom filters for scans. Default: none. */
  readonly beginnings?: readonly BeginningRule[] | undefined
  /** The size of each piece of the index and of the outlines. Default `blockBytes`. */
  readonly pieceBytes?: number | undefined
}

export type Compression = 'none' | 'deflate'

/** 'sampled' deflates only where samples show that it saves much: see `BlockCompressor`. */
export type BlockCompression = Compression | 'sampled'

/**
 * Whether a table holds local partitions. It then holds no others, so that its damage affects no
 * replica, and its tombstones can be applied without rewriting the other data.
 */
export function isLocalTable({ info }: { readonly info: Pick<TableInfo, 'first'> }): boolean {
  return isLocalPartition(info.first.partition)
}

/** Restores Buffers, which structured cloning has turned into Uint8Arrays. */
export function reviveTableInfo(info: TableInfo): TableInfo {
  return {
    ...info,
    first: revivePosition(info.first),
    last: revivePosition(info.last),
    minStamp: bufferOf(info.minStamp),
    maxStamp: bufferOf(info.maxStamp),
  }
}

export function revivePosition(position: Position): Position {
  return { partition: position.partition, key: bufferOf(position.key) }
}
