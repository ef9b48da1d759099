/** Reads the rows that candidates name, by ordinary reads at the query's consistency level. */
import {
  type ClusteringRange,
  isWholeToken,
  type OnlyRow,
  type Read,
  type RowPage,
  readClustering,
  TOKEN_BYTES,
  type TokenRead,
  WHOLE_TOKEN_BYTES,
} from '../../rows'
import type { Execution, TableReader } from '../plan'
import { isInRanges } from '../where/clustering-ranges'

const SIGN_BIT = 2n ** 63n

export const EMPTY_PAGE: RowPage = Object.freeze({
  partitions: [],
  next: undefined,
  openPartitionKey: undefined,
  hiddenCells: 0,
  bytes: 0,
})

export function tokenOfCandidate(candidate: string): bigint {
  return Buffer.from(candidate, 'latin1').readBigUInt64BE(0) - SIGN_BIT
}

/** Returns the text with which the candidates of a token begin. */
export function textOfToken(token: bigint): string {
  const bytes = Buffer.allocUnsafe(TOKEN_BYTES)
  bytes.writeBigUInt64BE(token + SIGN_BIT)
  return bytes.toString('latin1')
}

/** Returns the beginning that a candidate or cursor shares with all rows of its CQL partition. */
export function partitionOfCandidate(candidate: string): string {
  const keyBytes = 256 * candidate.charCodeAt(TOKEN_BYTES) + candidate.charCodeAt(TOKEN_BYTES + 1)
  return candidate.slice(0, WHOLE_TOKEN_BYTES + keyBytes)
}

/**
 * Reads the first page of a whole token, or of sorted candidates of one CQL partition. Rows outside
 * `read.ranges` are left out. `read.after` applies only to a whole token.
 */
export function readCandidates(
  reader: TableReader,
  candidates: readonly string[],
  read: Omit<TokenRead, 'lowest' | 'highest'>,
  execution: Execution,
): RowPage | Promise<RowPage> {
  const { table, snapshot, restarts } = read
  const first = candidates[0]!
  if (isWholeToken(first)) {
    const token = tokenOfCandidate(first)
    return reader.readTokens({ ...read, lowest: token, highest: token }, execution)
  }
  const cursor = Buffer.from(first, 'latin1')
  const partAt = WHOLE_TOKEN_BYTES + cursor.readUInt16BE(TOKEN_BYTES)
  const partitionKey = cursor.subarray(WHOLE_TOKEN_BYTES, partAt)
  const only = table.clustering.length === 0 && reader.readOnlyRow?.(table, partitionKey, execution)
  if (only) {
    const pageOf = ({ content, bytes, hiddenCells }: OnlyRow): RowPage => {
      const rows = content && [{ clustering: [], content, cursor }]
      const partitions = rows ? [{ partitionKey, statics: undefined, rows }] : []
      return { partitions, next: undefined, openPartitionKey: undefined, hiddenCells, bytes }
    }
    return 'content' in only ? pageOf(only) : only.then(pageOf)
  }
  const ranges = rangesOf(read, candidates, partAt + 1)
  if (ranges.length === 0) return EMPTY_PAGE
  const rest = { isReverse: false, after: undefined, rowsMax: ranges.length, snapshot, restarts }
  return reader.readPartition({ table, partitionKey, ranges, ...rest }, execution)
}

function rangesOf({ table, ranges }: Read, rows: readonly string[], at: number): ClusteringRange[] {
  return rows
    .map((row) => readClustering(table, { bytes: Buffer.from(row, 'latin1'), at }))
    .filter((values) => isInRanges(table.clustering, ranges, values))
    .map((values) => ({ start: values, includesStart: true, end: values, includesEnd: true }))
}
