import { formatScore, KeyMap, refusal } from '@cassiopeia/protocol'
import { distinct } from './arguments'
import type { Change } from './change'
import { type ScanPage, type ScanRequest, scanIndexes } from './scan-items'
import { ScoredItems, type ScoredMember } from './scored-items'
import { type MemberState, type Present, sortedMembersOf } from './sorted-members'

/** Commands on small and large sorted sets, named as in Redis. Ranges: `sorted-set-ranges.ts`. */
export interface AddOptions {
  /** Only adds new members. */
  readonly nx?: boolean
  /** Only changes existing members. */
  readonly xx?: boolean
  /** Changes a score only if the new one is higher. New members are added. */
  readonly gt?: boolean
  /** Changes a score only if the new one is lower. New members are added. */
  readonly lt?: boolean
}

/**
 * @param changed The option CH: the reply also counts members whose score has changed.
 * @returns the number of new members.
 */
export function zadd(
  present: Present,
  entries: readonly ScoredMember[],
  options: AddOptions = {},
  changed = false,
): Change<number> {
  checkOptions(options)
  const set = sortedMembersOf(present)
  const found = set.statesOf(entries.map((entry) => entry.member))
  // If a member is given twice, its second entry sees the result of the first.
  const states = new KeyMap<MemberState>()
  let reply = 0
  entries.forEach(({ member, score }, i) => {
    const name = member.toString('latin1')
    let state = states.get(name)
    if (state === undefined) {
      state = found[i]!
      states.set(name, state)
    }
    const after = scoreAfter(state.score, score, options)
    if (after === undefined || after === state.score) return
    if (state.score === undefined || changed) reply += 1
    state.score = after
  })
  return { next: set.update([...states.values()]), reply }
}

/**
 * ZADD with INCR.
 * @returns the new score; null if the options forbid the change.
 */
export function zaddincr(
  present: Present,
  { member, score: by }: ScoredMember,
  options: AddOptions = {},
): Change<number | null> {
  checkOptions(options)
  const set = sortedMembersOf(present)
  const state = set.statesOf([member])[0]!
  const after = scoreAfter(state.score, (state.score ?? 0) + by, options)
  if (after === undefined) return { next: undefined, reply: null }
  state.score = after
  return { next: set.update([state]), reply: after }
}

/** @returns the new score. */
export function zincrby(present: Present, by: number, member: Buffer): Change<number> {
  return zaddincr(present, { member, score: by }) as Change<number>
}

/** @returns how many were removed. */
export function zrem(present: Present, members: readonly Buffer[]): Change<number> {
  const set = sortedMembersOf(present)
  const states = set
    .statesOf(distinct(members).map((index) => members[index]!))
    .filter((state) => state.score !== undefined)
  for (const state of states) state.score = undefined
  return { next: set.update(states), reply: states.length }
}

export function zscore(present: Present, member: Buffer): number | null {
  return zmscore(present, [member])[0]!
}

export function zmscore(present: Present, members: readonly Buffer[]): (number | null)[] {
  const states = sortedMembersOf(present).statesOf(members)
  return states.map(({ score }) => score ?? null)
}

export function zcard(present: Present): number {
  return sortedMembersOf(present).count
}

/** @returns how many members come before this one; null if there is no such member. */
export function zrank(present: Present, member: Buffer): number | null {
  const index = sortedMembersOf(present).indexOf(member)
  return index < 0 ? null : index
}

/** @returns how many members come after this one; null if there is no such member. */
export function zrevrank(present: Present, member: Buffer): number | null {
  const set = sortedMembersOf(present)
  const index = set.indexOf(member)
  return index < 0 ? null : set.count - 1 - index
}

/** Scans a small sorted set. Members and their scores alternate. */
export function zscan(present: Buffer | undefined, request: ScanRequest): ScanPage {
  const set = new ScoredItems(present)
  const members = set.scored(0, set.count)
  const { next, indexes } = scanIndexes(set.count, (index) => members[index]!.member, request)
  const items = indexes.flatMap((index) => {
    const { member, score } = members[index]!
    return [member, Buffer.from(formatScore(score))]
  })
  return { next, items }
}

/** @throws ReplyError for options that exclude each other. */
export function checkOptions({ nx, xx, gt, lt }: AddOptions): void {
  if (nx && xx) throw refusal('XX and NX options at the same time are not compatible')
  if ((nx && (gt || lt)) || (gt && lt)) {
    throw refusal('GT, LT, and/or NX options at the same time are not compatible')
  }
}

/** @returns the member's new score; undefined if the options forbid the change. */
function scoreAfter(
  before: number | undefined,
  score: number,
  { nx, xx, gt, lt }: AddOptions,
): number | undefined {
  if (before === undefined ? xx : nx) return undefined
  if (Number.isNaN(score)) throw refusal('resulting score is not a number (NaN)')
  if (before !== undefined && ((gt && score <= before) || (lt && score >= before))) return undefined
  return score
}
