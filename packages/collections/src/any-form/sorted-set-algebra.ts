import { DataType, ITEMS_TYPE_AT, KeyMap } from '@cassiopeia/protocol'
import type { Collection, ScanInput, Steps } from '../large/collection'
import { ReadLimit } from '../large/read-limit'
import { largeSource, type Source } from '../large/sorted-set/sources'
import { runSteps, sortInSteps } from '../large/steps'
import { compareScored, ScoredItems, type ScoredMember } from '../scored-items'
import { smembers } from '../set'

/**
 * Union, intersection and difference of sorted sets. The inputs (sources) may also be plain sets,
 * whose members have the score 1. An intersection or difference visits one source, and looks its
 * members up in the other sources. So only the result must fit into memory.
 */
export type Aggregate = 'sum' | 'min' | 'max'

export interface CombineOptions {
  /** The factor for the scores of each source; 1 by default. */
  readonly weights?: readonly number[]
  /** How to combine the scores of a member that several sources contain. Default: their sum. */
  readonly aggregate?: Aggregate
}

/** A small collection's bytes, undefined for a missing key, or a large collection. */
export type Operand = Buffer | undefined | Collection

/** @returns the members that at least one source contains, sorted. */
export function zunion(
  operands: readonly Operand[],
  options: CombineOptions = {},
): readonly ScoredMember[] {
  const { aggregate = 'sum' } = options
  return collect('zunion', operands, options, function* (sources, add) {
    const all = new KeyMap<Combined>()
    for (const { source, weight } of smallestFirst(sources, options)) {
      yield* source.visitAll((members) => {
        for (const { member, score } of members) {
          const weighted = orZero(score * weight)
          const name = member.toString('latin1')
          const found = all.get(name)
          if (found === undefined) all.set(name, add(member, weighted))
          else found.score = aggregated(found.score, weighted, aggregate)
        }
        return true
      })
    }
  })
}

/** @returns the members that all sources contain, sorted. */
export function zinter(
  operands: readonly Operand[],
  options: CombineOptions = {},
): readonly ScoredMember[] {
  return collect('zinter', operands, options, (sources, add) =>
    forEachCommon(sources, options, (members) => {
      for (const { member, score } of members) add(member, score)
      return true
    }),
  )
}

/** @returns how many members all sources contain, at most `limit`. */
export function zintercard(operands: readonly Operand[], limit: number): number {
  return run(['zintercard', limit], operands, function* (sources) {
    let count = 0
    yield* forEachCommon(sources, {}, (members) => {
      count += members.length
      return count < limit
    })
    return Math.min(count, limit)
  })
}

/** @returns the members that only the first source contains, sorted. */
export function zdiff(operands: readonly Operand[]): readonly ScoredMember[] {
  return collect('zdiff', operands, {}, ([first, ...others], add) =>
    first!.visitAll(function* (members) {
      let left = members
      for (const other of others) {
        const scores = yield* other.scoresOf(left.map(({ member }) => member))
        left = left.filter((_, i) => scores[i] === undefined)
      }
      for (const { member, score } of left) add(member, score)
      return true
    }),
  )
}

interface Combined {
  readonly member: Buffer
  score: number
}

/** Visits the members of the intersection with their combined scores, some at a time. */
function forEachCommon(
  sources: readonly Source[],
  options: CombineOptions,
  visit: (members: readonly ScoredMember[]) => boolean,
): Steps<unknown> {
  const { aggregate = 'sum' } = options
  const [first, ...others] = smallestFirst(sources, options)
  return first!.source.visitAll(function* (members) {
    let left = members.map(({ member, score }) => ({
      member,
      score: orZero(score * first!.weight),
    }))
    for (const { source, weight } of others) {
      const scores = yield* source.scoresOf(left.map(({ member }) => member))
      left = left.filter((each, i) => {
        const score = scores[i]
        if (score === undefined) return false
        each.score = aggregated(each.score, orZero(score * weight), aggregate)
        return true
      })
    }
    return visit(left)
  })
}

/** Orders the sources as Redis does, because a floating-point sum depends on the order. */
function smallestFirst(
  sources: readonly Source[],
  { weights = [] }: CombineOptions,
): { readonly source: Source; readonly weight: number }[] {
  return sources
    .map((source, i) => ({ source, weight: weights[i] ?? 1 }))
    .sort((a, b) => a.source.count - b.source.count)
}

/** Runs `find`, and returns the members that it passed to `add`, sorted. */
function collect(
  name: string,
  operands: readonly Operand[],
  { weights = [], aggregate }: CombineOptions,
  find: (sources: Source[], add: (member: Buffer, score: number) => Combined) => Steps<unknown>,
): readonly ScoredMember[] {
  return run([name, aggregate, weights.length, ...weights], operands, function* (sources, large) {
    const limit =
      large &&
      new ReadLimit('combine smaller sets, or read them in pages with ZSCAN', sources.length)
    const found: Combined[] = []
    yield* find(sources, (member, score) => {
      limit?.take(member.length)
      // Copy the member. It is a slice of a page's buffer, and would keep the whole page in memory,
      // which `limit` does not count.
      found.push({ member: large === undefined ? member : Buffer.from(member), score })
      return found.at(-1)!
    })
    return yield* sortInSteps(large, found, compareScored)
  })
}

/**
 * Runs `steps` on the operands. If any operand is large, the steps run as a `scan` of the first
 * large operand.
 * @throws ReplyError if an operand is neither a sorted set nor a set.
 */
function run<Result>(
  inputs: readonly ScanInput[],
  operands: readonly Operand[],
  steps: (sources: Source[], large: Collection | undefined) => Steps<Result>,
): Result {
  const large = operands.find(isLarge)
  const start = () =>
    steps(
      operands.map((each) => (isLarge(each) ? largeSource(each) : smallSource(each))),
      large,
    )
  return runSteps(large, [...inputs, ...operands], start)
}

function isLarge(operand: Operand): operand is Collection {
  return operand !== undefined && !(operand instanceof Uint8Array)
}

function smallSource(present: Buffer | undefined): Source {
  const members = membersOf(present)
  let scores: Map<string, number> | undefined
  return {
    count: members.length,
    *visitAll(visit) {
      const result = visit(members)
      return typeof result === 'boolean' ? result : yield* result
    },
    *scoresOf(wanted) {
      scores ??= new KeyMap(members.map(({ member, score }) => [member.toString('latin1'), score]))
      return wanted.map((member) => scores!.get(member.toString('latin1')))
    },
  }
}

function aggregated(a: number, b: number, aggregate: Aggregate): number {
  if (aggregate === 'sum') return orZero(a + b)
  return aggregate === 'min' ? Math.min(a, b) : Math.max(a, b)
}

/** Infinity times 0 and infinity minus infinity are 0, as in Redis. */
function orZero(score: number): number {
  return Number.isNaN(score) ? 0 : score
}

/** @throws ReplyError if the value is neither a sorted set nor a set. */
function membersOf(present: Buffer | undefined): readonly ScoredMember[] {
  if (present?.[ITEMS_TYPE_AT] === DataType.set) {
    return smembers(present).map((member) => ({ member, score: 1 }))
  }
  const set = new ScoredItems(present)
  return set.scored(0, set.count)
}
