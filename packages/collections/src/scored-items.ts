import { DataType, KeyMap } from '@cassiopeia/protocol'
import { fault, Items } from './items'

export interface ScoredMember {
  readonly member: Buffer
  readonly score: number
}

/** Each item begins with the member's score, a float64. */
const SCORE_BYTES = 8
/** `indexesOf` looks for this many members or more in one pass, instead of one by one. */
const TOGETHER_MIN = 16

/** The items of a sorted set, sorted by score, then by member. */
export class ScoredItems extends Items {
  constructor(present: Buffer | undefined) {
    super(DataType.sortedSet, present)
  }

  scoreOf(index: number): number {
    const start = this.startOf(index)
    if (this.startOf(index + 1) - start < SCORE_BYTES) throw fault('member without a score')
    const score = this.bytes.readDoubleBE(start)
    if (Number.isNaN(score)) throw fault('score is not a number')
    return score
  }

  memberOf(index: number): Buffer {
    return this.at(index, SCORE_BYTES)
  }

  compareMember(index: number, member: Buffer): number {
    return this.compare(index, member, SCORE_BYTES)
  }

  /** Returns the members with indexes in [from, to), with their scores. */
  scored(from: number, to: number): ScoredMember[] {
    const found: ScoredMember[] = []
    for (let i = from; i < to; i += 1) {
      found.push({ member: this.memberOf(i), score: this.scoreOf(i) })
    }
    return found
  }

  /**
   * Searches linearly, because the items are sorted by score and not by member.
   * @returns -1 if there is no such member.
   */
  indexOf(member: Buffer): number {
    const { bytes, count, dataAt } = this
    const size = SCORE_BYTES + member.length
    const last = member[member.length - 1]
    for (let i = 0, start = 0; i < count; i += 1) {
      const end = this.endOf(i)
      // Most members differ in their length or in their last byte.
      const isAlike =
        end - start === size && (last === undefined || bytes[dataAt + end - 1] === last)
      if (isAlike && this.equals(i, member, SCORE_BYTES)) return i
      start = end
    }
    return -1
  }

  indexesOf(members: readonly Buffer[]): number[] {
    if (members.length < TOGETHER_MIN) return members.map((member) => this.indexOf(member))
    const names = members.map((member) => member.toString('latin1'))
    const indexes = new KeyMap(names.map((name) => [name, -1]))
    for (let i = 0; i < this.count; i += 1) {
      const start = this.startOf(i) + SCORE_BYTES
      const name = this.bytes.toString('latin1', start, this.startOf(i + 1))
      if (indexes.has(name)) indexes.set(name, i)
    }
    return names.map((name) => indexes.get(name)!)
  }

  /** Returns the first index where `isPast` is true. `isPast` must stay true for later indexes. */
  firstWhere(isPast: (index: number) => boolean): number {
    let low = 0
    let high = this.count
    while (low < high) {
      const middle = (low + high) >>> 1
      if (isPast(middle)) high = middle
      else low = middle + 1
    }
    return low
  }

  /** Returns the index at which a member with this score must be inserted. */
  insertionIndexOf({ member, score }: ScoredMember): number {
    return this.firstWhere((index) => {
      const found = this.scoreOf(index)
      return found === score ? this.compareMember(index, member) > 0 : found > score
    })
  }
}

/** Compares by score, then by the member's bytes. */
export function compareScored(a: ScoredMember, b: ScoredMember): number {
  if (a.score === b.score) return Buffer.compare(a.member, b.member)
  return a.score < b.score ? -1 : 1
}

export function scoredItem({ member, score }: ScoredMember): Buffer {
  const item = Buffer.allocUnsafe(SCORE_BYTES + member.length)
  // Adding 0 turns -0 into 0, so that equal scores have equal bytes.
  item.writeDoubleBE(score + 0)
  item.set(member, SCORE_BYTES)
  return item
}
