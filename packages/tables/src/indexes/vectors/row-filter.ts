import {
  hasElements,
  type NearestRequest,
  type Predicate,
  TOKEN_BYTES,
  WHOLE_TOKEN_BYTES,
  WILDCARD,
} from '@cassiopeia/cql'
import { afterPrefix, copyBytes, LOCAL_PREFIX_BYTES, readUint32 } from '@cassiopeia/protocol'
import { onlyTermOf, spanOfRange } from '../find-candidates'
import type { LookUp } from '../look-up'
import type { StoredIndex } from '../stored-index'
import { rowAtOf, rowEndOf, type Visitor } from '../walk'
import type { RowSieve } from './code-table'
import { hashOfRow, ROW_AT, readPostings } from './posting-keys'

/** The tokens of this many postings of a term tell about how many there are in all. */
const ESTIMATE_POSTINGS = 64
/** A range cannot be probed. Walking this many postings costs about as much as further requests. */
const RANGE_POSTINGS = 12_288
/** A `RowSet` has a bitmap of this size, which refuses most rows faster than its set does. */
const BITS = 2 ** 16

/** A set of this many rows takes about 5 MiB. */
export const SET_ROWS_MAX: number = 2 ** 18

/** Limits the sets of all requests together. */
export interface SetBudget {
  rowsLeft: number
}

/** The hashes of some rows, and some whole tokens. */
class RowSet implements RowSieve {
  readonly tokenBits = new Int32Array(BITS / 32)
  readonly members = new Set<number>()
  hasTokens = false

  add(token: number, rowHash: number): void {
    this.tokenBits[(token & (BITS - 1)) >> 5]! |= 1 << token
    this.hasTokens ||= rowHash === 0
    this.members.add(rowHash || token)
  }

  admits(token: number, rowHash: number): boolean {
    if ((this.tokenBits[(token & (BITS - 1)) >> 5]! & (1 << token)) === 0) return false
    return rowHash === 0 || this.members.has(rowHash) || this.members.has(token)
  }
}

interface Probe {
  readonly index: StoredIndex
  /** The beginnings of the keys of a term's postings, and of the wildcard's. */
  readonly starts: readonly Buffer[]
  /** Whether a posting may name the whole token of a row with a short key. */
  readonly namesTokens: boolean
  /** About how many postings the term has. */
  readonly postings: number
}

/**
 * Tells which rows may satisfy a request's predicates, by this replica's own postings. That is
 * enough at the consistency level ONE. Each predicate takes the cheapest of three ways:
 *
 * - With few postings, their rows become a set, which the scan of the codes consults.
 * - Otherwise an equality is *probed*: its posting is looked up for each promising row.
 * - A large range, or an index that is not built, is left to the coordinator.
 */
export class RowFilter implements RowSieve {
  probes: Probe[] = []
  fewTokens: Int32Array | undefined
  private readonly sets: RowSet[] = []
  private readonly pending: Set<Predicate>
  private readonly lowest: number
  private readonly highest: number
  private heldRows = 0

  constructor(
    private readonly lookUp: LookUp,
    { predicates, tokens }: NearestRequest,
    private readonly shared: SetBudget,
  ) {
    this.pending = new Set(predicates)
    this.lowest = tokens[0]
    this.highest = tokens[1]
  }

  /** Makes sets for the predicates with at most this many postings. It may be called again. */
  async collect(budget: number): Promise<void> {
    this.probes = []
    for (const predicate of this.pending) {
      const index = this.lookUp.index(predicate.index)
      const least = index && !onlyTermOf(index, predicate) ? RANGE_POSTINGS : 0
      const most = Math.min(Math.max(budget, least), SET_ROWS_MAX)
      const set = index && (await this.setOf(index, predicate, most))
      if (set === undefined) continue
      this.sets.push(set)
      this.pending.delete(predicate)
    }
    this.probes.sort((a, b) => a.postings - b.postings)
  }

  admits(token: number, rowHash: number): boolean {
    const { sets } = this
    for (let at = 0; at < sets.length; at++) if (!sets[at]!.admits(token, rowHash)) return false
    const unsigned = token >>> 0
    return unsigned >= this.lowest && unsigned <= this.highest && this.lookUp.covers(unsigned)
  }

