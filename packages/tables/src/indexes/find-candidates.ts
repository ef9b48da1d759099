import {
  BEHIND_SUFFIX,
  type Candidates,
  type CandidatesAnswer,
  type CandidatesRequest,
  cutTerm,
  type Predicate,
  type TermBound,
  WILDCARD,
  wholeTokenOf,
} from '@cassiopeia/cql'
import { afterPrefix } from '@cassiopeia/protocol'
import type { LookUp } from './look-up'
import type { StoredIndex } from './stored-index'
import { rowOfPosting, type Visitor } from './walk'

/** The candidates of one answer, of all its predicates together. They take at most 2 MiB. */
const CANDIDATES_MAX = 4_096

/** Answers a coordinator. @returns null if none of the indexes is built. */
export async function findCandidates(
  lookUp: LookUp,
  request: CandidatesRequest,
): Promise<CandidatesAnswer | null> {
  const answer: (Candidates | null)[] = []
  for (const predicate of request.predicates) {
    const index = lookUp.index(predicate.index)
    answer.push(index === undefined ? null : await candidatesOf(lookUp, index, predicate, request))
  }
  return lookUp.used.length > 0 ? answer : null
}

/**
 * The postings of one term are in the order of their rows, so a walk may end after the first ones.
 * Those of a range of terms are not, so all must be read.
 * @returns null if a range has more postings than the budget.
 */
async function candidatesOf(
  lookUp: LookUp,
  index: StoredIndex,
  predicate: Predicate,
  { from, to, budget, predicates }: CandidatesRequest,
): Promise<Candidates | null> {
  const rowsMax = Math.min(budget, Math.ceil(CANDIDATES_MAX / predicates.length))
  const found = new FirstRows(from, to, rowsMax)
  const spansOf = (term: Buffer) => {
    let count = 0
    const visit: Visitor = (cells, at) => found.add(rowOfPosting(cells, at)) && ++count <= rowsMax
    const between = (low: string, high: string) => {
      return { lower: index.keyOf(term, low), upper: index.keyOf(term, high), visit }
    }
    const { whole } = found
    return [...(whole < from ? [between(whole, whole + BEHIND_SUFFIX)] : []), between(from, to)]
  }
  const spans: Parameters<LookUp['walk']>[1][number][] = index.hasWildcards ? spansOf(WILDCARD) : []
  const term = onlyTermOf(index, predicate)
  if (term !== undefined) {
    spans.push(...spansOf(term))
  } else {
    spans.push({
      ...spanOfRange(index, predicate),
      visit: (cells, at) => {
        found.add(rowOfPosting(cells, at))
        return true
      },
      budget,
    })
  }
  return (await lookUp.walk(index, spans, budget + 1)) ? found.finish() : null
}

/** Returns the term of an equality as the index stores it; undefined for a range. */
export function onlyTermOf(index: StoredIndex, { lower, upper }: Predicate): Buffer | undefined {
  const isEquality = lower?.isInclusive && upper?.isInclusive && lower.term.equals(upper.term)
  return isEquality ? cutTerm(lower.term, index.limits.termBytesMax) : undefined
}

export function spanOfRange(
  index: StoredIndex,
  { lower, upper }: Predicate,
): { lower: Buffer; upper: Buffer } {
  const { termBytesMax } = index.limits
  /** A term that may have been cut stands for values on both sides of its bound. */
  const keyOf = ({ term, isInclusive }: TermBound, isUpper: boolean): Buffer => {
    const key = index.keyOf(cutTerm(term, termBytesMax))
    return (isInclusive || term.length >= termBytesMax) === isUpper ? afterPrefix(key)! : key
  }
  return {
    lower: lower ? keyOf(lower, false) : afterPrefix(index.keyOf(WILDCARD))!,
    upper: upper ? keyOf(upper, true) : afterPrefix(index.prefix)!,
  }
}

/** Keeps the lowest candidates within two bounds. */
class FirstRows {
  /** This candidate may lie below the lower bound, and still name rows above it. */
  readonly whole: string
  private rows: string[] = []

  constructor(
    private readonly from: string,
    private frontier: string,
    private readonly rowsMax: number,
  ) {
    this.whole = wholeTokenOf(from)
  }

  /** @returns false if the row and all higher ones are not needed. */
  add(row: string): boolean {
    if (row >= this.frontier) return false
    if (row >= this.from || row === this.whole) this.rows.push(row)
    if (this.rows.length > 2 * this.rowsMax) this.finish()
    return true
  }

  finish(): Candidates {
    this.rows = this.rows.sort().filter((row, at, all) => at === 0 || row !== all[at - 1])
    this.frontier = this.rows.splice(this.rowsMax)[0] ?? this.frontier
    return { rows: this.rows, frontier: this.frontier }
  }
}
