/**
 * Each function returns a whole frame in one buffer. Those for results throw the CqlError `invalid`
 * if a name or the result is too large for a frame; `encodeError` never throws.
 */
import { type CqlError, CqlErrorCode, type CqlErrorDetails } from '../common/errors'
import type { RowsResult } from '../plans/plan'
import type { SchemaChange } from '../schema'
import type { ColumnSpec } from '../types'
import { BodyWriter, rowsBytes, SHORT_MAX } from './body-writer'
import {
  CqlOpcode,
  type CqlVersion,
  EVENT_STREAM,
  FrameFlag,
  HEADER_BYTES,
  MetadataFlag,
  RESPONSE_BIT,
  ResultKind,
} from './frame'
import { ResultMetadata } from './metadata'

/** The request that is answered. A `CqlFrame` will do, and for an error a `FrameRefusal`. */
export interface ReplyTo {
  readonly version: CqlVersion
  readonly stream: number
  /** Version 3 has no place for warnings, so they are dropped there. */
  readonly warnings?: readonly string[] | undefined
  /** A UUID, which drivers look up in `system_traces`. */
  readonly traceId?: Buffer | undefined
}

export interface PreparedResult {
  readonly id: Buffer
  readonly variables: readonly ColumnSpec[]
  readonly partitionKeyIndexes: readonly number[]
  /** Undefined if the columns of the result are not known. */
  readonly result: ResultMetadata | undefined
}

export interface NodeAddress {
  /** 4 or 16 bytes. */
  readonly ip: Buffer
  readonly port: number
}

export type CqlEvent =
  | ({ readonly type: 'TOPOLOGY_CHANGE' } & NodeEvent<'NEW_NODE' | 'REMOVED_NODE' | 'MOVED_NODE'>)
  | ({ readonly type: 'STATUS_CHANGE' } & NodeEvent<'UP' | 'DOWN'>)
  | ({ readonly type: 'SCHEMA_CHANGE' } & SchemaChange)

interface NodeEvent<Change> extends NodeAddress {
  readonly change: Change
}

/** A first guess at the size of a body that is mostly short. */
const SMALL_BODY_BYTES = 128
/** A text of this length fits a `[string]` whatever its characters are, and so does its `...`. */
const MESSAGE_LENGTH_MAX = Math.floor(SHORT_MAX / 3) - 1
const WARNINGS_MAX = 100

/** Messages quote the client's input, which may be longer than a `[string]`. */
function shortened(message: string): string {
  if (message.length <= MESSAGE_LENGTH_MAX) return message
  return `${message.slice(0, MESSAGE_LENGTH_MAX)}...`
}

function begin(to: ReplyTo, opcode: number, bodyBytes = SMALL_BODY_BYTES): BodyWriter {
  const { version, warnings, traceId } = to
  const hasWarnings = version >= 4 && warnings !== undefined && warnings.length > 0
  const flags = (traceId ? FrameFlag.tracing : 0) | (hasWarnings ? FrameFlag.warnings : 0)
  const writer = new BodyWriter(HEADER_BYTES + bodyBytes)
  writer.header(version | RESPONSE_BIT, flags, to.stream, opcode)
  if (traceId) writer.raw(traceId)
  if (hasWarnings) writer.stringList(warnings.slice(0, WARNINGS_MAX).map(shortened))
  return writer
}

export function encodeReady(to: ReplyTo): Buffer {
  return begin(to, CqlOpcode.ready, 0).finishFrame()
}

/** @param authenticator The name of a class of Cassandra, by which drivers choose how to log in. */
export function encodeAuthenticate(to: ReplyTo, authenticator: string): Buffer {
  return begin(to, CqlOpcode.authenticate).string(authenticator).finishFrame()
}

export function encodeAuthSuccess(to: ReplyTo): Buffer {
  return begin(to, CqlOpcode.authSuccess, 4).bytes(null).finishFrame()
}

export function encodeSupported(
  to: ReplyTo,
  options: Readonly<Record<string, readonly string[]>>,
): Buffer {
  const entries = Object.entries(options)
  const writer = begin(to, CqlOpcode.supported).short(entries.length)
  for (const [name, values] of entries) writer.string(name).stringList(values)
  return writer.finishFrame()
}

export function encodeVoid(to: ReplyTo): Buffer {
  return begin(to, CqlOpcode.result, 4).int(ResultKind.void).finishFrame()
}

export function encodeSetKeyspace(to: ReplyTo, keyspace: string): Buffer {
  return begin(to, CqlOpcode.result).int(ResultKind.keyspace).string(keyspace).finishFrame()
}

/**
 * @param known The plan's metadata. It is used if it was made of the very array `result.columns`.
 * @param skipsMetadata Leaves out the columns' names and types.
 * @param metadataId The id that an EXECUTE has sent. If it is outdated, the result has the new id,
 *   and its metadata in any case.
 */
