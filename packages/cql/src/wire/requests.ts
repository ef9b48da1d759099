import { invalid } from '../common/errors'
import { BATCH_VALUES_MAX } from '../common/limits'
import { CqlLevel } from '../plans/plan'
import type { BatchType } from '../syntax'
import type { BoundValue, ColumnSpec, Value } from '../types'
import { BodyReader } from './body-reader'
import { isCompressed } from './compressed-frames'
import {
  BATCH_TYPES,
  type CqlFrame,
  CqlOpcode,
  type CqlVersion,
  FrameFlag,
  NULL_SIZE,
  PrepareFlag,
  protocolError,
  QueryFlag,
  UNSET_SIZE,
} from './frame'

/** What QUERY, EXECUTE and BATCH have behind their statements. Buffers are views of the frame. */
export interface QueryParameters {
  readonly level: CqlLevel
  /** SERIAL unless the client has sent another level. That may be any level. */
  readonly serialLevel: CqlLevel
  readonly values: readonly BoundValue[]
  /** The values' names, if the client binds by name. See `valuesInOrder`. */
  readonly names: readonly string[] | undefined
  readonly skipsMetadata: boolean
  /** 0 or less if the client wants no pages. */
  readonly pageSize: number
  readonly pagingState: Buffer | undefined
  readonly timestamp: bigint | undefined
  /** In version 5, replaces the connection's keyspace for this request. */
  readonly keyspace?: string | undefined
  /** In version 5, replaces the node's clock for TTLs. */
  readonly nowSeconds?: number | undefined
}

export interface BatchItem {
  /** The text of a statement, or the id of a prepared one. */
  readonly statement: string | Buffer
  readonly values: readonly BoundValue[]
}

const EVENT_TYPES = ['TOPOLOGY_CHANGE', 'STATUS_CHANGE', 'SCHEMA_CHANGE'] as const
export type CqlEventType = (typeof EVENT_TYPES)[number]

export type CqlRequest =
  /** The options' names are in upper case, such as CQL_VERSION, COMPRESSION and DRIVER_NAME. */
  | { readonly kind: 'startup'; readonly options: ReadonlyMap<string, string> }
  | { readonly kind: 'options' }
  | { readonly kind: 'authResponse'; readonly token: Value }
  | { readonly kind: 'register'; readonly events: readonly CqlEventType[] }
  | { readonly kind: 'query'; readonly text: string; readonly parameters: QueryParameters }
  | { readonly kind: 'prepare'; readonly text: string; readonly keyspace?: string | undefined }
  | {
      readonly kind: 'execute'
      readonly id: Buffer
      /** In version 5, the `ResultMetadata.id` of the columns that the client knows. */
      readonly metadataId?: Buffer | undefined
      readonly parameters: QueryParameters
    }
  | {
      readonly kind: 'batch'
      readonly type: BatchType
      readonly items: readonly BatchItem[]
      readonly parameters: QueryParameters
    }

const NO_VALUES: readonly BoundValue[] = Object.freeze([])
const TIMESTAMP_OF_NONE = -(2n ** 63n)

/**
 * Like Cassandra, this ignores a custom payload, unknown flags, and bytes behind the request.
 * @throws CqlError `protocol` for a malformed request; `invalid` beyond a limit.
 */
export function decodeRequest(frame: CqlFrame): CqlRequest {
  const { version, flags } = frame
  const reader = new BodyReader(frame.body)
  if (isCompressed(frame)) {
    throw protocolError('The frame is compressed, but STARTUP has chosen no compression')
  }
  if (flags & FrameFlag.payload) readPayload(reader, version)
  switch (frame.opcode) {
    case CqlOpcode.execute: {
      const id = reader.shortBytes()
      const metadataId = version >= 5 ? reader.shortBytes() : undefined
      return { kind: 'execute', id, metadataId, parameters: parameters(reader, version) }
    }
    case CqlOpcode.query:
      return { kind: 'query', text: reader.longString(), parameters: parameters(reader, version) }
    case CqlOpcode.batch:
      return batch(reader, version)
    case CqlOpcode.prepare: {
      const text = reader.longString()
      const hasKeyspace = version >= 5 && reader.int() & PrepareFlag.keyspace
      return { kind: 'prepare', text, keyspace: hasKeyspace ? reader.string() : undefined }
    }
    case CqlOpcode.options:
      return { kind: 'options' }
    case CqlOpcode.startup: {
      const option = (): [string, string] => [reader.string().toUpperCase(), reader.string()]
      return { kind: 'startup', options: new Map(reader.repeat(reader.short(), option)) }
    }
    case CqlOpcode.authResponse:
      return { kind: 'authResponse', token: reader.bytes() }
    case CqlOpcode.register:
      return { kind: 'register', events: reader.stringList().map(eventType) }
    default:
      throw protocolError(`Unknown opcode ${frame.opcode} for a request`)
  }
}

/** Whether the client asks for a trace of this request. */
export function asksForTrace(frame: CqlFrame): boolean {
  return (frame.flags & FrameFlag.tracing) !== 0
}

