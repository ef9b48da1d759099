/** The known differences in the matrix of absent values. docs/reference/cql.md lists them. */
import { CqlErrorCode } from '@cassiopeia/cql'

/** A case with both results of `outcomeOf`. */
export interface Compared {
  readonly type: string
  readonly position: string
  readonly absent: string
  readonly cassandra: string
  readonly ours: string
}

/** The types that have an empty value, though no driver makes one. */
const NUMBER_LIKE = /^((big|var)?int|float|double|decimal|boolean|inet|(time)?uuid|timestamp)$/
const NEVER_EMPTY = /^(smallint|tinyint|date|time|duration)$|list<|set<|map<|vector</

/** A difference is known if it matches all patterns of an entry. */
const KNOWN: readonly Partial<Record<keyof Compared, RegExp>>[] = [
  // Cassandra turns an empty number in a bound list into null.
  { type: NUMBER_LIKE, position: /(IN|[lf] =|l -) \?\[/, absent: /bound empty/ },
  // Cassandra ends a filter's `IN` at a null.
  {
    position: /v IN \(\$, @\) ALLOW/,
    absent: /^(bound )?null/,
    cassandra: /^$/,
    ours: /^\(0+3\)$/,
  },
  // Cassandra takes an unset value for an empty one.
  { position: /IF .*(CONTAINS|m\[\$)|v IN \(.*ALLOW/, absent: /unset/, ours: /^!.*unset/ },
  { position: /^SELECT \(~\)/, absent: /unset/, cassandra: /^\(\)$/, ours: /^\(-\)$/ },
  // Cassandra lets null into some bound lists.
  { position: /([lf] =|l -) \?\[/, absent: /bound null/, ours: /^!.*inside collections/ },
  // Cassandra takes a tuple of no bytes as no restriction.
  { position: /AND \(c\)/, absent: /bound empty/, ours: /^!.*null value/ },
  // Cassandra does not check these values, and stores what it refuses elsewhere.
  { type: NEVER_EMPTY, position: /""|u = \{a|\(c\) >=/, cassandra: /^(?!!)/, ours: /^!/ },
  { type: /duration/, position: /""/, ours: /000000/ },
  // Only Cassandra refuses these.
  {
    cassandra: /bind variables are not supported|null is not supported inside vectors/,
    ours: /^\(/,
  },
  { type: /varint/, position: /""/, cassandra: /^!/, ours: /^\(/ },
]

/** Where Cassandra fails with an exception of Java, there is no right answer. */
const EXCEPTIONS: readonly unknown[] = [
  CqlErrorCode.server,
  CqlErrorCode.readFailure,
  CqlErrorCode.writeFailure,
]

function codeOf(outcome: string): number | undefined {
  return outcome.startsWith('!') ? Number.parseInt(outcome.slice(1), 10) : undefined
}

export function isTolerated(pair: Compared): boolean {
  const [theirs, ours] = [pair.cassandra, pair.ours].map((outcome) => codeOf(outcome) ?? outcome)
  if (EXCEPTIONS.includes(ours)) return false
  if (ours === theirs || EXCEPTIONS.includes(theirs)) return true
  return KNOWN.some((known) =>
    Object.entries(known).every(([name, pattern]) => pattern.test(pair[name as keyof Compared])),
  )
}
