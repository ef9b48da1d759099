import { LongDouble } from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import {
  DEFAULT_EXPIRY,
  pack,
  parseInteger,
  refusal,
  type StoredValue,
  ValueKind,
  writeLatin1,
} from '@cassiopeia/protocol'
import { argument, VALUE } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { keyCommand, textOf, textValue } from '../../key-command'
import { NodeRefusal, type Reply } from '../../protocol/reply'

const INTEGER_MAX = 2n ** 63n - 1n
const INTEGER_MIN = -(2n ** 63n)
/**
 * Redis' size limit for a string. Exceeding it fails only the command. Exceeding the node's own
 * limit, `valueBytesMax`, throws `NodeRefusal`, which undoes the whole transaction or script.
 */
const REDIS_TEXT_BYTES_MAX = 512 * 1024 * 1024
const TOO_LONG = 'string exceeds maximum allowed size (proto-max-bulk-len)'

/** Commands that change a string or number depending on its current value. */
export const ATOMIC_COMMANDS: readonly CommandSpec[] = [
  keyCommand({
    name: 'setnx',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    since: '1.0.0',
    arguments: [VALUE],
    summary: 'Sets a key if it has no value. Returns 1 if it was set.',
    mayBeIdle: true,
    plan:
      ([value]) =>
      (found) =>
        found === undefined ? { next: textValue(value!), reply: 1 } : { reply: 0 },
  }),
  counter('incr', '1.0.0', 'Adds 1 to a number.', () => 1n),
  counter('decr', '1.0.0', 'Subtracts 1 from a number.', () => -1n),
  counter(
    'incrby',
    '1.0.0',
    'Adds an integer to a number.',
    (by) => parseInteger(by!),
    'increment',
  ),
  counter(
    'decrby',
    '1.0.0',
    'Subtracts an integer from a number.',
    (by) => decrementOf(by!),
    'decrement',
  ),
  keyCommand({
    name: 'incrbyfloat',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    since: '2.6.0',
    arguments: [argument('increment', 'double')],
    summary: 'Adds a floating-point number to a number.',
    plan:
      ([by]) =>
      (found) => {
        const sum = parseLongDouble(textOf(found) ?? ZERO).plus(parseLongDouble(by!))
        if (!sum.isFinite) throw refusal('increment would produce NaN or Infinity')
        const bytes = Buffer.from(sum.toString())
        return { next: textValue(bytes, found?.expiryMs), reply: bytes }
      },
  }),
  keyCommand({
    name: 'append',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    since: '2.0.0',
    arguments: [VALUE],
    summary: 'Appends bytes to a value. Returns its length.',
    plan: ([value]) => changingText((before) => Buffer.concat([before, value!])),
  }),
  keyCommand({
    name: 'setrange',
    arity: 4,
    flags: ['write', 'denyoom'],
    group: 'string',
    since: '2.2.0',
    arguments: [argument('offset', 'integer'), VALUE],
    summary: 'Overwrites a part of a value, beginning at an offset. Returns its length.',
    plan: ([offset, value], { valueBytesMax }) => setRange(offset!, value!, valueBytesMax),
  }),
]

const ZERO = Buffer.from('0')

function counter(
  name: string,
  since: string,
  summary: string,
  byOf: (text: Buffer | undefined) => bigint,
  argumentName?: string,
): CommandSpec {
  return keyCommand({
    name,
    arity: argumentName === undefined ? 2 : 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    since,
    arguments: argumentName === undefined ? [] : [argument(argumentName, 'integer')],
    summary,
    plan: ([text]) => {
      const by = byOf(text)
      return (found) => {
        const sum = parseInteger(textOf(found) ?? ZERO) + by
        if (sum > INTEGER_MAX || sum < INTEGER_MIN) {
          throw refusal('increment or decrement would overflow')
        }
        return { next: numberValue(sum, found?.kind, found?.expiryMs), reply: sum }
      }
    },
  })
}

function decrementOf(text: Buffer): bigint {
  const by = parseInteger(text)
  if (by === INTEGER_MIN) throw refusal('decrement would overflow')
  return -by
}

function parseLongDouble(text: Buffer): LongDouble {
  const number = LongDouble.parse(text)
  if (number === undefined) throw refusal('value is not a valid float')
  return number
}

function changingText(change: (before: Buffer) => Buffer): KeyOperation<Reply> {
  return (found) => {
    const bytes = change(textOf(found) ?? Buffer.alloc(0))
    return { next: textValue(bytes, found?.expiryMs), reply: bytes.length }
  }
}

function setRange(offset: Buffer, value: Buffer, valueBytesMax: number): KeyOperation<Reply> {
  const from = Number(parseInteger(offset))
  if (from < 0) throw refusal('offset is out of range')
  const change = changingText((before) => {
    if (from + value.length > REDIS_TEXT_BYTES_MAX) throw refusal(TOO_LONG)
    if (from + value.length > valueBytesMax) throw new NodeRefusal(`ERR ${TOO_LONG}`)
    const bytes = Buffer.alloc(Math.max(before.length, from + value.length))
    before.copy(bytes)
    value.copy(bytes, from)
    return bytes
  })
  return (found) => {
    return value.length === 0 ? { reply: textOf(found)?.length ?? 0 } : change(found)
  }
}

/** Encodes a number as text, or as MessagePack if an SDK stored the old value that way. */
function numberValue(number: bigint, kind?: ValueKind, expiryMs = DEFAULT_EXPIRY): StoredValue {
  if (kind !== ValueKind.messagePack) {
    const digits = String(number)
    const bytes = Buffer.allocUnsafe(digits.length)
    writeLatin1(bytes, 0, digits)
    return textValue(bytes, expiryMs)
  }
  const isSafe = number >= Number.MIN_SAFE_INTEGER && number <= Number.MAX_SAFE_INTEGER
  return { kind, bytes: pack(isSafe ? Number(number) : number), expiryMs }
}
