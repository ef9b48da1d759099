import {
  ABSOLUTE_EXPIRY_FLAG,
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellKeyLength,
  cellKind,
  cellSize,
  encodeCall,
  encodeValue,
  FRAME_OVERHEAD_BYTES,
  givenBytesOf,
  MessageType,
  type SerialParams,
  setCellExpiryMs,
  type TransactionParams,
  VALUE_BYTES_MAX,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { NodeConnection } from '../connection/node-connection'
import { type Body, statementBytesOf } from '../connection/request'
import { StoredValue } from './stored-value'

const NO_VALUE = Buffer.alloc(0)

/** What a write contains besides key and value. */
export interface CellOptions {
  /** Milliseconds to live. The coordinator turns them into an absolute time. */
  readonly ttlMs: number | undefined
  /** An alternative to `ttlMs`: the expiry in milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number | undefined
  /** 16 bytes, when the caller chooses the stamp. */
  readonly stamp: Buffer | undefined
}

/**
 * The cell that `set` sends. The value is copied into it.
 * @throws TypeError for a value that cannot be stored; CassioError CASSIO_VALUE_TOO_LARGE above 16
 *   MiB.
 */
export function valueCell(key: Buffer, value: unknown, options: CellOptions): Buffer {
  const { kind, bytes } =
    value instanceof StoredValue
      ? { kind: ValueKind[value.kind], bytes: value.bytes }
      : encodeValue(value)
  if (bytes.length > VALUE_BYTES_MAX) {
    throw new CassioError(
      'CASSIO_VALUE_TOO_LARGE',
      `the value has ${bytes.length} bytes; no node takes more than ${VALUE_BYTES_MAX}`,
      { advice: 'Split the value into several keys.' },
    )
  }
  return buildCell(key, bytes, 0, kind, options)
}

/** The cell that `del` sends. */
export function tombstoneCell(key: Buffer, options: CellOptions): Buffer {
  return buildCell(key, NO_VALUE, CellFlag.tombstone, ValueKind.bytes, options)
}

function cellValueBytes(cell: Buffer): number {
  return cellSize(cell, 0) - CELL_HEADER_BYTES - cellKeyLength(cell, 0)
}

function buildCell(
  key: Buffer,
  value: Buffer,
  flags: number,
  kind: number,
  { ttlMs, expiresAtMs, stamp }: CellOptions,
): Buffer {
  const cell = Buffer.allocUnsafe(cellBytes(key.length, value.length))
  // 'Never expires' is encoded as `ABSOLUTE_EXPIRY_FLAG` without `CellFlag.expires`.
  const isNever = ttlMs === Number.POSITIVE_INFINITY
  const expiry = isNever ? undefined : (ttlMs ?? expiresAtMs)
  const expiresFlag = expiry === undefined ? 0 : CellFlag.expires
  const absoluteFlag = expiresAtMs === undefined && !isNever ? 0 : ABSOLUTE_EXPIRY_FLAG
  const stampFlag = stamp === undefined ? 0 : CellFlag.clientStamp
  writeCell(cell, 0, key, value, flags | expiresFlag | absoluteFlag | stampFlag, kind)
  if (expiry !== undefined) setCellExpiryMs(cell, 0, expiry)
  stamp?.copy(cell, CELL_STAMP_AT)
  return cell
}

/** The node's size limit for this request's value. Redis data types have a higher limit. */
function valueBytesMaxOf(
  body: Body,
  node: { readonly maxValueBytes: number; readonly dataTypeBytesMax: number },
): number {
  const kind = body.type === MessageType.PUT ? cellKind(body.bytes, 0) : kindOfAtomicSet(body)
  return kind === ValueKind.dataType || statementBytesOf(body) > 0
    ? node.dataTypeBytesMax
    : node.maxValueBytes
}

function kindOfAtomicSet(body: Body): number | undefined {
  if (body.type !== MessageType.CALL || body.method !== 'serial') return undefined
  const { command } = body.params as SerialParams
  return command.do === 'set' ? command.value.kind : undefined
}

/** How many bytes of values a request writes. */
export function valueBytesOf(body: Body): number {
  if (body.type === MessageType.PUT) return cellValueBytes(body.bytes)
  if (body.type !== MessageType.CALL) return 0
  if (body.method === 'transaction') {
    const { writes } = body.params as TransactionParams
    return writes.reduce((sum, { value }) => sum + (value?.bytes.length ?? 0), 0)
  }
  if (body.method !== 'serial') return statementBytesOf(body)
  const { command } = body.params as SerialParams
  return givenBytesOf(command)
}

/** Says why a request is too large for a node; undefined if it fits. */
export function describeExcess(
  body: Body,
  node: Pick<NodeConnection, 'address' | 'maxValueBytes' | 'dataTypeBytesMax'>,
): string | undefined {
  const over = (what: string, bytes: number, max: number) =>
    bytes > max ? `${what} has ${bytes} bytes; ${node.address} takes at most ${max}` : undefined
  const excess = over('the value', valueBytesOf(body), valueBytesMaxOf(body, node))
  if (excess || body.type !== MessageType.CALL || body.method !== 'transaction') return excess
  // A node closes the connection at a larger frame, which would fail other calls too.
  const { length } = encodeCall(0, 0, body.method, body.params)
  return over(
    'with its keys, the transaction',
    length,
    node.dataTypeBytesMax + FRAME_OVERHEAD_BYTES,
  )
}
