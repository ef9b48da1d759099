import { type IndexDefinition, idOfIndex, type PostingLimits } from '@cassiopeia/cql'
import { FIRST_LOCAL_PARTITION, localKeyPrefix } from '@cassiopeia/protocol'

/** Follows the postings of an index. It must not throw. */
export interface PostingObserver {
  /** Gets a posting before its commit, which may still fail. It is valid during the call only. */
  onPosted(cells: Buffer, at: number): void
  /** Gets keys of postings that are probably gone. A tombstone may lose to a later posting. */
  onRemoved(keys: readonly Buffer[]): void
}

/** An index whose postings this node keeps, in the local partition of one slot. */
export class StoredIndex {
  readonly id: string
  readonly partition: number
  readonly prefix: Buffer
  /** Whether every cell has its postings. Once it has become false again, it stays so. */
  isBuilt = false
  /** If false, look-ups need not search for the wildcard. */
  hasWildcards = false
  /** The size of the postings that the cleaner's last pass has kept, and of those written since. */
  bytes = 0
  /** Counts the table's written cells and the new postings, since each may leave a stale one. */
  changes = 0
  /** Whether the sweep has rewritten a cell since the cleaner's last pass began. */
  isSwept = false
  observer: PostingObserver | undefined

  constructor(
    readonly slot: number,
    readonly definition: IndexDefinition,
    readonly limits: PostingLimits,
  ) {
    this.id = idOfIndex(definition)
    this.partition = FIRST_LOCAL_PARTITION + slot
    this.prefix = localKeyPrefix(slot)
  }

  /** Returns the beginning of a posting's key. @param row Latin-1. */
  keyOf(term: Buffer, row = ''): Buffer {
    const { prefix } = this
    const key = Buffer.allocUnsafe(prefix.length + term.length + row.length)
    key.set(prefix)
    key.set(term, prefix.length)
    key.write(row, prefix.length + term.length, 'latin1')
    return key
  }
}
