import { CELL_STAMP_AT, CellFlag, cellFlags } from '../cells/cell'
import { type StampText, stampTextMs } from '../cells/serial-record'

/**
 * When the client repeats a plain write that may already have taken effect, it gives the write a
 * name: a unique id, by which nodes recognise the repeat. All further attempts have the same name.
 * The name consists of a time before the first attempt, and random bytes. The 16 bytes of a PUT's
 * stamp begin with the floor, the time that the new stamp must exceed. The name follows:
 *
 *   0   6 B  the floor, in milliseconds
 *   6   u16  65535; 65534 if the name is a node's
 *   8   u24  milliseconds between the name's time and the floor
 *  11   5 B  random, but not 0
 *
 * A node that finishes a first attempt as an atomic operation names the write itself. If the attempt
 * times out, the error has that name, and the client goes on with it. The key's record then shows
 * exactly whether the first attempt has taken effect.
 *
 * Nodes that do not know such names overwrite them.
 */
const COUNTER_AT = CELL_STAMP_AT + 6
const NAMED_BY_NODE = 65_534
/** The digits between the time and the random bytes of a node's name. A client's are all 0. */
const NODE_MARK = '0001000000'
const SINCE_AT = CELL_STAMP_AT + 8
const RANDOM_AT = CELL_STAMP_AT + 11
const RANDOM_BYTES = 5
const SINCE_MS_MAX = 2 ** 24 - 1

/**
 * Names a PUT. Call it after setting the PUT's floor.
 * @param sinceMs The name's time: a time before the first attempt got its stamp.
 * @param unit A random number in [0, 1).
 */
export function nameRepeat(cell: Buffer, sinceMs: number, unit: number): void {
  const backMs = cell.readUIntBE(CELL_STAMP_AT, 6) - sinceMs
  const hasStamp = (cellFlags(cell, 0) & CellFlag.clientStamp) !== 0
  if (hasStamp || sinceMs <= 0 || backMs < 0 || backMs > SINCE_MS_MAX) return
  cell.writeUIntBE(backMs, SINCE_AT, 3)
  const isNamed = cell.readUIntBE(RANDOM_AT, RANDOM_BYTES) !== 0
  if (!isNamed) cell.writeUIntBE(randomOf(unit), RANDOM_AT, RANDOM_BYTES)
}

/** Returns a node's name for a write. The parameters are those of `nameRepeat`. */
export function newNodeName(sinceMs: number, unit: number): StampText {
  return hexOf(sinceMs, 6) + NODE_MARK + hexOf(randomOf(unit), RANDOM_BYTES)
}

export function isNodeName(name: StampText): boolean {
  return name.length === 32 && name.startsWith(NODE_MARK, 12)
}

/** Like `nameRepeat`, with the name that a node has given. */
export function nameRepeatAs(cell: Buffer, name: StampText): void {
  const sinceMs = stampTextMs(name)
  cell.writeUIntBE(Math.max(sinceMs, cell.readUIntBE(CELL_STAMP_AT, 6)), CELL_STAMP_AT, 6)
  cell.writeUInt16BE(NAMED_BY_NODE, COUNTER_AT)
  cell.write(name.slice(-2 * RANDOM_BYTES), RANDOM_AT, 'hex')
  nameRepeat(cell, sinceMs, 0)
}

/** @returns the write's name; undefined if it has none. */
export function nameOfRepeat(cell: Buffer, at: number): StampText | undefined {
  if (cell.readUIntBE(at + RANDOM_AT, RANDOM_BYTES) === 0) return undefined
  if ((cellFlags(cell, at) & CellFlag.clientStamp) !== 0) return undefined
  const sinceMs = cell.readUIntBE(at + CELL_STAMP_AT, 6) - cell.readUIntBE(at + SINCE_AT, 3)
  // `nameRepeat` never writes such a time, and a negative one would not be hexadecimal.
  if (sinceMs <= 0) return undefined
  const random = cell.toString('hex', at + RANDOM_AT, at + RANDOM_AT + RANDOM_BYTES)
  const isNodes = cell.readUInt16BE(at + COUNTER_AT) === NAMED_BY_NODE
  return hexOf(sinceMs, 6) + (isNodes ? NODE_MARK : hexOf(0, 5)) + random
}

function randomOf(unit: number): number {
  return 1 + Math.floor(unit * (2 ** 40 - 1))
}

function hexOf(number: number, bytes: number): string {
  return number.toString(16).padStart(2 * bytes, '0')
}
