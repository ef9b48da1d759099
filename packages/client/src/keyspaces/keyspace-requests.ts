import { partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  CELL_HEADER_BYTES,
  type ControlMethod,
  cellKeyLength,
  cellSize,
  inKeyspace,
  KEY_BYTES_MAX,
  KEYSPACE_PREFIX_BYTES,
  type Keyspace,
  keyspacePrefix,
  type LeaseWriteParams,
  type PackedScanPage,
  packedCellsFault,
  type ScanParams,
  setCellKeyLength,
  setCellSize,
  type WatchAnswer,
  type WatchParams,
} from '@cassiopeia/protocol'
import { protocolError } from '../dispatch/answers'

/**
 * Adds a keyspace's 18-byte prefix to the keys of a request, and removes it from the keys of the
 * answer. The rest of the SDK sees keys without that prefix. Pure.
 */

type Params = Readonly<Record<string, unknown>>

interface KeyedCall {
  /** Returns the parameters that must be replaced to address the keyspace. */
  enter(params: never, keyspace: Keyspace, partitionBits: number): Params
  /** Removes the keyspace's prefix from the keys in the answer. */
  leave?(answer: never): unknown
}

const KEY_CALL: KeyedCall = {
  enter: ({ key }: { key: Buffer }, { id }) => ({ key: wholeKey(id, key) }),
}
/** A statement names its keyspace itself, and only needs the keyspace's consistency level. */
const STATEMENT_CALL: KeyedCall = { enter: () => ({}) }
const LEASE_CALL: KeyedCall = { enter: (_, { id }) => ({ keyspace: id }) }

/** The control calls that concern a keyspace. */
export const KEYED_CALLS: Readonly<Partial<Record<ControlMethod, KeyedCall>>> = Object.freeze({
  serial: KEY_CALL,
  touch: KEY_CALL,
  items: KEY_CALL,
  'collection-read': KEY_CALL,
  stage: KEY_CALL,
  explain: KEY_CALL,
  scan: { enter: enterScanByPartition, leave: leaveScan },
  'scan-by-key': { enter: enterScan, leave: leaveScan },
  watch: {
    enter: ({ filter }: WatchParams, { id }) => ({
      filter:
        'key' in filter
          ? { key: wholeKey(id, filter.key) }
          : { prefix: wholeKey(id, filter.prefix) },
    }),
    leave: (answer: WatchAnswer) => ({ ...answer, cells: cellsWithoutKeyspace(answer.cells) }),
  },
  'cql-read': STATEMENT_CALL,
  'cql-write': STATEMENT_CALL,
  'lease-take': LEASE_CALL,
  'lease-beat': LEASE_CALL,
  'lease-release': LEASE_CALL,
  leases: LEASE_CALL,
  'lease-write': {
    enter: ({ writes, forget }: LeaseWriteParams, { id }) => ({
      keyspace: id,
      writes: writes.map((write) => ({ ...write, key: wholeKey(id, write.key) })),
      ...(forget && { forget: { ...forget, keys: forget.keys.map((key) => wholeKey(id, key)) } }),
    }),
  },
})

/** Adds the keyspace's prefix. @throws CassioError CASSIO_KEY_TOO_LARGE. */
export function wholeKey(id: number, key: Buffer): Buffer {
  checkKeyLength(key.length)
  return inKeyspace(id, key)
}

/** Returns a copy of the cell with its key in the keyspace. @throws as `wholeKey` does. */
export function cellInKeyspace(id: number, cell: Buffer): Buffer {
  const keyLength = cellKeyLength(cell, 0)
  checkKeyLength(keyLength)
  const parts = [cell.subarray(0, CELL_HEADER_BYTES), cell.subarray(CELL_HEADER_BYTES)] as const
  const whole = Buffer.concat([parts[0], keyspacePrefix(id), parts[1]])
  setCellSize(whole, 0, whole.length)
  setCellKeyLength(whole, 0, keyLength + KEYSPACE_PREFIX_BYTES)
  return whole
}

/**
 * Returns a copy of packed cells without the keyspace prefix in their keys.
 * @throws CassioError CASSIO_PROTOCOL if the cells are damaged.
 */
export function cellsWithoutKeyspace(cells: Buffer): Buffer {
  const fault = Buffer.isBuffer(cells) ? packedCellsFault(cells) : 'it has no cells'
  if (fault !== undefined) throw protocolError(`the answer is damaged: ${fault}`)
  const target = Buffer.allocUnsafe(cells.length)
  let end = 0
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
    const keyLength = cellKeyLength(cells, at) - KEYSPACE_PREFIX_BYTES
    if (keyLength < 1) throw protocolError('the answer has a key of another keyspace')
    const size = cellSize(cells, at) - KEYSPACE_PREFIX_BYTES
    const keyAt = at + CELL_HEADER_BYTES + KEYSPACE_PREFIX_BYTES
    cells.copy(target, end, at, at + CELL_HEADER_BYTES)
    cells.copy(target, end + CELL_HEADER_BYTES, keyAt, at + cellSize(cells, at))
    setCellSize(target, end, size)
    setCellKeyLength(target, end, keyLength)
    end += size
  }
  return target.subarray(0, end)
}

function checkKeyLength(bytes: number): void {
  const bytesMax = KEY_BYTES_MAX - KEYSPACE_PREFIX_BYTES
  if (bytes <= bytesMax) return
  const message = `the key has ${bytes} bytes; keys in a keyspace have at most ${bytesMax}`
  throw new CassioError('CASSIO_KEY_TOO_LARGE', message, { advice: 'Use a shorter key.' })
}

function enterScan({ prefix, from, to, afterKey }: ScanParams, { id }: Keyspace): Params {
  return {
    prefix: wholeKey(id, prefix ?? Buffer.alloc(0)),
    ...(from && { from: wholeKey(id, from) }),
    ...(to && { to: wholeKey(id, to) }),
    ...(afterKey && { afterKey: wholeKey(id, afterKey) }),
  }
}

/** Like `enterScan`, but also replaces the placeholder partition 0 by `afterKey`'s partition. */
function enterScanByPartition(params: ScanParams, keyspace: Keyspace, bits: number): Params {
  const entered = enterScan(params, keyspace)
  if (params.partition !== 0 || params.afterKey === undefined) return entered
  return { ...entered, partition: partitionOfKey(entered.afterKey as Buffer, bits) }
}

function leaveScan(page: PackedScanPage | null): PackedScanPage {
  const cells = cellsWithoutKeyspace(page?.cells as Buffer)
  const { next } = page!
  if (!next?.afterKey) return { ...page, cells }
  return { cells, next: { ...next, afterKey: next.afterKey.subarray(KEYSPACE_PREFIX_BYTES) } }
}
