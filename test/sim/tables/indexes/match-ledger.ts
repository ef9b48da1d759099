/**
 * Judges which rows a query returns, from calls and answers alone.
 *
 * A field may show the newest write that the query must see, or any write with at least that
 * timestamp that has begun and has not failed. A row must be returned if it matches with all these
 * values. A returned row must have such values, and match.
 *
 * While writes pause, plain reads at ALL come before and after some queries. A row that is the same
 * in both has only those values, so the queries must equal a filter over the plain read.
 *
 * `RowLedger` cannot do this: it needs values and timestamps that no two writes share.
 */
import { FAR_CLOCKS_MS, SKEW_MAX_MS } from '../../faults'
import { type Call, inWords } from '../cql-client'
import { SPENT_AFTER_MS } from '../rows'
import type { Stage } from '../stage'
import { FIELDS, NUMBERS, type Query, type Row, rowOf, TTL_SECONDS, type Write } from './statements'

/** This long after its write, a value has expired by every clock. */
const EXPIRED_MS = (TTL_SECONDS + 1) * 1_000 + 2 * (FAR_CLOCKS_MS + 2 * SKEW_MAX_MS)

interface Version {
  readonly call: Call
  readonly timestamp: bigint
  readonly value: number | null
  readonly expires: boolean
}

export interface Answer {
  readonly query: Query
  readonly call: Call
  /** The plain reads before and after the query, if writes have paused. */
  readonly between?: readonly [Call, Call]
}

/** Returns the values that a field of one row may show. */
type Possible = (field: string) => readonly (number | null)[]

export class MatchLedger {
  readonly answers: Answer[] = []
  readonly truncations: Call[] = []
  private readonly versions = new Map<string, Version[]>()

  constructor(
    private readonly stage: Stage,
    private readonly partitions: readonly number[],
  ) {}

  noteWrite(call: Call, timestamp: bigint, write: Write): void {
    const { p, rows, fields, cleared = [], expires } = write
    for (const c of call.outcome === 'fail' ? [] : rows) {
      for (const [field, value] of Object.entries(fields)) {
        this.versionsOf({ p, c }, field).push({ call, timestamp, value, expires })
      }
      const clear = { call, timestamp: timestamp - 1n, value: null, expires: false }
      for (const field of cleared) this.versionsOf({ p, c }, field).push(clear)
    }
  }

  judge(): void {
    const keys = this.partitions.flatMap((p) => NUMBERS.map((c) => ({ p, c })))
    for (const answer of this.answers.filter(({ call }) => call.outcome === 'ok')) {
      const { query, call } = answer
      const rows = call.rows.map(rowOf)
      const wrong = (rule: string, what: string) =>
        this.stage.scene.wrong(rule, `${what} in ${inWords(call)}, pages of ${call.pageSizes}`)
      const isSorted = rows.every((row, at) => at === 0 || precedes(query, rows[at - 1]!, row))
      if (!isSorted || rows.length > query.limit) wrong('row-order', `${rows.map(nameOf)}`)
      for (const row of rows.filter((each) => !matches(query, (field) => [each[field]!]))) {
        wrong('index-surplus', `${JSON.stringify(row)} does not match`)
      }
      for (const key of keys) {
        const fault = faultOf(query, rows, key, (field) => this.valuesOf(key, field, call))
        if (fault !== undefined) wrong(rows.some(hasKey(key)) ? 'stale-row' : 'index-miss', fault)
        const plain = this.restingRow(key, answer)
        if (plain === undefined) continue
        this.stage.count('cql index rowsCompared')
        const difference = faultOf(query, rows, key, (field) => [plain[field] ?? null])
        if (difference !== undefined) wrong('index-differs', difference)
      }
    }
  }

  /** Returns the row as both plain reads have it; undefined if the query may see it otherwise. */
  private restingRow(key: Row, { call, between }: Answer): Row | undefined {
    if (between === undefined) return undefined
    const [before, after] = between.map(({ rows }) => rows.find(hasKey(key)))
    const [row, later] = [before, after].map((it) => (it ? { ...rowOf(it), marker: 0 } : key))
    const mayExpire = (version: Version) =>
      version.expires && between[0].answeredMs < version.call.completeMs + EXPIRED_MS
    const isExpiring = [...FIELDS, 's'].some((it) => this.visibleTo(key, it, call).some(mayExpire))
    const isRestored = call.answeredMs > call.completeMs
    const isSeen = isRestored || this.stage.mustSee(between[0], call)
    return isSeen && !isExpiring && JSON.stringify(row) === JSON.stringify(later) ? row : undefined
  }

