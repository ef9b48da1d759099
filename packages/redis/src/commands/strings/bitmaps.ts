import {
  type BitFieldStep,
  type BitFieldType,
  bitfield,
  bitmap as bits,
  type Overflow,
} from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { parseInteger, refusal, syntaxError, valueLengthError } from '@cassiopeia/protocol'
import {
  argument,
  block,
  KEY,
  many,
  oneOf,
  optional,
  word,
} from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { keyCommandsOf, textOf, textValue } from '../../key-command'
import { multiKeyCommand } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'

const command = keyCommandsOf('string')

/** The largest number of bits that a string can have in Redis. */
const BITS_MAX = 2 ** 32
const NOTHING = Buffer.alloc(0)
const OFFSET = argument('offset', 'integer')
const UNIT = optional(oneOf('unit', word('BYTE'), word('BIT')))
const RANGE = [argument('start', 'integer'), argument('end', 'integer')]
const ENCODING = argument('encoding')
const VALUE = argument('value', 'integer')
const GET = block('get', argument('encoding', 'string', 'GET'), OFFSET)

export const BITMAP_COMMANDS: readonly CommandSpec[] = [
  command(
    'getbit',
    3,
    ['readonly', 'fast'],
    '2.2.0',
    [OFFSET],
    'Returns a bit of a value.',
    (args) => {
      const offset = parseOffset(args[0]!)
      return (found) => ({ reply: bits.getbit(textOf(found) ?? NOTHING, offset) })
    },
  ),
  command(
    'setbit',
    4,
    ['write', 'denyoom'],
    '2.2.0',
    [OFFSET, VALUE],
    'Sets a bit of a value. Returns the previous one.',
    ([offsetText, value], { valueBytesMax }) => {
      const offset = parseOffset(offsetText!)
      const bit = parseInteger(value!, 'bit is not an integer or out of range')
      if (bit !== 0n && bit !== 1n) throw refusal('bit is not an integer or out of range')
      return changing(offset + 1, valueBytesMax, (text) => {
        const reply = bits.getbit(text, offset)
        bits.setbit(text, offset, Number(bit))
        return reply
      })
    },
  ),
  command(
    'bitcount',
    -2,
    ['readonly'],
    '2.6.0',
    [optional(block('range', ...RANGE, UNIT))],
    'Counts the bits that are 1.',
    (args) => (found) => {
      if (found === undefined) return { reply: 0 }
      const text = textOf(found)!
      if (args.length === 0) return { reply: bits.bitcount(text) }
      if (args.length === 1 || args.length > 3) throw syntaxError()
      const [first, last] = [parsePosition(args[0]!), parsePosition(args[1]!)]
      if (first < 0 && last < 0 && first > last) return { reply: 0 }
      return { reply: bits.bitcount(text, { first, last, unit: parseUnit(args[2]) }) }
    },
  ),
  command(
    'bitpos',
    -3,
    ['readonly'],
    '2.8.7',
    [argument('bit', 'integer'), optional(block('range', RANGE[0]!, optional(RANGE[1]!), UNIT))],
    'Returns the position of the first bit that is 1, or 0.',
    ([bitText, ...range]) => {
      const bit = Number(parseInteger(bitText!))
      if (bit !== 0 && bit !== 1) throw refusal('The bit argument must be 1 or 0.')
      return (found) => {
        if (found === undefined) return { reply: bit === 1 ? -1 : 0 }
        const text = textOf(found)!
        if (range.length === 0) return { reply: bits.bitpos(text, bit) }
        if (range.length > 3) throw syntaxError()
        const first = parsePosition(range[0]!)
        const unit = parseUnit(range[2])
        const last = range[1] && parsePosition(range[1])
        return { reply: bits.bitpos(text, bit, { first, last, unit }) }
      }
    },
  ),
  command(
    'bitfield',
    -2,
    ['write', 'denyoom'],
    '3.2.0',
    [
      many(
        oneOf(
          'operation',
          GET,
          block('set', argument('encoding', 'string', 'SET'), OFFSET, VALUE),
          block(
            'incrby',
            argument('encoding', 'string', 'INCRBY'),
            OFFSET,
            argument('increment', 'integer'),
          ),
          { ...oneOf('overflow', word('WRAP'), word('SAT'), word('FAIL')), token: 'OVERFLOW' },
        ),
      ),
    ],
    'Reads and changes integers of 1 to 64 bits in a value.',
    (args, { valueBytesMax }) => bitfieldOperation(parseSteps(args), valueBytesMax),
  ),
  command(
    'bitfield_ro',
    -2,
    ['readonly', 'fast'],
    '6.0.0',
    [optional(many(block('get', { ...ENCODING, token: 'GET' }, OFFSET)))],
    'Reads integers of 1 to 64 bits in a value.',
    (args, { valueBytesMax }) => {
      const steps = parseSteps(args)
      if (steps.some((step) => step.do !== 'get')) {
        throw refusal('BITFIELD_RO only supports the GET subcommand')
      }
      return bitfieldOperation(steps, valueBytesMax)
    },
  ),
  multiKeyCommand({
    name: 'bitop',
    arity: -4,
    flags: ['write', 'denyoom'],
    keys: { first: 2, last: -1, step: 1 },
    group: 'string',
    since: '2.6.0',
    arguments: [argument('operation'), { name: 'destkey', type: 'key' }, many(KEY)],
    summary:
      'Combines the bits of values with AND, OR, XOR or NOT, and stores the result. Returns its length.',
    multiKey: (_session, [name, destination, ...sources]) => {
      const operation = name!.toString('latin1').toLowerCase()
      if (!isOperation(operation)) throw syntaxError()
      if (operation === 'not' && sources.length > 1) {
        throw refusal('BITOP NOT must be called with a single source key.')
      }
      return (keys) => {
        const texts = sources.map((key) => textOf(keys.find(key)) ?? NOTHING)
        const bytes = bits.bitop(operation, texts)
        const next = bytes.length === 0 ? null : textValue(bytes)
        return keys.update(destination!, () => ({ next, reply: bytes.length }))
      }
    },
  }),
]

