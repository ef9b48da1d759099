/** The names and types of a result's columns, and of a statement's bind markers. */
import { sha256Of } from '@cassiopeia/protocol'
import { FRAME_BODY_BYTES_MAX } from '../common/limits'
import type { ColumnSpec, CqlType } from '../types'
import { BodyWriter } from './body-writer'
import { classNameOf } from './class-names'
import { type CqlVersion, MetadataFlag } from './frame'

export const TypeId = Object.freeze({
  custom: 0x00,
  ascii: 0x01,
  bigint: 0x02,
  blob: 0x03,
  boolean: 0x04,
  counter: 0x05,
  decimal: 0x06,
  double: 0x07,
  float: 0x08,
  int: 0x09,
  timestamp: 0x0b,
  uuid: 0x0c,
  text: 0x0d,
  varint: 0x0e,
  timeuuid: 0x0f,
  inet: 0x10,
  date: 0x11,
  time: 0x12,
  smallint: 0x13,
  tinyint: 0x14,
  duration: 0x15,
  list: 0x20,
  map: 0x21,
  set: 0x22,
  user: 0x30,
  tuple: 0x31,
})

/** Before these versions, the types are sent as custom types. A vector always is. */
const FIRST_VERSIONS: Readonly<Partial<Record<CqlType['kind'], number>>> = Object.freeze({
  date: 4,
  time: 4,
  smallint: 4,
  tinyint: 4,
  duration: 5,
})

const ID_BYTES = 16

/** Encodes a list of columns once for each version. A prepared statement keeps one of these. */
export class ResultMetadata {
  /** `MetadataFlag.oneTable` if all columns belong to one table, whose name is then sent once. */
  readonly flags: number
  /** By the version, from 3 on. */
  private readonly encoded: (Buffer | undefined)[] = [undefined, undefined, undefined]
  private hash: Buffer | undefined

  constructor(readonly columns: readonly ColumnSpec[]) {
    const first = columns[0]
    const isOneTable =
      first !== undefined &&
      columns.every(({ keyspace, table }) => keyspace === first.keyspace && table === first.table)
    this.flags = isOneTable ? MetadataFlag.oneTable : 0
  }

  /** The tables, names and types, which follow the counts and the paging state. */
  specs(version: CqlVersion): Buffer {
    this.encoded[version - 3] ??= this.encode(version)
    return this.encoded[version - 3]!
  }

  /** Names these columns in version 5. It is the same on all nodes, and after a restart. */
  get id(): Buffer {
    this.hash ??= sha256Of(this.specs(5)).subarray(0, ID_BYTES)
    return this.hash
  }

  private encode(version: CqlVersion): Buffer {
    // User types are written out wherever they occur, so nested ones can be exponentially large.
    const writer = new BodyWriter(256, FRAME_BODY_BYTES_MAX)
    for (const [index, { keyspace, table, name, type }] of this.columns.entries()) {
      if (index === 0 || this.flags === 0) writer.string(keyspace).string(table)
      writeType(writer.string(name), type, version)
    }
    return writer.finish()
  }
}

function writeType(writer: BodyWriter, type: CqlType, version: CqlVersion): void {
  if (type.kind === 'vector' || version < (FIRST_VERSIONS[type.kind] ?? 0)) {
    writer.short(TypeId.custom).string(classNameOf(type))
    return
  }
  writer.short(TypeId[type.kind])
  if (type.kind === 'list' || type.kind === 'set') writeType(writer, type.element, version)
  else if (type.kind === 'map') {
    writeType(writer, type.key, version)
    writeType(writer, type.value, version)
  } else if (type.kind === 'tuple' || type.kind === 'user') {
    if (type.kind === 'user') writer.string(type.keyspace).string(type.name)
    writer.short(type.parts.length)
    for (const [index, part] of type.parts.entries()) {
      if (type.kind === 'user') writer.string(type.fieldNames[index] as string)
      writeType(writer, part, version)
    }
  }
}
