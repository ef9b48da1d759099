import { CqlError, CqlErrorCode, type CqlErrorDetails, type WriteType } from '../common/errors'
import type { RowsResult } from '../plans/plan'
import type { SchemaChange } from '../schema'
import { type ColumnSpec, type CqlType, deserialize, type NativeName, type Value } from '../types'
import { BodyReader } from '../wire/body-reader'
import {
  type CqlFrame,
  CqlOpcode,
  FrameFlag,
  MetadataFlag,
  protocolError,
  ResultKind,
} from '../wire/frame'
import { TypeId } from '../wire/metadata'
import type { CqlEvent } from '../wire/responses'
import { typeOfClassName } from './custom-types'

/** The answer to a statement. Unless its kind is 'rows', it has no columns and no rows. */
export interface CqlResult extends Omit<RowsResult, 'packedRows'> {
  readonly kind: 'void' | 'rows' | 'keyspace' | 'schemaChange'
  readonly warnings: readonly string[]
  readonly traceId: Buffer | undefined
  /** The keyspace that `USE` has chosen. */
  readonly keyspace?: string
  readonly change?: SchemaChange
  /** In version 5, the new id of the columns, if the request has sent an outdated one. */
  readonly metadataId?: Buffer
}

export interface PreparedMetadata {
  readonly id: Buffer
  /** In version 5, the id of `resultColumns`. */
  readonly metadataId?: Buffer
  readonly variables: readonly ColumnSpec[]
  /** Always empty in version 3. */
  readonly partitionKeyIndexes: readonly number[]
  /** Empty if the node does not know the columns of the result. */
  readonly resultColumns: readonly ColumnSpec[]
}

export type CqlResponse =
  | CqlResult
  | { readonly kind: 'error'; readonly error: CqlError }
  | { readonly kind: 'ready' }
  | { readonly kind: 'authenticate'; readonly authenticator: string }
  | { readonly kind: 'authChallenge' | 'authSuccess'; readonly token: Value }
  | { readonly kind: 'supported'; readonly options: ReadonlyMap<string, readonly string[]> }
  | { readonly kind: 'prepared'; readonly prepared: PreparedMetadata }
  | { readonly kind: 'event'; readonly event: CqlEvent }

const UUID_BYTES = 16
/** Bounds the recursion. User types nest without any statement being deep, so this is generous. */
const TYPE_DEPTH_MAX = 1000

const KINDS_BY_ID: ReadonlyMap<number, string> = new Map(
  Object.entries(TypeId).map(([kind, id]) => [id, kind]),
)

/**
 * Frames do not say what is frozen, so only the parts of other types are given as frozen. A custom
 * type that CQL has no name for is given as a blob.
 * @param knownColumns The columns of the rows, if the request has asked to skip their metadata.
 * @throws CqlError `protocol` if the frame is malformed. An ERROR frame is returned, not thrown.
 */
export function decodeResponse(frame: CqlFrame, knownColumns?: readonly ColumnSpec[]): CqlResponse {
  const { flags, opcode } = frame
  const reader = new BodyReader(frame.body)
  if (flags & FrameFlag.compressed) throw protocolError('The answer is compressed')
  const traceId = flags & FrameFlag.tracing ? reader.raw(UUID_BYTES) : undefined
  const warnings = flags & FrameFlag.warnings ? reader.stringList() : []
  if (flags & FrameFlag.payload) reader.map(() => reader.bytes())
  switch (opcode) {
    case CqlOpcode.result: {
      const empty = { columns: [], rows: [], pagingState: undefined, warnings, traceId }
      const kind = reader.int()
      if (kind === ResultKind.void) return { ...empty, kind: 'void' }
      if (kind === ResultKind.rows) return { ...empty, kind: 'rows', ...rows(reader, knownColumns) }
      if (kind === ResultKind.prepared) return prepared(reader, frame)
      if (kind === ResultKind.keyspace) {
        return { ...empty, kind: 'keyspace', keyspace: reader.string() }
      }
      if (kind !== ResultKind.schemaChange) throw protocolError(`Unknown kind ${kind} of result`)
      return { ...empty, kind: 'schemaChange', change: schemaChange(reader) }
    }
    case CqlOpcode.error: {
      const code = reader.int() as CqlErrorCode
      return {
        kind: 'error',
        error: new CqlError(code, reader.string(), details(reader, code, frame)),
      }
    }
    case CqlOpcode.ready:
      return { kind: 'ready' }
    case CqlOpcode.authenticate:
      return { kind: 'authenticate', authenticator: reader.string() }
    case CqlOpcode.authChallenge:
      return { kind: 'authChallenge', token: reader.bytes() }
    case CqlOpcode.authSuccess:
      return { kind: 'authSuccess', token: reader.bytes() }
    case CqlOpcode.supported:
      return { kind: 'supported', options: reader.map(() => reader.stringList()) }
    case CqlOpcode.event:
      return { kind: 'event', event: event(reader) }
    default:
      throw protocolError(`Unknown opcode ${opcode} for a response`)
  }
}

