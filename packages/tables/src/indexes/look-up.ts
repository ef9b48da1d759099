import { CassioError, partitionOfToken, readUint32 } from '@cassiopeia/protocol'
import type { Cleaner } from './cleaner'
import type { IndexParts } from './index-parts'
import type { StoredIndex } from './stored-index'
import { type Pace, rowAtOf, type Span, type Visitor, walk } from './walk'

/** Fewer postings than this cost a query little, even if all are stale. */
const SUSPECT_POSTINGS = 16

/** A replica's access to its postings, for one request of a coordinator. */
export class LookUp {
  /** The answer counts only if these are still built when it is complete. */
  readonly used: StoredIndex[] = []

  /** @param bitmap One bit for each partition of the keyspace that this replica answers for. */
  constructor(
    readonly parts: IndexParts,
    readonly cleaner: Cleaner,
    private readonly bitmap: Uint8Array,
    private readonly deadlineMs: number,
  ) {}

  /** @returns undefined unless the index is built. */
  index(id: string): StoredIndex | undefined {
    const index = this.parts.catalogue.indexes.get(id)
    if (!index?.isBuilt) return undefined
    this.used.push(index)
    return index
  }

  /** Whether this replica answers for a row. @param token The first four bytes of the row. */
  covers(token: number): boolean {
    return hasBit(this.bitmap, partitionOfToken(token, this.parts.node.settings.partitionBits))
  }

  /**
   * Visits the postings of some spans of an index, each until `visit` returns false. All spans show
   * one moment. Otherwise a row's value could move behind the walk, and the cleaner remove its former
   * posting before the walk reaches that.
   * @returns false if a span has more postings than its budget, with those of other partitions.
   */
  async walk(
    index: StoredIndex,
    spans: readonly (Pick<Span, 'upper' | 'reverse'> & {
      lower: Buffer
      visit: Visitor
      budget?: number
    })[],
    expected?: number,
  ): Promise<boolean> {
    const { store } = this.parts
    const { partition } = index
    const view = store.view(partition)
    try {
      for (const { lower, upper, reverse, visit, budget = Infinity } of spans) {
        if (upper !== undefined && lower.compare(upper) >= 0) continue
        const span: Span = { partition, lower, upper, view, reverse }
        let count = 0
        const visitCovered: Visitor = (cells, at) => {
          if (++count > budget) return false
          return !this.covers(readUint32(cells, rowAtOf(cells, at))) || visit(cells, at)
        }
        await walk(store, span, visitCovered, this.pace, expected)
        if (count >= SUSPECT_POSTINGS) this.cleaner.suspect(index, span)
        if (count > budget) return false
      }
      return true
    } finally {
      view?.release()
    }
  }

  readonly pace: Pace = (keys) => {
    const { node, turns } = this.parts
    if (node.nowMs() >= this.deadlineMs) {
      throw new CassioError('CASSIO_TIMEOUT', 'the index could not be read before the deadline')
    }
    turns.count(keys)
    return turns.pause
  }
}

export function hasBit(bitmap: Uint8Array, at: number): boolean {
  return ((bitmap[at >> 3] ?? 0) & (1 << (at & 7))) !== 0
}
