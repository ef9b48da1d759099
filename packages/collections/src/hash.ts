import { DataType, parseInteger, refusal } from '@cassiopeia/protocol'
import { distinct } from './arguments'
import { type Change, change, type Edit } from './change'
import { fault, Items } from './items'
import { LongDouble } from './long-double'
import { pick, pickCounted, type Unit } from './picks'
import { type ScanPage, type ScanRequest, scanItems } from './scan-items'

/**
 * Small hashes. The stored items alternate between field and value, sorted by field. Functions are
 * named after Redis commands, and take and return fields and values in the same alternating order.
 * `present` is the key's current value, or undefined if the key does not exist.
 */
function open(present: Buffer | undefined): Items {
  const hash = new Items(DataType.hash, present)
  if (hash.count % 2 !== 0) throw fault('field without a value')
  return hash
}

const INTEGER_MAX = 2n ** 63n - 1n

/** @returns the number of new fields. */
export function hset(
  present: Buffer | undefined,
  fieldsAndValues: readonly Buffer[],
): Change<number> {
  const hash = open(present)
  const edits: Edit[] = []
  let added = 0
  for (const index of distinct(fieldsAndValues, 2)) {
    const [field, value] = [fieldsAndValues[index]!, fieldsAndValues[index + 1]!]
    const fieldAt = hash.find(field, 2)
    if (fieldAt < 0) {
      edits.push({ at: ~fieldAt, removed: 0, added: [field, value] })
      added += 1
    } else if (!hash.equals(fieldAt + 1, value)) {
      edits.push({ at: fieldAt + 1, removed: 1, added: [value] })
    }
  }
  return change(hash, edits, added)
}

/** @returns 1, or 0 if the field already exists. */
export function hsetnx(present: Buffer | undefined, field: Buffer, value: Buffer): Change<number> {
  if (hexists(present, field) === 1) return { next: undefined, reply: 0 }
  return hset(present, [field, value])
}

export function hget(present: Buffer | undefined, field: Buffer): Buffer | null {
  return fieldValue(open(present), field)
}

export function hmget(present: Buffer | undefined, fields: readonly Buffer[]): (Buffer | null)[] {
  const hash = open(present)
  return fields.map((field) => fieldValue(hash, field))
}

export function hgetall(present: Buffer | undefined): Buffer[] {
  return open(present).slice()
}

/** @returns how many of the fields existed. */
export function hdel(present: Buffer | undefined, fields: readonly Buffer[]): Change<number> {
  const hash = open(present)
  const indexes = distinct(fields).map((index) => hash.find(fields[index]!, 2))
  const edits = indexes.filter((index) => index >= 0).map((at) => ({ at, removed: 2, added: [] }))
  return change(hash, edits, edits.length)
}

export function hexists(present: Buffer | undefined, field: Buffer): number {
  return open(present).find(field, 2) >= 0 ? 1 : 0
}

export function hlen(present: Buffer | undefined): number {
  return open(present).count / 2
}

export function hkeys(present: Buffer | undefined): Buffer[] {
  const hash = open(present)
  return hash.slice(0, hash.count, 2)
}

export function hvals(present: Buffer | undefined): Buffer[] {
  const hash = open(present)
  return hash.slice(1, hash.count, 2)
}

export function hstrlen(present: Buffer | undefined, field: Buffer): number {
  return hget(present, field)?.length ?? 0
}

/** @returns the new number. */
export function hincrby(present: Buffer | undefined, field: Buffer, by: bigint): Change<bigint> {
  const reply = integerSum(hget(present, field) ?? undefined, by)
  return { next: hset(present, [field, Buffer.from(String(reply))]).next, reply }
}

/** Returns `value + by`. @throws ReplyError if `value` is not an integer, or on overflow. */
export function integerSum(value: Buffer | undefined, by: bigint): bigint {
  const sum = by + (value === undefined ? 0n : parseInteger(value, 'hash value is not an integer'))
  if (sum > INTEGER_MAX || sum < -INTEGER_MAX - 1n) {
    throw refusal('increment or decrement would overflow')
  }
  return sum
}

/**
 * @param by The increment as the client wrote it, because a JavaScript number would lose digits.
 * @returns the new number, as text for the same reason.
 */
export function hincrbyfloat(
  present: Buffer | undefined,
  field: Buffer,
  by: Buffer,
): Change<Buffer> {
  const increment = parseIncrement(by)
  const reply = floatSum(hget(present, field) ?? undefined, increment)
  return { next: hset(present, [field, reply]).next, reply }
}

/** @throws ReplyError unless the text is a finite number. */
export function parseIncrement(by: Buffer): LongDouble {
  const increment = LongDouble.parse(by)
  if (increment === undefined) throw refusal('value is not a valid float')
  if (!increment.isFinite) throw refusal('value is NaN or Infinity')
  return increment
}

/** Adds to `value`. @throws ReplyError if `value` is not a number or the sum is not finite. */
export function floatSum(value: Buffer | undefined, increment: LongDouble): Buffer {
  const before = value === undefined ? LongDouble.zero : LongDouble.parse(value)
  if (before === undefined) throw refusal('hash value is not a float')
  const sum = before.plus(increment)
  if (!sum.isFinite) throw refusal('increment would produce NaN or Infinity')
  return Buffer.from(sum.toString())
}

/**
 * @param count If negative, returns exactly `-count` fields, which may repeat.
 * @returns one field or null; an array if there is a count.
 */
export function hrandfield(
  present: Buffer | undefined,
  unit: Unit,
  count?: number,
  withValues = false,
): Buffer | null | Buffer[] {
  const hash = open(present)
  const fields = hash.count / 2
  if (count === undefined) return fields === 0 ? null : hash.at(2 * pick(fields, unit))
  const indexes = pickCounted(fields, count, unit)
  return indexes.flatMap((index) => hash.slice(2 * index, 2 * index + (withValues ? 2 : 1)))
}

export function hscan(present: Buffer | undefined, request: ScanRequest): ScanPage {
  return scanItems(open(present), 2, request)
}

function fieldValue(hash: Items, field: Buffer): Buffer | null {
  const fieldAt = hash.find(field, 2)
  return fieldAt < 0 ? null : hash.at(fieldAt + 1)
}
