import { CassioError, type WireError } from '../common/errors'
import { pack, unpack } from '../values/message-pack'
import { CONTROL_METHODS } from './methods'
import type { SqlSubscribeParams } from './sql-calls'

/**
 * SQL in the native protocol. `sql-calls.ts` has the requests and answers themselves.
 *
 * | call             | params                | answer                                      |
 * | ---------------- | --------------------- | ------------------------------------------- |
 * | sql-query        | `SqlQueryParams`      | `PackedSql`: `SqlQueryAnswer`, and its rows |
 * | sql-write        | `SqlWriteParams`      | `PackedSql`: `SqlWriteAnswer`               |
 * | sql-schema       | `SqlTerms`            | `PackedSql`: `SqlSchemaAnswer`              |
 * | sql-plan-schema  | `SqlSchemaParams`     | `PackedSql`: `SqlSchemaPlan`                |
 * | sql-apply-schema | `SqlSchemaParams`     | `PackedSql`: `SqlSchemaPlan`                |
 * | sql-state        | none                  | `PackedSql`: `SqlState`                     |
 * | sql-changes      | `SqlChangesParams`    | `SqlChangesAnswer`                          |
 * | sql-subscribe    | `SqlFeedSubscription` | null; the events come by 'sql-changes'      |
 * | sql-unsubscribe  | `SqlFeedTarget`        | null                                        |
 *
 * All subscriptions of a client share one **feed**, so one waiting call serves any number of them.
 * A feed belongs to its connection. After any failure the client begins another one.
 */
export type SqlMethod = Extract<(typeof CONTROL_METHODS)[number], `sql-${string}`>

export function isSqlMethod(method: string): method is SqlMethod {
  return method.startsWith('sql-') && (CONTROL_METHODS as readonly string[]).includes(method)
}

export interface SqlChangesParams {
  /** The feed's id, which the client chooses. */
  readonly feed: string
  /** How many answers the client has had. 0 opens the feed, and is answered immediately. */
  readonly answered: number
  /** The node answers after this time even without events. */
  readonly waitMs: number
}

export interface SqlChangesAnswer {
  /** The events in order, each with its subscription's number. An error ends a subscription. */
  readonly events: readonly (readonly [number: number, event: PackedSql | WireError])[]
  /** How long the node has been unable to follow the cluster's changes. */
  readonly staleMs: number
}

export interface SqlFeedTarget {
  readonly feed: string
  /** Names a subscription within its feed. Absent: the whole feed. */
  readonly number?: number
}

export type SqlFeedSubscription = Required<SqlFeedTarget> & SqlSubscribeParams

/**
 * An answer or event, encoded by the SQL thread so that the node's event loop only has to copy it.
 * The first buffer is the MessagePack of everything but the rows; the others hold lists of rows. A
 * single MessagePack value could have more elements than the decoder allows (`ELEMENTS_MAX`).
 */
export type PackedSql = readonly Buffer[]

/** A packed answer must fit into a frame. */
const PACKED_BYTES_MAX = 15 * 1024 * 1024
const PART_VALUES_MAX = 100_000

/** @throws CassioError CASSIO_REFUSED if it is too large. */
export function packSql(head: object, rows: readonly (readonly unknown[])[] = []): PackedSql {
  const parts = [pack(head)]
  const step = Math.ceil(PART_VALUES_MAX / (rows[0]?.length || 1))
  let bytes = parts[0]!.length
  for (let at = 0; at < rows.length && bytes <= PACKED_BYTES_MAX; at += step) {
    parts.push(pack(rows.slice(at, at + step)))
    bytes += parts.at(-1)!.length
  }
  if (bytes <= PACKED_BYTES_MAX) return parts
  const message = `the result has more than ${PACKED_BYTES_MAX} bytes, in ${rows.length} rows`
  const advice = 'Select fewer rows or columns, or use client.sql.view().'
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}

/** @throws RangeError if it is damaged. */
export function unpackSql<Head>([head, ...parts]: PackedSql): { head: Head; rows: unknown[][] } {
  return { head: unpack(head!) as Head, rows: parts.flatMap((part) => unpack(part) as unknown[][]) }
}
