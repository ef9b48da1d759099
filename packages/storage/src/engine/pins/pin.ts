import { CassioError, invariant } from '@cassiopeia/protocol'
import type { StorePin } from '../../store'
import type { TableInfo } from '../../table/table-info'
import type { MemtableWithLog } from '../memtable-with-log'
import type { Scanner } from '../scan/scanner'
import type { TableSet } from '../versions/table-set'
import type { Version } from '../versions/version'

/**
 * Keeps the store's cells of one moment readable. A pin holds the tables of that moment (a
 * `Version`), and memtables that receive no more cells. When such a memtable is flushed, the pin
 * holds the new tables instead. So a pin keeps files alive, but never memory.
 */
export class Pin implements StorePin {
  ended: CassioError | undefined
  private version: Version

  /** @param memtables Oldest first. */
  constructor(
    private readonly tables: TableSet,
    private readonly scanner: Scanner,
    private memtables: readonly MemtableWithLog[],
    private readonly onEnded: (pin: Pin) => void,
  ) {
    this.version = tables.version
    this.version.retain()
  }

  get hasMemtables(): boolean {
    return this.memtables.length > 0
  }

  /** Whether the pin keeps files that the store would otherwise have removed. */
  get keepsFiles(): boolean {
    const { tables, valueFiles } = this.tables.version
    const live = new Set(tables.map(({ table }) => table))
    return (
      this.version.tables.some(({ table }) => !live.has(table)) ||
      [...this.version.valueFiles.keys()].some((file) => !valueFiles.has(file))
    )
  }

  async scanRange(...[range, aboveMs, visit]: Parameters<StorePin['scanRange']>): Promise<void> {
    if (this.ended !== undefined) throw this.ended
    const { version, memtables } = this
    await this.scanner.scanPinned({ version, memtables, aboveMs }, range, visit)
  }

  /** Called synchronously when the store replaces `mem` by the tables `infos`. */
  onFlushed(mem: MemtableWithLog, infos: readonly TableInfo[]): void {
    if (!this.hasMemtables) return
    invariant(this.memtables[0] === mem, 'memtables are flushed in order')
    const before = this.version
    this.version = this.tables.extend(before, infos)
    this.memtables = this.memtables.slice(1)
    before.release()
  }

  end(reason = new CassioError('CASSIO_CLOSED', 'the pin has ended')): void {
    if (this.ended !== undefined) return
    this.ended = reason
    this.memtables = []
    this.version.release()
    this.onEnded(this)
  }
}
