import { invariant, type Partition } from '@cassiopeia/protocol'
import type { MemtableView } from '../memtable/memtable-view'
import type { MemtableWithLog } from './memtable-with-log'
import type { Version } from './versions/version'

/**
 * Keeps some partitions of the store readable as they are now, for the duration of one request. It
 * has all or none of the cells of each `group`. Unlike a `Pin`, it needs no new memtable, but keeps
 * the present ones in memory.
 */
export class StoreView {
  readonly memtables: readonly MemtableWithLog[]
  /** One for each memtable. */
  readonly cells: readonly MemtableView[]
  private isReleased = false

  constructor(
    memtables: readonly MemtableWithLog[],
    readonly version: Version,
    first: Partition,
    last: Partition,
  ) {
    this.memtables = memtables.slice()
    this.cells = memtables.map(({ memtable }) => memtable.openView(first, last))
    for (const mem of memtables) mem.retain()
    version.retain()
  }

  release(): void {
    invariant(!this.isReleased, 'a view is released once')
    this.isReleased = true
    this.memtables.forEach((mem, i) => {
      mem.memtable.closeView(this.cells[i]!)
      mem.release()
    })
    this.version.release()
  }
}
