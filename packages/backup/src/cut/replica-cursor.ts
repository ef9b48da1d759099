import type { PackedPage } from '@cassiopeia/protocol'
import type { PlacedCell } from '../cells/cell-pages'

/** Reads one page from a node's snapshot, starting in the first of these partitions. */
export type FetchPage = (partitions: number[], afterKey: Buffer | undefined) => Promise<PackedPage>

/** A call names at most this many partitions. Most pages end within the first few. */
const PARTITIONS_PER_CALL = 1_024
const END_PAIR_BYTES = 8
const NOTHING: Buffer = Buffer.alloc(0)

/** The unread cells of one partition in one node's page: `cells[at..end)`. */
export interface CellRun extends PlacedCell {
  at: number
  readonly end: number
}

/** Iterates over one node's cells in the given partitions. It reads one page ahead. */
export class ReplicaCursor implements CellRun {
  cells = NOTHING
  at = 0
  end = 0
  partition = 0
  private ends = NOTHING
  /** The read position in `ends`, which lists the page's (partition, end offset) pairs. */
  private endsAt = 0
  /** No later page has cells of the partitions below this one. */
  private completeBelow = 0
  /** The index in `partitions` at which the next page begins. */
  private first = 0
  private next: Promise<PackedPage> | undefined

  /**
   * @param partitions In rising order, at least one.
   * @param afterKey In the first partition, only keys above this one.
   */
  constructor(
    private readonly partitions: readonly number[],
    afterKey: Buffer | undefined,
    private readonly fetch: FetchPage,
  ) {
    this.readAhead(afterKey)
  }

  /**
   * Sets `at` and `end` to the next cells of `partition`; they are equal once there are no more.
   * The caller must read all cells of one partition before it turns to the next.
   * @returns false if `load` must be called first.
   */
  enter(partition: number): boolean {
    const { ends, endsAt } = this
    if (this.at < this.end) return true
    if (endsAt === ends.length || ends.readUInt32BE(endsAt) !== partition) {
      return partition < this.completeBelow
    }
    this.end = ends.readUInt32BE(endsAt + 4)
    this.endsAt += END_PAIR_BYTES
    this.partition = partition
    return true
  }

  /** @throws the error of `fetch`. */
  async load(): Promise<void> {
    const { cells, ends, until } = await this.next!
    const { partitions } = this
    Object.assign(this, { cells, ends, at: 0, end: 0, endsAt: 0, next: undefined })
    this.first = until
      ? partitions.indexOf(until.partition, this.first)
      : this.first + PARTITIONS_PER_CALL
    this.completeBelow = partitions[this.first] ?? Number.POSITIVE_INFINITY
    if (this.first < partitions.length) this.readAhead(until?.afterKey)
  }

  private readAhead(afterKey: Buffer | undefined): void {
    const { partitions, first } = this
    this.next = this.fetch(partitions.slice(first, first + PARTITIONS_PER_CALL), afterKey)
    // The page may never be loaded, so avoid an unhandled rejection.
    this.next.catch(() => {})
  }
}
