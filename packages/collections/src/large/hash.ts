import type { RespReply as Reply } from '@cassiopeia/protocol'
import { distinct } from '../arguments'
import { floatSum, integerSum } from '../hash'
import type { LongDouble } from '../long-double'
import type { Collection, Element } from './collection'
import { pickElements } from './member-picks'
import { MemberTable, memberOf, valueOfField } from './member-table'
import { ReadLimit } from './read-limit'
import { StringsReply } from './strings-reply'

/** Large hashes. Arguments and replies are as for the small hashes in `../hash.ts`. */

const TOO_LARGE_ADVICE = 'read the hash in pages with HSCAN'

export function hset(hash: Collection, fieldsAndValues: readonly Buffer[]): number {
  const table = new MemberTable(hash)
  const indexes = distinct(fieldsAndValues, 2)
  const present = table.getAll(indexes.map((index) => fieldsAndValues[index]!))
  const before = hash.count
  for (const [i, index] of indexes.entries()) {
    table.set(fieldsAndValues[index]!, fieldsAndValues[index + 1]!, present[i])
  }
  return hash.count - before
}

export function hsetnx(hash: Collection, field: Buffer, value: Buffer): number {
  const table = new MemberTable(hash)
  if (table.get(field) !== undefined) return 0
  table.set(field, value, undefined)
  return 1
}

export function hget(hash: Collection, field: Buffer): Buffer | null {
  return new MemberTable(hash).get(field) ?? null
}

export function hmget(hash: Collection, fields: readonly Buffer[]): (Buffer | null)[] {
  return new MemberTable(hash).getAll(fields).map((value) => value ?? null)
}

export function hgetall(hash: Collection): Reply {
  return hash.scan(['hgetall'], function* () {
    new ReadLimit(TOO_LARGE_ADVICE).take(hash.bytes, 2 * hash.count)
    const all = new StringsReply('map')
    yield* new MemberTable(hash).visitAll((each) => {
      all.add(memberOf(each))
      all.add(valueOfField(each))
    })
    return all.finish()
  })
}

export function hkeys(hash: Collection): Reply {
  return listOf(hash, 'hkeys', memberOf)
}

export function hvals(hash: Collection): Reply {
  return listOf(hash, 'hvals', valueOfField)
}

export function hincrby(hash: Collection, field: Buffer, by: bigint): bigint {
  const table = new MemberTable(hash)
  const before = table.get(field)
  const sum = integerSum(before, by)
  table.set(field, Buffer.from(String(sum)), before)
  return sum
}

export function hincrbyfloat(hash: Collection, field: Buffer, by: LongDouble): Buffer {
  const table = new MemberTable(hash)
  const before = table.get(field)
  const sum = floatSum(before, by)
  table.set(field, sum, before)
  return sum
}

export function hrandfield(
  hash: Collection,
  seed: number,
  count?: number,
  withValues = false,
): Buffer | Buffer[] {
  const picked = pickElements(new MemberTable(hash), count ?? 1, seed)
  if (count === undefined) return memberOf(picked[0]!)
  if (!withValues) return picked.map(memberOf)
  return picked.flatMap((element) => [memberOf(element), valueOfField(element)])
}

function listOf(hash: Collection, name: string, itemOf: (element: Element) => Buffer): Reply {
  return hash.scan([name], function* () {
    const limit = new ReadLimit(TOO_LARGE_ADVICE)
    limit.take(0, hash.count)
    const items = new StringsReply('array')
    yield* new MemberTable(hash).visitAll((element) => {
      const item = itemOf(element)
      limit.take(item.length, 0)
      // Copy the item: a view would keep the whole page in memory, uncounted by the limit.
      items.add(Buffer.from(item))
    })
    return items.finish()
  })
}
