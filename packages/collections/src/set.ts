import { DataType } from '@cassiopeia/protocol'
import { checkCount, distinct } from './arguments'
import { type Change, change } from './change'
import { Items } from './items'
import { pick, pickCounted, pickDistinct, type Unit } from './picks'
import { type ScanPage, type ScanRequest, scanItems } from './scan-items'

/**
 * Commands on small sets, named as in Redis. `present` is the key's value, if the key exists. The
 * stored items are the members, sorted by their bytes.
 */
const open = (present: Buffer | undefined) => new Items(DataType.set, present)

/** @returns the number of new members. */
export function sadd(present: Buffer | undefined, members: readonly Buffer[]): Change<number> {
  const set = open(present)
  const edits = distinct(members).flatMap((index) => {
    const at = set.find(members[index]!)
    return at >= 0 ? [] : [{ at: ~at, removed: 0, added: [members[index]!] }]
  })
  return change(set, edits, edits.length)
}

/** @returns how many were removed. */
export function srem(present: Buffer | undefined, members: readonly Buffer[]): Change<number> {
  const set = open(present)
  const indexes = distinct(members).map((index) => set.find(members[index]!))
  return remove(
    set,
    indexes.filter((index) => index >= 0),
  )
}

export function smembers(present: Buffer | undefined): Buffer[] {
  return open(present).slice()
}

export function sismember(present: Buffer | undefined, member: Buffer): number {
  return open(present).find(member) >= 0 ? 1 : 0
}

export function smismember(present: Buffer | undefined, members: readonly Buffer[]): number[] {
  const set = open(present)
  return members.map((member) => (set.find(member) >= 0 ? 1 : 0))
}

export function scard(present: Buffer | undefined): number {
  return open(present).count
}

/** @returns one member or null; an array if there is a count. */
export function spop(
  present: Buffer | undefined,
  unit: Unit,
  count?: number,
): Change<Buffer | null | Buffer[]> {
  checkCount(count)
  const set = open(present)
  const indexes = pickDistinct(set.count, count ?? 1, unit)
  const members = indexes.map((index) => set.at(index))
  return { ...remove(set, indexes), reply: count === undefined ? (members[0] ?? null) : members }
}

/**
 * @param count If negative, returns exactly `-count` members, which may repeat.
 * @returns one member or null; an array if there is a count.
 */
export function srandmember(
  present: Buffer | undefined,
  unit: Unit,
  count?: number,
): Buffer | null | Buffer[] {
  const set = open(present)
  if (count !== undefined) {
    return pickCounted(set.count, count, unit).map((index) => set.at(index))
  }
  return set.count === 0 ? null : set.at(pick(set.count, unit))
}

export function sscan(present: Buffer | undefined, request: ScanRequest): ScanPage {
  return scanItems(open(present), 1, request)
}

function remove(set: Items, indexes: readonly number[]): Change<number> {
  const edits = indexes.map((at) => ({ at, removed: 1, added: [] }))
  return change(set, edits, edits.length)
}
