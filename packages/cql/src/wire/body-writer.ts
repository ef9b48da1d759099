import { copyBytes, writeUint32 } from '@cassiopeia/protocol'
import type { BytesInCell, ResultValue } from '../common/bytes'
import { invalid } from '../common/errors'
import type { BoundValue } from '../types'
import { HEADER_BYTES, NULL_SIZE, RESPONSE_BODY_BYTES_MAX, UNSET_SIZE } from './frame'

export const SHORT_MAX = 0xffff
/** Up to this size, a loop copies faster than a call into the engine. */
const LOOPED_BYTES_MAX = 24

type Rows = readonly (readonly ResultValue[])[]

/** Returns how many bytes `BodyWriter.rows` writes. */
export function rowsBytes(rows: Rows, width: number): number {
  let size = 4 * width * rows.length
  for (const row of rows) for (let i = 0; i < width; i++) size += row[i]?.length ?? 0
  return size
}

/**
 * Writes the protocol's notations into one buffer, which grows as needed. A method throws the
 * CqlError `invalid` for what the notation or the limit cannot hold.
 */
export class BodyWriter {
  private buffer: Buffer
  private at = 0

  /** @param capacity If this is the exact size, `finish` returns the buffer itself. */
  constructor(
    capacity: number,
    private readonly bytesMax = RESPONSE_BODY_BYTES_MAX + HEADER_BYTES,
  ) {
    this.checkSize(capacity)
    this.buffer = Buffer.allocUnsafe(capacity)
  }

  /** Begins a frame. `finishFrame` fills in the size of its body. */
  header(versionByte: number, flags: number, stream: number, opcode: number): this {
    return this.byte(versionByte)
      .byte(flags)
      .short(stream & SHORT_MAX)
      .byte(opcode)
      .int(0)
  }

  byte(value: number): this {
    const at = this.advance(1)
    this.buffer[at] = value
    return this
  }

  short(value: number): this {
    if (value > SHORT_MAX) {
      throw invalid(`A name or list has the size ${value}, and a frame allows ${SHORT_MAX}.`)
    }
    const at = this.advance(2)
    this.buffer[at] = value >> 8
    this.buffer[at + 1] = value
    return this
  }

  int(value: number): this {
    const at = this.advance(4)
    const { buffer } = this
    buffer[at] = value >> 24
    buffer[at + 1] = value >> 16
    buffer[at + 2] = value >> 8
    buffer[at + 3] = value
    return this
  }

  long(value: bigint): this {
    const at = this.advance(8)
    this.buffer.writeBigInt64BE(value, at)
    return this
  }

  raw(bytes: Buffer): this {
    const size = bytes.length
    const at = this.advance(size)
    const { buffer } = this
    if (size > LOOPED_BYTES_MAX) buffer.set(bytes, at)
    else for (let i = 0; i < size; i++) buffer[at + i] = bytes[i] as number
    return this
  }

  bytes(value: BoundValue): this {
    if (value === null) return this.int(NULL_SIZE)
    return value === undefined ? this.int(UNSET_SIZE) : this.int(value.length).raw(value)
  }

  /**
   * Writes the first `width` values of each row as `bytes` does.
   * @param size The result of `rowsBytes`. Reserving it once is far cheaper than for each value.
   */
  rows(rows: Rows, width: number, size: number): this {
    let at = this.advance(size)
    const { buffer } = this
    for (const row of rows) at = writeRow(buffer, at, row, width)
    return this
  }

  shortBytes(bytes: Buffer): this {
    return this.short(bytes.length).raw(bytes)
  }

  string(text: string): this {
    const size = Buffer.byteLength(text)
    return this.short(size).text(text, size)
  }

  longString(text: string): this {
    const size = Buffer.byteLength(text)
    return this.int(size).text(text, size)
  }

  stringList(texts: readonly string[]): this {
    this.short(texts.length)
    for (const text of texts) this.string(text)
    return this
  }

  finish(): Buffer {
    return this.at === this.buffer.length ? this.buffer : this.buffer.subarray(0, this.at)
  }

  finishFrame(): Buffer {
    writeUint32(this.buffer, HEADER_BYTES - 4, this.at - HEADER_BYTES)
    return this.finish()
  }

  private text(text: string, size: number): this {
    const at = this.advance(size)
    this.buffer.write(text, at, size)
    return this
  }

  /** Reserves `size` bytes, and returns their offset. It may replace `buffer`. */
  private advance(size: number): number {
    const start = this.at
    this.at += size
    if (this.at > this.buffer.length) {
      this.checkSize(this.at)
      const larger = Buffer.allocUnsafe(Math.min(this.bytesMax, this.at + this.buffer.length))
      this.buffer.copy(larger, 0, 0, start)
      this.buffer = larger
    }
    return start
  }

  private checkSize(size: number): void {
    if (size <= this.bytesMax) return
    throw invalid(`The message needs more than ${this.bytesMax} bytes. Use fewer rows or columns.`)
  }
}

/** @returns the offset behind the row. */
export function writeRow(target: Buffer, from: number, row: Rows[number], width: number): number {
  let at = from
  /** The values before this index have been copied. */
  let copied = 0
  for (let i = 0; i < width; i++) {
    const value = row[i] ?? null
    const length = value === null ? NULL_SIZE : value.length
    writeUint32(target, at, length >>> 0)
    at += 4
    if (value === null) continue
    if (ArrayBuffer.isView(value)) copyBytes(value, 0, length, target, at)
    else if (i >= copied) copied = copyRun(target, at, row, i, width)
    at += length
  }
  return at
}

/**
 * Copies a value from its cell, along with the next values of the row that follow it there at
 * distances of four bytes. That is the size of most entries' headers, and of the lengths that
 * replace them in an answer. So the columns of an `INSERT` usually take a single copy.
 * @returns the index of the first value that was not copied.
 */
function copyRun(target: Buffer, at: number, row: Rows[number], first: number, width: number) {
  const { source, at: from, length } = row[first] as BytesInCell
  let to = from + length
  let next = first + 1
  for (; next < width; next++) {
    const value = row[next] ?? null
    if (value === null || ArrayBuffer.isView(value)) break
    if (value.source !== source || value.at !== to + 4) break
    to = value.at + value.length
  }
  if (to - from > LOOPED_BYTES_MAX) target.set(source.view(from, to - from), at)
  else copyBytes(source.cell, from, to, target, at)
  return next
}