/** Changes a string, after padding it with zeros to `bitsMin` bits. Keeps the expiry time. */
function changing(
  bitsMin: number,
  valueBytesMax: number,
  change: (text: Buffer) => Reply,
): KeyOperation<Reply> {
  return (found) => {
    const before = textOf(found) ?? NOTHING
    const length = Math.max(before.length, Math.ceil(bitsMin / 8))
    if (length > valueBytesMax) throw valueLengthError(length, valueBytesMax)
    const text = Buffer.alloc(length)
    before.copy(text)
    const reply = change(text)
    return text.equals(before) ? { reply } : { next: textValue(text, found?.expiryMs), reply }
  }
}

function bitfieldOperation(
  steps: readonly BitFieldStep[],
  valueBytesMax: number,
): KeyOperation<Reply> {
  const writes = steps.filter((step) => step.do !== 'get')
  const run = (text: Buffer) => steps.map((step) => bitfield(text, step))
  if (writes.length === 0) return (found) => ({ reply: run(textOf(found) ?? NOTHING) })
  const bitsMin = Math.max(...writes.map(({ offset, type }) => offset + type.bits))
  return changing(bitsMin, valueBytesMax, run)
}

const OPERATIONS: ReadonlySet<string> = new Set(['and', 'or', 'xor', 'not'])
function isOperation(name: string): name is bits.BitOperation {
  return OPERATIONS.has(name)
}

/** @param width For BITFIELD: the field's size in bits. The offset `#n` means n * width. */
function parseOffset(text: Buffer, width?: number): number {
  const message = 'bit offset is not an integer or out of range'
  const isCounted = width !== undefined && text[0] === '#'.charCodeAt(0)
  const given = Number(parseInteger(isCounted ? text.subarray(1) : text, message))
  const offset = isCounted ? given * width : given
  if (offset < 0 || offset >= BITS_MAX) throw refusal(message)
  return offset
}

function parsePosition(text: Buffer): number {
  return Number(parseInteger(text))
}

function parseUnit(text: Buffer | undefined): 'byte' | 'bit' {
  const unit = text?.toString('latin1').toLowerCase() ?? 'byte'
  if (unit === 'byte' || unit === 'bit') return unit
  throw syntaxError()
}

/** How many arguments follow the name of each operation of BITFIELD. */
const ARGUMENT_COUNTS: Readonly<Record<string, number>> = { get: 2, set: 3, incrby: 3, overflow: 1 }

function parseSteps(args: readonly Buffer[]): BitFieldStep[] {
  const steps: BitFieldStep[] = []
  let overflow: Overflow = 'wrap'
  for (let i = 0; i < args.length; ) {
    const name = args[i]!.toString('latin1').toLowerCase()
    const words = Object.hasOwn(ARGUMENT_COUNTS, name) ? ARGUMENT_COUNTS[name]! : args.length
    if (i + words >= args.length) throw syntaxError()
    if (name === 'overflow') overflow = parseOverflow(args[i + 1]!)
    else {
      const type = parseType(args[i + 1]!)
      const offset = parseOffset(args[i + 2]!, type.bits)
      const value = words === 3 ? parseInteger(args[i + 3]!) : 0n
      steps.push({ do: name as BitFieldStep['do'], type, offset, value, overflow })
    }
    i += 1 + words
  }
  return steps
}

function parseOverflow(text: Buffer): Overflow {
  const overflow = text.toString('latin1').toLowerCase()
  if (overflow === 'wrap' || overflow === 'sat' || overflow === 'fail') return overflow
  throw refusal('Invalid OVERFLOW type specified')
}

function parseType(text: Buffer): BitFieldType {
  const [, sign, digits] = /^([iu])([1-9]\d?)$/.exec(text.toString('latin1')) ?? []
  const bits = Number(digits)
  const isSigned = sign === 'i'
  if (sign !== undefined && bits <= (isSigned ? 64 : 63)) return { isSigned, bits }
  throw refusal(
    'Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.',
  )
}