export function encodeRows(
  to: ReplyTo,
  result: RowsResult,
  known?: ResultMetadata,
  skipsMetadata = false,
  metadataId?: Buffer,
): Buffer {
  const { columns, pagingState, packedRows } = result
  const rows = result.storedRows ?? result.rows
  const metadata = known?.columns === columns ? known : new ResultMetadata(columns)
  const isChanged = metadataId !== undefined && !metadata.id.equals(metadataId)
  const specs = skipsMetadata && !isChanged ? undefined : metadata.specs(to.version)
  let flags = specs === undefined ? MetadataFlag.noMetadata : metadata.flags
  // The kind, the flags, and the counts of columns and rows have four bytes each.
  let size = 16 + (specs?.length ?? 0)
  if (pagingState !== undefined) {
    flags |= MetadataFlag.morePages
    size += 4 + pagingState.length
  }
  if (isChanged) {
    flags |= MetadataFlag.changed
    size += 2 + metadata.id.length
  }
  const width = columns.length
  const valuesSize = rowsBytes(rows, width)
  size += valuesSize + (packedRows?.bytes ?? 0)

  const writer = begin(to, CqlOpcode.result, size).int(ResultKind.rows).int(flags).int(width)
  if (pagingState !== undefined) writer.bytes(pagingState)
  if (isChanged) writer.shortBytes(metadata.id)
  if (specs !== undefined) writer.raw(specs)
  writer.int(rows.length + (packedRows?.count ?? 0))
  if (packedRows !== undefined) for (const chunk of packedRows.chunks) writer.raw(chunk)
  return writer.rows(rows, width, valuesSize).finishFrame()
}

export function encodePrepared(to: ReplyTo, prepared: PreparedResult): Buffer {
  const { id, partitionKeyIndexes, result } = prepared
  const variables = new ResultMetadata(prepared.variables)
  const writer = begin(to, CqlOpcode.result).int(ResultKind.prepared).shortBytes(id)
  if (to.version >= 5) writer.shortBytes((result ?? new ResultMetadata([])).id)
  writer.int(variables.flags).int(variables.columns.length)
  if (to.version >= 4) {
    writer.int(partitionKeyIndexes.length)
    for (const index of partitionKeyIndexes) writer.short(index)
  }
  writer.raw(variables.specs(to.version))
  if (result === undefined) writer.int(MetadataFlag.noMetadata).int(0)
  else writer.int(result.flags).int(result.columns.length).raw(result.specs(to.version))
  return writer.finishFrame()
}

export function encodeSchemaChange(to: ReplyTo, change: SchemaChange): Buffer {
  const writer = begin(to, CqlOpcode.result).int(ResultKind.schemaChange)
  return writeSchemaChange(writer, change).finishFrame()
}

export function encodeEvent(version: CqlVersion, event: CqlEvent): Buffer {
  const writer = begin({ version, stream: EVENT_STREAM }, CqlOpcode.event).string(event.type)
  if (event.type === 'SCHEMA_CHANGE') return writeSchemaChange(writer, event).finishFrame()
  const { change, ip, port } = event
  return writer.string(change).byte(ip.length).raw(ip).int(port).finishFrame()
}

function writeSchemaChange(writer: BodyWriter, change: SchemaChange): BodyWriter {
  writer.string(change.change).string(change.target).string(change.keyspace)
  return change.target === 'KEYSPACE' ? writer : writer.string(change.name ?? '')
}

/** Earlier versions lack some codes. These stand in for them, as in Cassandra. */
function codeFor(version: number, code: CqlErrorCode): CqlErrorCode {
  if (version < 5 && code === CqlErrorCode.casWriteUnknown) return CqlErrorCode.writeTimeout
  if (version >= 4) return code
  if (code === CqlErrorCode.readFailure) return CqlErrorCode.readTimeout
  if (code === CqlErrorCode.writeFailure) return CqlErrorCode.writeTimeout
  return code === CqlErrorCode.functionFailure ? CqlErrorCode.invalid : code
}

function writeFailures(writer: BodyWriter, version: CqlVersion, details: CqlErrorDetails): void {
  const { reasons = [], failures = reasons.length } = details
  writer.int(version >= 5 ? reasons.length : failures)
  if (version >= 5) for (const { ip, code } of reasons) writer.byte(ip.length).raw(ip).short(code)
}

/** A field that the error's code needs and its details lack is sent as 0 or empty. */
export function encodeError(to: ReplyTo, error: CqlError): Buffer {
  const code = codeFor(to.version, error.code)
  const { details } = error
  const { consistency = 0, required = 0, received = 0 } = details
  const writeType = error.code === CqlErrorCode.casWriteUnknown ? 'CAS' : details.writeType
  const writer = begin(to, CqlOpcode.error).int(code).string(shortened(error.message))
  switch (code) {
    case CqlErrorCode.unavailable:
      writer.short(consistency).int(required).int(received)
      break
    case CqlErrorCode.writeTimeout:
    case CqlErrorCode.writeFailure:
      writer.short(consistency).int(received).int(required)
      if (code === CqlErrorCode.writeFailure) writeFailures(writer, to.version, details)
      writer.string(writeType ?? 'SIMPLE')
      // The number of contentions. A leader queues conditional writes, so it counts none.
      if (to.version >= 5 && code === CqlErrorCode.writeTimeout && writeType === 'CAS')
        writer.short(0)
      break
    case CqlErrorCode.casWriteUnknown:
      writer.short(consistency).int(received).int(required)
      break
    case CqlErrorCode.readTimeout:
    case CqlErrorCode.readFailure:
      writer.short(consistency).int(received).int(required)
      if (code === CqlErrorCode.readFailure) writeFailures(writer, to.version, details)
      writer.byte(details.isDataPresent ? 1 : 0)
      break
    case CqlErrorCode.functionFailure:
      writer.string(shortened(details.keyspace ?? '')).string(shortened(details.functionName ?? ''))
      writer.stringList((details.argumentTypes ?? []).slice(0, SHORT_MAX).map(shortened))
      break
    case CqlErrorCode.alreadyExists:
      writer.string(shortened(details.keyspace ?? '')).string(shortened(details.table ?? ''))
      break
    case CqlErrorCode.unprepared:
      writer.shortBytes(details.preparedId ?? Buffer.alloc(0))
      break
  }
  return writer.finishFrame()
}