  private valuesOf(key: Row, field: string, read: Call): (number | null)[] {
    if (field in key) return [key[field]!]
    const versions = this.visibleTo(key, field, read)
    const isDue = versions.some(({ call }) => this.isDue(call, read))
    const mayBeNull = !isDue || versions.some(({ expires }) => expires)
    return [...new Set([...versions.map(({ value }) => value), ...(mayBeNull ? [null] : [])])]
  }

  private visibleTo(key: Row, field: string, read: Call): Version[] {
    const begun = this.versionsOf(key, field).filter(({ call }) => call.invokeMs < read.completeMs)
    let lowest = 0n
    for (const { call, timestamp } of begun.toReversed()) {
      if (timestamp > lowest && this.isDue(call, read)) lowest = timestamp
    }
    // Once the sweep has removed a delete, a late write shows whatever its timestamp is.
    const deletes = begun.filter(
      (it) => it.timestamp >= lowest && (it.value === null || it.expires),
    )
    const sweptMs = Math.min(...deletes.map(({ call }) => call.invokeMs)) + SPENT_AFTER_MS
    return begun.filter(
      ({ call, timestamp }) =>
        timestamp >= lowest || (call.outcome === 'ok' ? call : read).completeMs > sweptMs,
    )
  }

  private isDue(write: Call, read: Call): boolean {
    const mayRemove = ({ outcome, warnings, invokeMs, completeMs }: Call) => {
      const isEarlier = outcome === 'ok' && warnings.length === 0 && completeMs < write.invokeMs
      return outcome !== 'fail' && invokeMs < read.completeMs && !isEarlier
    }
    return this.stage.mustSee(write, read) && !this.truncations.some(mayRemove)
  }

  private versionsOf(key: Row, field: string): Version[] {
    const name = field === 's' ? `${key.p}` : `${nameOf(key)} ${field}`
    if (!this.versions.has(name)) this.versions.set(name, [])
    return this.versions.get(name)!
  }
}

/** Says what is wrong with one row of the table in an answer, if anything. */
function faultOf(query: Query, rows: Row[], key: Row, possible: Possible): string | undefined {
  const returned = rows.filter(hasKey(key))
  const own = [...FIELDS, 'marker']
  for (const [field, value] of returned.flatMap((row) => Object.entries(row))) {
    if (possible(field).includes(value)) continue
    return `${field} of ${nameOf(key)} is ${value}, and not ${JSON.stringify(possible(field))},`
  }
  if (returned.length > 0) {
    const mayExist = own.some((field) => possible(field).some((value) => value !== null))
    return mayExist ? undefined : `the deleted row ${nameOf(key)} is`
  }
  if (!matches(query, possible) || own.every((it) => possible(it).includes(null))) return undefined
  const [row, ...others] = possible('a').map((a) => ({ ...key, a }))
  // A row that moves within a view may pass the cursor.
  const mayMove = others.some((it) => precedes(query, it, row!) || precedes(query, row!, it))
  const isBeyondLimit = rows.length === query.limit && precedes(query, rows.at(-1)!, row!)
  return mayMove || isBeyondLimit ? undefined : `${nameOf(key)} is missing`
}

/** Whether a row matches, whichever of the possible values it has. */
function matches({ conditions }: Query, possible: Possible): boolean {
  return conditions.every(({ fields, passes }) =>
    fields.some((field) => possible(field).every((value) => value !== null && passes(value))),
  )
}

function precedes({ rankOf }: Query, first: Row, second: Row): boolean {
  const others = rankOf(second)
  const differences = rankOf(first).map((rank, at) => rank - others[at]!)
  return (differences.find((difference) => difference !== 0) ?? 0) < 0
}

function hasKey({ p, c }: Row): (row: Record<string, unknown>) => boolean {
  return (row) => row.p === p && row.c === c
}

function nameOf({ p, c }: Row): string {
  return `${p}/${c}`
}
