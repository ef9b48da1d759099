/**
 * Rewrites a WebAssembly binary so that the host can stop it anywhere. Pure.
 *
 * SQLite calls its progress handler only between the rows of a statement, and a thread cannot be
 * interrupted from outside without ending it. So the code gets a fuel counter. Each loop iteration
 * costs one unit, and a memory copy or fill costs one unit per 16 bytes. When the fuel is used up,
 * the next loop iteration calls the host, which returns new fuel or throws.
 *
 * The host's function has the type `() => i32`, and must be the first entry that is added to the
 * function table. It is not an import, because that would renumber every function in the binary.
 *
 * @see https://webassembly.github.io/spec/core/binary/
 */

const Section = { type: 1, table: 4, global: 6, code: 10 } as const
const Op = {
  loop: 0x03,
  if: 0x04,
  end: 0x0b,
  branchTable: 0x0e,
  callIndirect: 0x11,
  globalGet: 0x23,
  globalSet: 0x24,
  const: 0x41,
  constFloat: 0x43,
  constDouble: 0x44,
  lessThan: 0x48,
  subtract: 0x6b,
  shiftRight: 0x76,
  extended: 0xfc,
} as const
/** The opcodes that follow `Op.extended`. Opcodes 0 to `conversionLast` are number conversions. */
const Extended = { conversionLast: 7, copy: 10, fill: 11 } as const
const HEADER_BYTES = 8
const NO_RESULT = 0x40
const RETURNS_I32 = [0x60, 0, 1, 0x7f]
const MUTABLE_I32 = [0x7f, 1, Op.const, 0, Op.end]

/** For each range of opcodes: [first, last, the number of LEB128 operands]. */
const OPERAND_COUNTS = [
  [0x00, 0x01, 0],
  [0x02, 0x04, 1],
  [0x05, 0x05, 0],
  [0x0b, 0x0b, 0],
  [0x0c, 0x0d, 1],
  [0x0f, 0x0f, 0],
  [0x10, 0x10, 1],
  [0x11, 0x11, 2],
  [0x1a, 0x1b, 0],
  [0x20, 0x24, 1],
  [0x28, 0x3e, 2],
  [0x3f, 0x42, 1],
  [0x45, 0xc4, 0],
] as const

class Reader {
  at = 0

  constructor(readonly bytes: Uint8Array) {}

  /** Reads a number in LEB128. The result is right only for unsigned numbers of 31 bits. */
  number(): number {
    let value = 0
    for (let shift = 0; ; shift += 7) {
      const byte = this.bytes[this.at++]!
      value |= (byte & 0x7f) << shift
      if ((byte & 0x80) === 0) return value
    }
  }

  /** Reads a length, and returns the bytes that follow it. */
  sized(): Uint8Array {
    const length = this.number()
    this.at += length
    return this.bytes.subarray(this.at - length, this.at)
  }
}

/** The instructions that are inserted to charge fuel. */
interface Meters {
  readonly inLoop: Uint8Array
  readonly beforeCopy: Uint8Array
}

/**
 * @param binary Must define its own function table and globals, instead of importing them.
 * @throws Error if the binary has an unknown instruction.
 */
export function withMetering(binary: Uint8Array): Uint8Array {
  const sections = new Map<number, Uint8Array>()
  for (const file = new Reader(binary.subarray(HEADER_BYTES)); file.at < file.bytes.length; ) {
    sections.set(file.number(), file.sized())
  }
  const append = (id: number, entry: readonly number[]) => {
    const list = new Reader(sections.get(id)!)
    const count = list.number()
    const entries = list.bytes.subarray(list.at)
    sections.set(id, Buffer.concat([encoded(count + 1), entries, Uint8Array.from(entry)]))
    return encoded(count)
  }
  const refuelType = append(Section.type, RETURNS_I32)
  const fuel = append(Section.global, MUTABLE_I32)
  // A global that saves the length of a copy or fill while its fuel is charged.
  const length = append(Section.global, MUTABLE_I32)
  // The host's function is appended to the table, so its index is the table's initial size. That
  // size begins at byte 3 of the section.
  const refuel = encoded(new Reader(sections.get(Section.table)!.subarray(3)).number())
  const [getFuel, setFuel] = [Op.globalGet, Op.globalSet].map((op) => [op, ...fuel])
  const inLoop = [
    [...getFuel!, Op.const, 1, Op.subtract, ...setFuel!],
    [...getFuel!, Op.const, 0, Op.lessThan, Op.if, NO_RESULT],
    [Op.const, ...refuel, Op.callIndirect, ...refuelType, 0, ...setFuel!, Op.end],
  ]
  const beforeCopy = [
    [Op.globalSet, ...length],
    [...getFuel!, Op.globalGet, ...length, Op.const, 4, Op.shiftRight, Op.subtract, ...setFuel!],
    [Op.globalGet, ...length],
  ]
  const meters = { inLoop: Buffer.from(inLoop.flat()), beforeCopy: Buffer.from(beforeCopy.flat()) }
  sections.set(Section.code, meterCode(sections.get(Section.code)!, meters))
  const parts = [...sections].flatMap(([id, body]) => [encoded(id), encoded(body.length), body])
  return Buffer.concat([binary.subarray(0, HEADER_BYTES), ...parts])
}

function meterCode(section: Uint8Array, meters: Meters): Uint8Array {
  const operandCounts = new Int8Array(256).fill(-1)
  for (const [first, last, count] of OPERAND_COUNTS) operandCounts.fill(count, first, last + 1)
  const functions = new Reader(section)
  const count = functions.number()
  const parts = [encoded(count)]
  for (let i = 0; i < count; i += 1) {
    const body = meterFunction(functions.sized(), meters, operandCounts)
    parts.push(encoded(body.reduce((sum, part) => sum + part.length, 0)), ...body)
  }
  return Buffer.concat(parts)
}

function meterFunction(body: Uint8Array, meters: Meters, operandCounts: Int8Array): Uint8Array[] {
  const code = new Reader(body)
  const parts: Uint8Array[] = []
  let copiedTo = 0
  const insert = (at: number, meter: Uint8Array) => {
    parts.push(body.subarray(copiedTo, at), meter)
    copiedTo = at
  }
  // Skip the declarations of locals. Each is a count and a type.
  for (let left = 2 * code.number(); left > 0; left -= 1) code.number()
  while (code.at < body.length) {
    const start = code.at
    const op = body[code.at++]!
    let operands = operandCounts[op]!
    if (op === Op.branchTable) operands = code.number() + 1
    else if (op === Op.constFloat) code.at += 4
    else if (op === Op.constDouble) code.at += 8
    else if (operands < 0) {
      const kind = op === Op.extended ? code.number() : Number.NaN
      if (kind === Extended.copy || kind === Extended.fill) {
        insert(start, meters.beforeCopy)
        operands = kind === Extended.copy ? 2 : 1
      } else if (!(kind <= Extended.conversionLast)) {
        throw new Error(`SQLite's file has the unknown instruction 0x${op.toString(16)}`)
      }
    }
    for (; operands > 0; operands -= 1) code.number()
    if (op === Op.loop) insert(code.at, meters.inLoop)
  }
  parts.push(body.subarray(copiedTo))
  return parts
}

/** Encodes a non-negative number so that it is valid as both signed and unsigned LEB128. */
function encoded(value: number): Uint8Array {
  const bytes: number[] = []
  let rest = value
  for (; rest >= 0x40; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80)
  return Uint8Array.from([...bytes, rest])
}