  /** A block has 16 codes, so scoring only those of a set pays if the set is far smaller. */
  chooseFewTokens(codes: number): void {
    const isFew = ({ members, hasTokens }: RowSet) => !hasTokens && 32 * members.size < codes
    this.fewTokens = this.sets.find(isFew)?.tokenBits
  }

  close(): void {
    this.hold(-this.heldRows)
  }

  /** Returns those keys of vectors' postings whose rows pass all probes. */
  async probe(given: Buffer[]): Promise<Buffer[]> {
    let keys = given
    for (const { index, starts, namesTokens } of this.probes) {
      const isLong = (key: Buffer) => key.length - ROW_AT > index.limits.rowBytesMax
      const forms = namesTokens || keys.some(isLong) ? [false, true] : [false]
      const sought: Buffer[] = []
      for (const key of keys) {
        for (const start of starts)
          for (const isWhole of forms) sought.push(keyOf(start, key, isWhole))
      }
      const found = await readPostings(this.lookUp.parts.store, index, sought)
      const each = forms.length * starts.length
      keys = keys.filter(
        (key, at) =>
          key.length === ROW_AT + WHOLE_TOKEN_BYTES + 1 ||
          found.slice(at * each, (at + 1) * each).includes(true),
      )
    }
    return keys
  }

  private hold(rows: number): void {
    this.heldRows += rows
    this.shared.rowsLeft -= rows
  }

  private async setOf(
    index: StoredIndex,
    predicate: Predicate,
    budget: number,
  ): Promise<RowSet | undefined> {
    const { lowest, highest, lookUp } = this
    const term = onlyTermOf(index, predicate)
    const terms = [...(term ? [term] : []), ...(index.hasWildcards ? [WILDCARD] : [])]
    const starts = terms.map((each) => index.keyOf(each))
    const set = new RowSet()
    let count = 0
    let postings = 0
    const visit: Visitor = (cells, at) => {
      const rowAt = rowAtOf(cells, at)
      const token = readUint32(cells, rowAt)
      set.add(token | 0, hashOfRow(cells, rowAt, rowEndOf(cells, at)))
      if (++count === ESTIMATE_POSTINGS && term !== undefined && postings === 0) {
        postings = (count * (highest - lowest + 1)) / (token - lowest + 1)
      }
      this.hold(1)
      if (this.shared.rowsLeft < 0) postings = budget + 1
      return postings <= budget
    }
    const bound = (start: Buffer, token: number) => {
      const key = Buffer.concat([start], start.length + 4)
      key.writeUInt32BE(token, start.length)
      return key
    }
    const spans = [
      ...starts.map((at) => ({ lower: bound(at, lowest), upper: afterPrefix(bound(at, highest)) })),
      ...(term ? [] : [spanOfRange(index, predicate)]),
    ].map((span) => ({ ...span, visit, budget: term ? 2 * budget : budget }))
    if ((await lookUp.walk(index, spans, term && 2 * ESTIMATE_POSTINGS)) && postings <= budget)
      return set
    this.hold(-count)
    const { table, column } = index.definition
    const { columns = [] } =
      lookUp.parts.schema().tables.find((one) => one.number === table.number) ?? {}
    const type = columns.find(({ number }) => number === column.number)?.type
    const namesTokens = column.kind !== 'regular' || type === undefined || hasElements(type)
    if (term) this.probes.push({ index, starts, namesTokens, postings: Math.max(postings, budget) })
    return undefined
  }
}

/** Returns the key of a term's posting for the row of a vector's posting, or for its whole token. */
function keyOf(start: Buffer, vectorKey: Buffer, isWhole: boolean): Buffer {
  const rowEnd = isWhole ? ROW_AT + TOKEN_BYTES : vectorKey.length - 1
  const key = Buffer.allocUnsafe(start.length + (isWhole ? WHOLE_TOKEN_BYTES : rowEnd - ROW_AT) + 1)
  copyBytes(start, 0, start.length, key, 0)
  copyBytes(vectorKey, ROW_AT, rowEnd, key, start.length)
  if (isWhole) key.writeUInt16BE(0, start.length + TOKEN_BYTES)
  key[key.length - 1] = start.length - LOCAL_PREFIX_BYTES
  return key
}
