import type { RespReply as Reply } from '@cassiopeia/protocol'
import { distinct } from '../arguments'
import type { Collection, Steps } from './collection'
import { pickElements } from './member-picks'
import { MemberTable, memberOf, NOTHING } from './member-table'
import { ReadLimit } from './read-limit'
import { StringsReply } from './strings-reply'

/** Large sets. Arguments and replies are as for the small sets in `../set.ts`. */

export function sadd(set: Collection, members: readonly Buffer[]): number {
  const table = new MemberTable(set)
  const unique = distinct(members).map((index) => members[index]!)
  const present = table.getAll(unique)
  const before = set.count
  for (const [i, member] of unique.entries()) table.set(member, NOTHING, present[i])
  return set.count - before
}

/** SREM, and HDEL of a large hash. @returns how many of the members existed. */
export function removeMembers(collection: Collection, members: readonly Buffer[]): number {
  const table = new MemberTable(collection)
  const unique = distinct(members).map((index) => members[index]!)
  const present = table.getAll(unique)
  const existing = unique.filter((_, i) => present[i] !== undefined)
  table.remove(
    existing,
    present.reduce((sum, data) => sum + (data?.length ?? 0), 0),
  )
  return existing.length
}

export function smembers(set: Collection): Reply {
  return set.scan(['smembers'], function* () {
    new ReadLimit('read the set in pages with SSCAN').take(set.bytes, set.count)
    const members = new StringsReply('set')
    yield* forEachMember(set, (member) => members.add(member))
    return members.finish()
  })
}

/** Visits all members of a set. Runs inside `Collection.scan`. */
export function forEachMember(set: Collection, visit: (member: Buffer) => void): Steps<void> {
  return new MemberTable(set).visitAll((element) => visit(memberOf(element)))
}

/** SISMEMBER, and HEXISTS of a large hash. */
export function isMember(collection: Collection, member: Buffer): number {
  return new MemberTable(collection).get(member) === undefined ? 0 : 1
}

export function smismember(set: Collection, members: readonly Buffer[]): number[] {
  return new MemberTable(set).getAll(members).map((data) => (data === undefined ? 0 : 1))
}

export function spop(set: Collection, seed: number, count?: number): Buffer | Buffer[] {
  const table = new MemberTable(set)
  const members = pickElements(table, count ?? 1, seed).map(memberOf)
  table.remove(members)
  return count === undefined ? members[0]! : members
}

export function srandmember(set: Collection, seed: number, count?: number): Buffer | Buffer[] {
  const members = pickElements(new MemberTable(set), count ?? 1, seed).map(memberOf)
  return count === undefined ? members[0]! : members
}
