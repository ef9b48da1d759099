import { invalid } from '../../common/errors'
import type { Table } from '../../schema'
import type { Term } from '../../syntax'
import { type Bindings, prepareTerm, type TermScope } from '../../terms'
import { NATIVE } from '../../types'

/** Cassandra's limit: twenty years. */
const TTL_SECONDS_MAX = 20 * 365 * 24 * 60 * 60
/** Cassandra keeps this timestamp for "none". */
const NO_TIMESTAMP = -(2n ** 63n)

/** Returns the timestamp of a write. `fallback` applies if the marker is not set. */
export type TimestampOf = (bindings: Bindings, fallback: bigint) => bigint

export function prepareTimestamp(
  term: Term,
  { keyspace, name: table }: Pick<Table, 'keyspace' | 'name'>,
  scope: TermScope,
): TimestampOf {
  const receiver = { keyspace, table, name: '[timestamp]', type: NATIVE.bigint }
  const given = prepareTerm(term, receiver, scope)
  return (bindings, fallback) => {
    const value = given(bindings)
    if (value === undefined) return fallback
    if (value === null || value.length === 0) throw invalid('Invalid null value of timestamp')
    const timestamp = value.readBigInt64BE(0)
    if (timestamp !== NO_TIMESTAMP) return timestamp
    throw invalid(`Out of bound timestamp, must be in [${NO_TIMESTAMP + 1n}, ${~NO_TIMESTAMP}]`)
  }
}

/**
 * Returns a function that computes `Entry.expiry`. A marker that is not set stands for the table's
 * default. Null and 0 mean that the values never expire.
 */
export function prepareExpiry(
  term: Term | undefined,
  table: Table,
  scope: TermScope,
): (bindings: Bindings) => number {
  const { keyspace, name, defaultTtlSeconds } = table
  if (term === undefined) return (bindings) => expiryAfter(defaultTtlSeconds, bindings)
  const given = prepareTerm(term, { keyspace, table: name, name: '[ttl]', type: NATIVE.int }, scope)
  return (bindings) => {
    const value = given(bindings)
    if (value === undefined) return expiryAfter(defaultTtlSeconds, bindings)
    const seconds = value === null || value.length === 0 ? 0 : value.readInt32BE(0)
    if (seconds < 0) throw invalid(`A TTL must be greater or equal to 0, but was ${seconds}`)
    if (seconds > TTL_SECONDS_MAX) {
      throw invalid(`ttl is too large. requested (${seconds}) maximum (${TTL_SECONDS_MAX})`)
    }
    return expiryAfter(seconds, bindings)
  }
}

function expiryAfter(seconds: number, { wallMs, ttlClockMs = wallMs }: Bindings): number {
  return seconds === 0 ? 0 : Math.floor(ttlClockMs / 1000) + seconds
}
