/**
 * A materialized view is an index whose terms are the view's primary keys, in the view's order:
 *
 *   u8 1 | the token | u16 the partition key's length | the partition key or its hash | the place
 *
 * At most one column of that key lies outside the table's key, so one cell decides on the term.
 * Readers continue at one replica behind a posting of another. So all replicas must cut terms and
 * rows alike, and views ignore `PostingLimits`.
 */
import { COLOCATED_TOKEN_AT, sha256Of } from '@cassiopeia/protocol'
import { joinPartitionKey, sortKeyOf } from '../../types'
import { partitionPrefix } from '../row-key'
import { fitsPartitionKey } from '../view-key-size'
import { WHOLE_TOKEN_BYTES } from './candidates'
import type { ViewIndex } from './definition'

/** The first byte of each term. The wildcard's is 0. */
export const VIEW_TAG = '\x01'
/** The term of all rows whose partition key is too long. Only rows older than the view have it. */
export const OVERSIZED_TERM = '\x02'
/** The posting of a row with a longer key names its whole token, which each read must then scan. */
export const VIEW_ROW_BYTES_MAX = 8_192
/** A longer partition key is hashed, so that a cut term still has space for the clustering. */
const PLAIN_KEY_BYTES_MAX = 48

/** The terms or postings from `lower` to below `upper`, as Latin-1. */
export type TextSpan = readonly [lower: string, upper: string]
export type ViewPosting = readonly [term: string, row: string]

/** Asks for the first postings of some spans. The spans are disjoint, and in the order of reading. */
export interface ViewRequest {
  readonly kind: 'view'
  /** The id of the view's index without `conditions`. */
  readonly index: string
  /** The id of the index that replicas keep for the view. */
  readonly kept: string
  readonly spans: readonly TextSpan[]
  readonly isReverse: boolean
  readonly count: number
}

export interface ViewAnswer {
  readonly postings: readonly ViewPosting[]
  /** If false, further postings may follow the last one. */
  readonly isComplete: boolean
}

export interface ViewKey {
  readonly partitionKey: Buffer
  readonly clustering: readonly Buffer[]
  readonly place: Buffer
  /** Latin-1, and not cut. */
  readonly term: string
}

/** @param values Those of the table's primary key, and then that of the view's other key column. */
export function viewKeyOf(index: ViewIndex, values: readonly Buffer[]): ViewKey {
  const columns = index.viewClustering
  const clustering = columns.map(({ from }) => values[from]!)
  const place = Buffer.concat(
    columns.map(({ from, type, isDescending }) => sortKeyOf(type, values[from]!, isDescending)),
  )
  const parts = index.viewPartitionKey.map((from) => values[from]!)
  if (!fitsPartitionKey(parts)) {
    return { partitionKey: Buffer.alloc(0), clustering, place, term: OVERSIZED_TERM }
  }
  const partitionKey = joinPartitionKey(parts)
  const term = viewPrefixOf(index, partitionKey) + place.toString('latin1')
  return { partitionKey, clustering, place, term }
}

/** Returns the beginning of all terms of one partition of a view. */
export function viewPrefixOf({ table }: ViewIndex, partitionKey: Buffer): string {
  const plain = partitionPrefix(table, partitionKey).toString('latin1', COLOCATED_TOKEN_AT)
  if (partitionKey.length <= PLAIN_KEY_BYTES_MAX) return VIEW_TAG + plain
  return VIEW_TAG + plain.slice(0, WHOLE_TOKEN_BYTES) + sha256Of(partitionKey).toString('latin1')
}
