import { invalid } from '../common/errors'
import { CqlLevel } from '../plans/plan'
import type { BoundValue, Value } from '../types'
import { BodyWriter } from '../wire/body-writer'
import {
  BATCH_TYPES,
  CqlOpcode,
  type CqlVersion,
  FrameFlag,
  PrepareFlag,
  QueryFlag,
} from '../wire/frame'
import type { CqlRequest, QueryParameters } from '../wire/requests'

export interface RequestHeader {
  readonly version: CqlVersion
  readonly stream: number
  readonly isTraced?: boolean | undefined
  readonly payload?: ReadonlyMap<string, Value> | undefined
}

/** @throws CqlError `invalid` for a request that the version cannot express. */
export function encodeRequest(header: RequestHeader, request: CqlRequest): Buffer {
  const { version, payload } = header
  const flags = (header.isTraced ? FrameFlag.tracing : 0) | (payload ? FrameFlag.payload : 0)
  const writer = new BodyWriter(256).header(version, flags, header.stream, CqlOpcode[request.kind])
  if (payload) {
    if (version < 4) throw invalid('A custom payload needs version 4 of the native protocol.')
    writer.short(payload.size)
    for (const [name, value] of payload) writer.string(name).bytes(value)
  }
  switch (request.kind) {
    case 'options':
      break
    case 'startup':
      writer.short(request.options.size)
      for (const [name, value] of request.options) writer.string(name).string(value)
      break
    case 'authResponse':
      writer.bytes(request.token)
      break
    case 'register':
      writer.stringList(request.events)
      break
    case 'prepare':
      writer.longString(request.text)
      if (version < 5) break
      if (request.keyspace === undefined) writer.int(0)
      else writer.int(PrepareFlag.keyspace).string(request.keyspace)
      break
    case 'query':
      writeParameters(writer.longString(request.text), request.parameters, version)
      break
    case 'execute':
      writer.shortBytes(request.id)
      if (version >= 5) writer.shortBytes(request.metadataId ?? Buffer.alloc(0))
      writeParameters(writer, request.parameters, version)
      break
    case 'batch':
      writer.byte(BATCH_TYPES.indexOf(request.type)).short(request.items.length)
      for (const { statement, values } of request.items) {
        if (typeof statement === 'string') writer.byte(0).longString(statement)
        else writer.byte(1).shortBytes(statement)
        writeValues(writer, values, undefined, version)
      }
      writeParameters(writer, request.parameters, version)
      break
  }
  return writer.finishFrame()
}

function writeValues(
  writer: BodyWriter,
  values: readonly BoundValue[],
  names: readonly string[] | undefined,
  version: CqlVersion,
): void {
  if (names !== undefined && names.length !== values.length) {
    throw invalid(`There are ${names.length} names for ${values.length} values.`)
  }
  writer.short(values.length)
  for (const [index, value] of values.entries()) {
    // Version 3 would take the value for a null, and delete the column.
    if (value === undefined && version < 4) {
      throw invalid('A value that is not set needs version 4 of the native protocol.')
    }
    if (names !== undefined) writer.string(names[index] as string)
    writer.bytes(value)
  }
}

function writeParameters(writer: BodyWriter, given: QueryParameters, version: CqlVersion): void {
  const { values, names, pageSize, pagingState, serialLevel, timestamp, keyspace, nowSeconds } =
    given
  let flags = given.skipsMetadata ? QueryFlag.skipsMetadata : 0
  if (values.length > 0) flags |= QueryFlag.values | (names ? QueryFlag.names : 0)
  if (pageSize > 0) flags |= QueryFlag.pageSize
  if (pagingState !== undefined) flags |= QueryFlag.pagingState
  if (serialLevel !== CqlLevel.SERIAL) flags |= QueryFlag.serialLevel
  if (timestamp !== undefined) flags |= QueryFlag.timestamp
  if (keyspace !== undefined) flags |= QueryFlag.keyspace
  if (nowSeconds !== undefined) flags |= QueryFlag.nowSeconds
  if (version >= 5) writer.short(given.level).int(flags)
  else if (flags < QueryFlag.keyspace) writer.short(given.level).byte(flags)
  else throw invalid("A request's own keyspace or time needs version 5 of the native protocol.")
  if (values.length > 0) writeValues(writer, values, names, version)
  if (pageSize > 0) writer.int(pageSize)
  if (pagingState !== undefined) writer.bytes(pagingState)
  if (serialLevel !== CqlLevel.SERIAL) writer.short(serialLevel)
  if (timestamp !== undefined) writer.long(timestamp)
  if (keyspace !== undefined) writer.string(keyspace)
  if (nowSeconds !== undefined) writer.int(nowSeconds)
}
