/**
 * A *candidate* is the row of a posting, as Latin-1, so candidates sort as scans read rows.
 *
 * For each predicate, the answers of the replicas are united. Only then are the predicates
 * intersected. Proof that no row is missed: if the merged row satisfies a predicate, the winning
 * value lies in a cell of some asked replica, and that replica has the cell's posting. Replicas
 * must not intersect, because each may hold the winning value of only one column.
 */

export const TOKEN_BYTES = 8
export const WHOLE_TOKEN_BYTES: number = TOKEN_BYTES + 2
/** A row or a token with this suffix sorts behind its own postings, and before the next ones. */
export const BEHIND_SUFFIX = '\xff\xff'

export interface TermBound {
  readonly term: Buffer
  readonly isInclusive: boolean
}

export interface Predicate {
  /** `DefinedIndex.id`. */
  readonly index: string
  readonly lower: TermBound | null
  readonly upper: TermBound | null
}

/** Asks for the first candidates from `from` to below `to`, and for the whole token of `from`. */
export interface CandidatesRequest {
  readonly kind: 'candidates'
  readonly predicates: readonly Predicate[]
  readonly from: string
  readonly to: string
  /** A replica declines a range of terms that has more postings. */
  readonly budget: number
}

export interface Candidates {
  /** Sorted and distinct. */
  readonly rows: readonly string[]
  /** The rows are complete below this bound. */
  readonly frontier: string
}

/** One item for each predicate; null if the replica has declined it. */
export type CandidatesAnswer = readonly (Candidates | null)[]

export function isWholeToken(candidate: string): boolean {
  return candidate.length === WHOLE_TOKEN_BYTES
}

export function wholeTokenOf(candidate: string): string {
  return `${candidate.slice(0, TOKEN_BYTES)}\0\0`
}

/** @returns undefined if each predicate was declined by some replica. */
export function mergeCandidates(answers: readonly CandidatesAnswer[]): Candidates | undefined {
  const unions = answers[0]!.flatMap((_, at) => unite(answers.map((each) => each[at] ?? null)))
  if (unions.length === 0) return undefined
  const mayMatch = (candidate: string): boolean => {
    const whole = wholeTokenOf(candidate)
    const last = whole === candidate ? candidate.slice(0, TOKEN_BYTES) + BEHIND_SUFFIX : candidate
    return unions.every(
      ({ rows, frontier }) => rows.has(candidate) || rows.has(whole) || last >= frontier,
    )
  }
  const kept = new Set(unions.flatMap(({ rows }) => [...rows].filter(mayMatch)))
  return {
    rows: [...kept].filter((row) => isWholeToken(row) || !kept.has(wholeTokenOf(row))).sort(),
    frontier: unions
      .map(({ frontier }) => frontier)
      .sort()
      .at(-1)!,
  }
}

function unite(lists: CandidatesAnswer): { rows: Set<string>; frontier: string }[] {
  if (!lists.every((list) => list !== null)) return []
  const frontier = lists.map((list) => list.frontier).sort()[0]!
  const rows = new Set(lists.flatMap((list) => list.rows.filter((row) => row < frontier)))
  return [{ rows, frontier }]
}
