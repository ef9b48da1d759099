/**
 * A *posting* pairs a term with a row. The postings of a cell depend on that cell alone, so a write
 * needs no read. The key of a posting, after the prefix of its local partition:
 *
 *   term | the row's key from its token to its place | u8 the term's length
 *
 * A posting may name *a whole token* instead of a row: the token, and two zeros as the length of a
 * partition key. That sorts before all rows of the token.
 */
import { CELL_HEADER_BYTES, COLOCATED_TOKEN_AT, isTombstone } from '@cassiopeia/protocol'
import { splitPartitionKey, valueOfSortKey } from '../../types'
import { EntryReader, NULL_LENGTH } from '../cell-value'
import { SWEPT_EXPIRY } from '../hides'
import { KeyPart, PARTITION_KEY_AT, partAtOf, placeEndOf } from '../row-key'
import { ENTRY_CODES } from '../shape'
import { TOKEN_BYTES, WHOLE_TOKEN_BYTES } from './candidates'
import type { ColumnIndex, ColumnSource, IndexDefinition, ViewIndex } from './definition'
import { cutTerm, TERM_BYTES_MAX, termOf, WILDCARD } from './terms'
import { vectorPostings } from './vectors'
import { meetsCondition } from './view-selection'
import { VIEW_ROW_BYTES_MAX, viewKeyOf } from './view-terms'

export interface Posting {
  readonly term: Buffer
  /** May be a view of the cell. */
  readonly row: Buffer
  readonly value?: Buffer
}

/** An index keeps the limits with which it was built. Only the simulator uses smaller ones. */
export interface PostingLimits {
  readonly termBytesMax: number
  /** A cell with more terms gets only the wildcard. */
  readonly termsMax: number
  /** The postings of a row with a longer key name its whole token. */
  readonly rowBytesMax: number
}

export const POSTING_LIMITS: PostingLimits = Object.freeze({
  termBytesMax: TERM_BYTES_MAX,
  termsMax: 1_024,
  rowBytesMax: 255,
})

const ROW_AT = CELL_HEADER_BYTES + COLOCATED_TOKEN_AT
/** The copies of a long key in a cell's postings take at most this many times the cell's size. */
const GROWTH_MAX = 8
const NONE: readonly Posting[] = Object.freeze([])

/** Returns the postings of any cell of the index's table. Never throws, so any cell can be stored. */
export function postingsOf(
  definition: IndexDefinition,
  limits: PostingLimits,
  cell: Buffer,
): readonly Posting[] {
  const { kind } = definition.column
  const part = cell[partAtOf(cell)]
  const isView = definition.kind === 'view'
  const isOfPartition = !isView && (kind === 'static' || kind === 'partition')
  const hasColumn =
    part === KeyPart.rows ? kind !== 'static' : part === KeyPart.statics && isOfPartition
  if (!hasColumn || isTombstone(cell, 0)) return NONE
  let row = cell.subarray(ROW_AT, placeEndOf(cell))
  if (isOfPartition || row.length > (isView ? VIEW_ROW_BYTES_MAX : limits.rowBytesMax))
    row = wholeToken(row)
  try {
    if (isView) return viewPostings(definition, cell, row)
    if (definition.kind === 'vector') {
      const values = valuesIn(definition, cell, Infinity)
      return values.flatMap(({ value }) => vectorPostings(definition, value, row))
    }
    return columnPostings(definition, limits, cell, row)
  } catch {
    return [{ term: WILDCARD, row }]
  }
}

function wholeToken(row: Buffer): Buffer {
  return Buffer.concat([row.subarray(0, TOKEN_BYTES)], WHOLE_TOKEN_BYTES)
}

function columnPostings(
  index: ColumnIndex,
  limits: PostingLimits,
  cell: Buffer,
  row: Buffer,
): Posting[] {
  const { part } = index
  const values = valuesIn(index, cell, limits.termsMax + 1)
  if (values.length > limits.termsMax) return [{ term: WILDCARD, row }]
  const named = values.length * row.length > GROWTH_MAX * cell.length ? wholeToken(row) : row
  return values.map(({ path, value }) => {
    const term = termOf(
      index,
      part === 'value' ? value : path!,
      part === 'both' ? value : undefined,
    )
    return { term: cutTerm(term, limits.termBytesMax), row: named }
  })
}

function viewPostings(index: ViewIndex, cell: Buffer, row: Buffer): readonly Posting[] {
  const [found] = valuesIn(index, cell, 1)
  if (found === undefined) return NONE
  const clustering = new EntryReader(cell).clustering ?? clusteringIn(index, cell)
  const values = [...partitionKeyIn(index, cell), ...clustering, found.value]
  if (index.conditions?.some((each) => !meetsCondition(each, values))) return NONE
  const key = viewKeyOf(index, values)
  return [{ term: Buffer.from(key.term.slice(0, TERM_BYTES_MAX), 'latin1'), row }]
}

/** Returns a column's first values or elements in a cell. Expired ones count until their sweep. */
function valuesIn(
  source: ColumnSource,
  cell: Buffer,
  countMax: number,
): { readonly value: Buffer; readonly path?: Buffer | undefined }[] {
  const { number, position } = source.column
  const values = []
  for (const entry = new EntryReader(cell); values.length < countMax && entry.next(); ) {
    const { code, path, valueLength } = entry
    const deletes = code === ENTRY_CODES.delete || code === ENTRY_CODES.clear
    if (deletes || valueLength === NULL_LENGTH || entry.expiry === SWEPT_EXPIRY) continue
    // Any value or marker makes the row exist, and so the values of its key.
    if (position >= 0) return [{ value: keyValueOf(source, cell) }]
    if (code === ENTRY_CODES.marker || entry.column !== number) continue
    values.push({ value: entry.view(entry.valueAt, valueLength), path })
  }
  return values
}

function keyValueOf(source: ColumnSource, cell: Buffer): Buffer {
  const { kind, position } = source.column
  return (kind === 'partition' ? partitionKeyIn : clusteringIn)(source, cell)[position]!
}

function partitionKeyIn({ partitionKeyLength }: ColumnSource, cell: Buffer): Buffer[] {
  const key = cell.subarray(CELL_HEADER_BYTES + PARTITION_KEY_AT, partAtOf(cell))
  return splitPartitionKey(key, partitionKeyLength)
}

function clusteringIn({ clustering }: ColumnSource, cell: Buffer): Buffer[] {
  const place = { bytes: cell, at: partAtOf(cell) + 1 }
  return clustering.map((each) => valueOfSortKey(each.type, place, each.isDescending))
}