function rows(
  reader: BodyReader,
  known: readonly ColumnSpec[] | undefined,
): RowsResult & Pick<CqlResult, 'metadataId'> {
  const flags = reader.int()
  const width = reader.int()
  const pagingState = flags & MetadataFlag.morePages ? (reader.bytes() ?? undefined) : undefined
  const changed = flags & MetadataFlag.changed ? { metadataId: reader.shortBytes() } : undefined
  const columns = flags & MetadataFlag.noMetadata ? (known ?? []) : specs(reader, flags, width)
  const count = reader.int()
  if (columns.length !== width || (width === 0 && count > 0)) {
    throw protocolError(`The rows have ${width} columns, and ${columns.length} are known`)
  }
  const row = (): Value[] => {
    const values: Value[] = new Array(width)
    for (let i = 0; i < width; i++) values[i] = reader.bytes()
    return values
  }
  return { columns, rows: reader.repeat(count, row), pagingState, ...changed }
}

function prepared(reader: BodyReader, { version }: CqlFrame): CqlResponse {
  const ids = { id: reader.shortBytes(), ...(version >= 5 && { metadataId: reader.shortBytes() }) }
  const flags = reader.int()
  const count = reader.int()
  const partitionKeyIndexes = reader.repeat(version < 4 ? 0 : reader.int(), () => reader.short())
  const variables = specs(reader, flags, count)
  const resultColumns = specs(reader, reader.int(), reader.int())
  return { kind: 'prepared', prepared: { ...ids, variables, partitionKeyIndexes, resultColumns } }
}

function specs(reader: BodyReader, flags: number, count: number): ColumnSpec[] {
  if (flags & MetadataFlag.noMetadata) return []
  const shared = flags & MetadataFlag.oneTable ? [reader.string(), reader.string()] : []
  return reader.repeat(count, () => ({
    keyspace: shared[0] ?? reader.string(),
    table: shared[1] ?? reader.string(),
    name: reader.string(),
    type: dataType(reader, 0),
  }))
}

function dataType(reader: BodyReader, depth: number): CqlType {
  if (depth > TYPE_DEPTH_MAX) throw protocolError(`A type has over ${TYPE_DEPTH_MAX} levels`)
  const part = (): CqlType => dataType(reader, depth + 1)
  const isFrozen = depth > 0
  const id = reader.short()
  const kind = KINDS_BY_ID.get(id)
  switch (kind) {
    case undefined:
      throw protocolError(`Unknown type ${id}`)
    case 'custom':
      return typeOfClassName(reader.string())
    case 'list':
    case 'set':
      return { kind, element: part(), isFrozen }
    case 'map':
      return { kind, key: part(), value: part(), isFrozen }
    case 'tuple':
      return { kind, parts: reader.repeat(reader.short(), part) }
    case 'user': {
      const keyspace = reader.string()
      const name = reader.string()
      const fieldNames: string[] = []
      const parts = reader.repeat(reader.short(), () => {
        fieldNames.push(reader.string())
        return part()
      })
      return { kind, keyspace, name, fieldNames, parts, isFrozen }
    }
    default:
      return { kind: kind as NativeName }
  }
}

/** Cassandra also has the targets FUNCTION and AGGREGATE. Their argument types are ignored. */
function schemaChange(reader: BodyReader): SchemaChange {
  const change = reader.string() as SchemaChange['change']
  const target = reader.string() as SchemaChange['target']
  const keyspace = reader.string()
  return { change, target, keyspace, name: target === 'KEYSPACE' ? undefined : reader.string() }
}

function event(reader: BodyReader): CqlEvent {
  const type = reader.string()
  if (type === 'SCHEMA_CHANGE') return { type, ...schemaChange(reader) }
  if (type !== 'TOPOLOGY_CHANGE' && type !== 'STATUS_CHANGE') {
    throw protocolError(`Unknown event ${type}`)
  }
  const change = reader.string()
  return { type, change, ip: reader.raw(reader.byte()), port: reader.int() } as CqlEvent
}

function details(reader: BodyReader, code: CqlErrorCode, { version }: CqlFrame): CqlErrorDetails {
  const reason = () => ({ ip: reader.raw(reader.byte()), code: reader.short() })
  const failed = (failures: number): CqlErrorDetails =>
    version >= 5 ? { failures, reasons: reader.repeat(failures, reason) } : { failures }
  const answers = (hasFailures: boolean): CqlErrorDetails => ({
    consistency: reader.short(),
    received: reader.int(),
    required: reader.int(),
    ...(hasFailures && failed(reader.int())),
  })
  switch (code) {
    case CqlErrorCode.unavailable:
      return { consistency: reader.short(), required: reader.int(), received: reader.int() }
    case CqlErrorCode.writeTimeout:
    case CqlErrorCode.writeFailure:
      return {
        ...answers(code === CqlErrorCode.writeFailure),
        writeType: reader.string() as WriteType,
      }
    case CqlErrorCode.casWriteUnknown:
      return answers(false)
    case CqlErrorCode.readTimeout:
    case CqlErrorCode.readFailure:
      return { ...answers(code === CqlErrorCode.readFailure), isDataPresent: reader.byte() !== 0 }
    case CqlErrorCode.functionFailure:
      return {
        keyspace: reader.string(),
        functionName: reader.string(),
        argumentTypes: reader.stringList(),
      }
    case CqlErrorCode.alreadyExists:
      return { keyspace: reader.string(), table: reader.string() }
    case CqlErrorCode.unprepared:
      return { preparedId: reader.shortBytes() }
    default:
      return {}
  }
}

/** Returns a result's rows as objects, with values as `deserialize` gives them. */
export function objectsOf({ columns, rows }: RowsResult): Record<string, unknown>[] {
  return rows.map((row) =>
    Object.fromEntries(
      columns.map(({ name, type }, i) => [name, deserialize(type, row[i] ?? null)]),
    ),
  )
}
