/**
 * The last cell that this node has written under a key, and its next ballot, which a majority of
 * the replicas has already promised.
 */
export interface LastCell {
  readonly cell: Buffer
  readonly next: Buffer
  /**
   * The version of the partition's row in the cluster map. After a change of replicas the promise
   * no longer counts.
   */
  readonly version: number
}

const BYTES_MAX = 16 * 1024 * 1024
/**
 * Large enough for the largest data types. Without a promised ballot, each write of them needs an
 * additional request to all replicas.
 */
const CELL_BYTES_MAX = 5 * 1024 * 1024

/** The last cells of keys that this node will write again, up to `BYTES_MAX`. */
export class LastCells {
  /** The oldest is first. */
  private readonly cells = new Map<string, LastCell>()
  private bytes = 0

  /**
   * Removes the entry, because each ballot is used once.
   * @param version The row's current version. @returns undefined if the entry has another one.
   */
  take(name: string, version: number): LastCell | undefined {
    const last = this.remove(name)
    return last?.version === version ? last : undefined
  }

  has(name: string): boolean {
    return this.cells.has(name)
  }

  put(name: string, last: LastCell): void {
    this.remove(name)
    if (last.cell.length > CELL_BYTES_MAX) return
    this.cells.set(name, last)
    this.bytes += last.cell.length
    for (const oldest of this.cells.keys()) {
      if (this.bytes <= BYTES_MAX) break
      this.remove(oldest)
    }
  }

  private remove(name: string): LastCell | undefined {
    const last = this.cells.get(name)
    if (last === undefined) return undefined
    this.cells.delete(name)
    this.bytes -= last.cell.length
    return last
  }
}
