/**
 * The paging state says where the next page of a `SELECT` begins. It needs nothing on a node, so
 * any node can continue.
 *
 * | size | field |
 * | --- | --- |
 * | 1 | the version, 1 |
 * | 1 | flags: 1 has a partition key; 2 has a cursor; 4 the partition is finished |
 * | 4 | the rows that `LIMIT` still allows |
 * | 4 | the rows of the result that the partition has given |
 * | 2, n | the partition key |
 * | n | the store's cursor |
 * | 4 | FNV-1a of the table's name and all bytes before |
 *
 * The checksum only finds mistakes; a client can forge a state. That gains nothing, because a state
 * can only skip rows. Table, keys, tokens, ranges and filters always come from the statement, and
 * its limits cap those of the state. The state is not tied to the bound values, since programs
 * change the bounds of a slice between pages, and Cassandra allows that.
 */
import { shortTextHash } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode } from '../../common/errors'
import type { Table } from '../../schema'

const VERSION = 1
const HAS_KEY = 1
const HAS_CURSOR = 2
const IS_FINISHED = 4
const HEAD_BYTES = 12
const CHECKSUM_BYTES = 4

/** A position between two rows of the result. */
export interface Position {
  /** Undefined if a scan stands between partitions. */
  readonly partitionKey: Buffer | undefined
  /** Undefined before the partition's first row, or behind a partition without rows. */
  readonly after: Buffer | undefined
  /** Whether the rest of the partition is skipped. */
  readonly isPartitionFinished: boolean
  /** How many rows of the result the partition has given. */
  readonly partitionCount: number
}

export interface PagingState extends Position {
  readonly remaining: number
}

export function badPagingState(): CqlError {
  return new CqlError(
    CqlErrorCode.protocol,
    'Invalid value for the paging state. Send it unchanged, with the statement that returned it.',
  )
}

export function encodePagingState(table: Table, position: Position, remaining: number): Buffer {
  const { partitionKey, after } = position
  const keyEnd = HEAD_BYTES + (partitionKey?.length ?? 0)
  const end = keyEnd + (after?.length ?? 0)
  const state = Buffer.allocUnsafe(end + CHECKSUM_BYTES)
  state[0] = VERSION
  state[1] =
    (partitionKey ? HAS_KEY : 0) |
    (after ? HAS_CURSOR : 0) |
    (position.isPartitionFinished ? IS_FINISHED : 0)
  state.writeUInt32BE(remaining, 2)
  state.writeUInt32BE(Math.min(position.partitionCount, 0xffff_ffff), 6)
  state.writeUInt16BE(keyEnd - HEAD_BYTES, 10)
  partitionKey?.copy(state, HEAD_BYTES)
  after?.copy(state, keyEnd)
  state.writeInt32BE(checksum(table, state, end), end)
  return state
}

export function decodePagingState(table: Table, state: Buffer): PagingState {
  const end = state.length - CHECKSUM_BYTES
  if (end < HEAD_BYTES || state[0] !== VERSION) throw badPagingState()
  const flags = state[1] as number
  const keyEnd = HEAD_BYTES + state.readUInt16BE(10)
  if (keyEnd > end || state.readInt32BE(end) !== checksum(table, state, end)) throw badPagingState()
  return {
    partitionKey: flags & HAS_KEY ? state.subarray(HEAD_BYTES, keyEnd) : undefined,
    after: flags & HAS_CURSOR ? state.subarray(keyEnd, end) : undefined,
    isPartitionFinished: (flags & IS_FINISHED) !== 0,
    partitionCount: state.readUInt32BE(6),
    remaining: state.readUInt32BE(2),
  }
}

function checksum({ name }: Table, bytes: Buffer, end: number): number {
  return shortTextHash(name + bytes.toString('latin1', 0, end))
}