/** Returns the custom payload of a frame that `decodeRequest` has accepted. */
export function customPayloadOf(frame: CqlFrame): ReadonlyMap<string, Value> | undefined {
  if (!(frame.flags & FrameFlag.payload)) return undefined
  return readPayload(new BodyReader(frame.body), frame.version)
}

/**
 * Returns a request's values by the indexes of the statement's markers. A named value is bound to
 * every marker of that name, and a name without a marker is ignored.
 * @throws CqlError `invalid` if the values do not match the markers.
 */
export function valuesInOrder(
  variables: readonly Pick<ColumnSpec, 'name'>[],
  { values, names }: { values: readonly BoundValue[]; names?: readonly string[] | undefined },
): readonly BoundValue[] {
  if (names === undefined) {
    if (values.length === variables.length) return values
    throw invalid(
      `Invalid amount of bind variables: there were ${variables.length} markers(?) in CQL but ` +
        `${values.length} bound variables.`,
    )
  }
  const indexes = new Map<string, number>()
  for (const [index, name] of names.entries()) if (!indexes.has(name)) indexes.set(name, index)
  return variables.map(({ name }) => {
    const index = indexes.get(name)
    if (index !== undefined) return values[index]
    throw invalid(`Invalid amount of bind variables: no value has the name ${name}.`)
  })
}

function readPayload(reader: BodyReader, version: CqlVersion): Map<string, Value> {
  if (version < 4) throw protocolError('A custom payload needs version 4 of the native protocol')
  return reader.map(() => reader.bytes())
}

function eventType(name: string): CqlEventType {
  const type = EVENT_TYPES.find((each) => each === name.toUpperCase())
  if (type === undefined) throw protocolError(`Invalid value '${name}' for the type of an event`)
  return type
}

function consistency(reader: BodyReader): CqlLevel {
  const code = reader.short()
  if (code > CqlLevel.LOCAL_ONE) throw protocolError(`Unknown code ${code} for a consistency level`)
  return code as CqlLevel
}

/** If `names` is given, each value follows its name, which is added to `names`. */
function boundValues(
  reader: BodyReader,
  version: CqlVersion,
  names: string[] | undefined,
): BoundValue[] {
  const count = reader.short()
  // Each value has at least its size, so a false count allocates little.
  const values: BoundValue[] = new Array(Math.min(count, reader.remaining >> 2))
  for (let at = 0; at < count; at++) {
    names?.push(reader.string())
    const size = reader.int()
    if (size >= 0) values[at] = reader.raw(size)
    else if (size === NULL_SIZE || version < 4) values[at] = null
    else if (size === UNSET_SIZE) values[at] = undefined
    else throw protocolError(`Invalid length ${size} of a bound value`)
  }
  return values
}

function parameters(reader: BodyReader, version: CqlVersion): QueryParameters {
  const level = consistency(reader)
  const flags = version >= 5 ? reader.int() : reader.byte() & ~QueryFlag.keyspace
  const names = flags & QueryFlag.values && flags & QueryFlag.names ? [] : undefined
  const values = flags & QueryFlag.values ? boundValues(reader, version, names) : NO_VALUES
  const pageSize = flags & QueryFlag.pageSize ? reader.int() : 0
  const pagingState = flags & QueryFlag.pagingState ? reader.bytes() : null
  const serialLevel = flags & QueryFlag.serialLevel ? consistency(reader) : CqlLevel.SERIAL
  const timestamp = flags & QueryFlag.timestamp ? reader.long() : undefined
  if (timestamp === TIMESTAMP_OF_NONE) {
    throw protocolError(`Out of bound timestamp, must be above ${TIMESTAMP_OF_NONE}`)
  }
  return {
    level,
    serialLevel,
    values,
    names,
    skipsMetadata: (flags & QueryFlag.skipsMetadata) !== 0,
    pageSize,
    // Some drivers send an empty state for the first page.
    pagingState: pagingState !== null && pagingState.length > 0 ? pagingState : undefined,
    timestamp,
    keyspace: flags & QueryFlag.keyspace ? reader.string() : undefined,
    // Cassandra 5 reads this number without a sign, for the years after 2038.
    nowSeconds: flags & QueryFlag.nowSeconds ? reader.int() >>> 0 : undefined,
  }
}

function batch(reader: BodyReader, version: CqlVersion): CqlRequest {
  const code = reader.byte()
  const type = BATCH_TYPES[code]
  if (type === undefined) throw protocolError(`Invalid BATCH message type ${code}`)
  let valueCount = 0
  const items = reader.repeat(reader.short(), (): BatchItem => {
    const kind = reader.byte()
    if (kind > 1) throw protocolError(`Invalid query kind ${kind} in a BATCH; it must be 0 or 1`)
    const statement = kind === 0 ? reader.longString() : reader.shortBytes()
    const values = boundValues(reader, version, undefined)
    valueCount += values.length
    if (valueCount > BATCH_VALUES_MAX) {
      throw invalid(`Batch too large: it has more than ${BATCH_VALUES_MAX} values. Split it.`)
    }
    return { statement, values }
  })
  return { kind: 'batch', type, items, parameters: parameters(reader, version) }
}
