import { CELL_STAMP_AT, CellFlag, cellFlags } from '../cells/cell'
import { type StampText, stampTextMs } from '../cells/serial-record'

/**
 * When the client repeats a plain write that may already have taken effect, it gives the write a
 * name: a unique id, by which nodes recognise the repeat. All further attempts have the same name.
 * The name consists of a time before the first attempt, and random bytes. The 16 bytes of a PUT's
 * stamp begin with the floor, the time that the new stamp must exceed. The name follows:
 *
 *   0   6 B  the floor, in milliseconds
 *   6   u16  the counter of the name's time; 65535 stands for 0, and 65534 for a node's name
 *   8   u24  milliseconds between the name's time and the floor; all ones if they are more
 *  11   5 B  random, but not 0
 *
 * A node that finishes a first attempt as an atomic operation names the write itself. If the attempt
 * times out, the error has that name, and the client goes on with it. The key's record then shows
 * exactly whether the first attempt has taken effect.
 *
 * Nodes that do not know such names overwrite them. Nodes up to 0.7.0 take the counter for 0.
 */
const COUNTER_AT = CELL_STAMP_AT + 6
const NAMED_BY_NODE = 65_534
const NO_COUNTER = 65_535
/** The digits between the time and the random bytes of a node's name. */
const NODE_MARK = '0001000000'
/** Follows the counter in a client's name, which could otherwise equal `NODE_MARK`. */
const COUNTER_MARK = '800000'
const SINCE_AT = CELL_STAMP_AT + 8
const RANDOM_AT = CELL_STAMP_AT + 11
const RANDOM_BYTES = 5
const SINCE_MS_MAX = 2 ** 24 - 1

/**
 * Names a PUT that is sent again, and sets its floor. The name's time directly follows the floor of
 * the first attempt, which the cell still has. A cell that has a name keeps it.
 * @param unit A random number in [0, 1).
 */
export function nameRepeat(cell: Buffer, floorMs: number, unit: number): void {
  const isNamed = cell.readUIntBE(RANDOM_AT, RANDOM_BYTES) !== 0
  if (isNamed) {
    placeName(cell, sinceOf(cell, 0), floorMs)
    return
  }
  const firstMs = cell.readUIntBE(CELL_STAMP_AT, 6)
  const counter = cell.readUInt16BE(COUNTER_AT)
  const isLastOfMs = counter === NO_COUNTER
  cell.writeUInt16BE(isLastOfMs ? NO_COUNTER : Math.min(counter + 1, NAMED_BY_NODE - 1), COUNTER_AT)
  cell.writeUIntBE(randomOf(unit), RANDOM_AT, RANDOM_BYTES)
  placeName(cell, isLastOfMs ? firstMs + 1 : firstMs, floorMs)
}

function placeName(cell: Buffer, sinceMs: number, floorMs: number): void {
  // A node stamps above the counter field, so a low counter needs the next millisecond.
  const hasCounter = cell.readUInt16BE(COUNTER_AT) < NAMED_BY_NODE
  const ms = Math.max(sinceMs, floorMs) + (hasCounter ? 1 : 0)
  cell.writeUIntBE(ms, CELL_STAMP_AT, 6)
  cell.writeUIntBE(sinceMs === 0 ? SINCE_MS_MAX : Math.min(ms - sinceMs, SINCE_MS_MAX), SINCE_AT, 3)
}

/** The milliseconds of a name's time. 0 if the field cannot reach back to them. */
function sinceOf(cell: Buffer, at: number): number {
  const backMs = cell.readUIntBE(at + SINCE_AT, 3)
  return backMs === SINCE_MS_MAX ? 0 : Math.max(0, cell.readUIntBE(at + CELL_STAMP_AT, 6) - backMs)
}

/**
 * Returns a node's name for a write.
 * @param sinceMs A time before the write's first stamp.
 * @param unit A random number in [0, 1).
 */
export function newNodeName(sinceMs: number, unit: number): StampText {
  return hexOf(sinceMs, 6) + NODE_MARK + hexOf(randomOf(unit), RANDOM_BYTES)
}

export function isNodeName(name: StampText): boolean {
  return name.length === 32 && name.startsWith(NODE_MARK, 12)
}

/** Like `nameRepeat`, with the name that a node has given. */
export function nameRepeatAs(cell: Buffer, floorMs: number, name: StampText): void {
  cell.writeUInt16BE(NAMED_BY_NODE, COUNTER_AT)
  cell.write(name.slice(-2 * RANDOM_BYTES), RANDOM_AT, 'hex')
  placeName(cell, stampTextMs(name), floorMs)
}

/** @returns the write's name; undefined if it has none. */
export function nameOfRepeat(cell: Buffer, at: number): StampText | undefined {
  if (cell.readUIntBE(at + RANDOM_AT, RANDOM_BYTES) === 0) return undefined
  if ((cellFlags(cell, at) & CellFlag.clientStamp) !== 0) return undefined
  const random = cell.toString('hex', at + RANDOM_AT, at + RANDOM_AT + RANDOM_BYTES)
  const counter = cell.readUInt16BE(at + COUNTER_AT)
  const fixedMark = counter === NAMED_BY_NODE ? NODE_MARK : hexOf(0, 5)
  const mark = counter < NAMED_BY_NODE ? hexOf(counter, 2) + COUNTER_MARK : fixedMark
  return hexOf(sinceOf(cell, at), 6) + mark + random
}

function randomOf(unit: number): number {
  return 1 + Math.floor(unit * (2 ** 40 - 1))
}

function hexOf(number: number, bytes: number): string {
  return number.toString(16).padStart(2 * bytes, '0')
}
