import type { Timer } from '@cassiopeia/env'
import { CassioError, invariant } from '@cassiopeia/protocol'
import type { StoreHold } from '../../store'
import type { TableInfo } from '../../table/table-info'
import type { EngineParts } from '../engine-parts'
import type { MemtableWithLog } from '../memtable-with-log'
import type { Scanner } from '../scan/scanner'
import { closed } from '../store-errors'
import type { Committer } from '../write/committer'
import { Pin } from './pin'

/** How often free space is measured while backups pin files. Merge progress also triggers it. */
const CHECK_EVERY_MS = 1_000

/**
 * Manages holds and pins, with which a backup reads the store as of one moment. A *hold* briefly
 * pauses commits, and a *pin* keeps the cells of that moment readable. A hold has these steps:
 *
 * 1. Begin a new memtable. Pending batches still go to the old memtable, later batches to the new.
 * 2. Wait until the pending batches are visible. The old memtables never change again.
 * 3. Pin the old memtables and the tables, in constant time. Commit nothing until the hold ends.
 *
 * The flusher then writes the old memtables to tables as usual. It must not copy their live cells
 * into the new memtable instead (`MemtableRewriter`), because that would mix them with later cells.
 *
 * Rejected: a snapshot by hard links, which seals the log and links its files while writes wait.
 * That took up to 950 ms on a busy machine, and the links outlive a crash.
 */
export class Pins {
  private readonly pins = new Set<Pin>()
  private isHolding = false
  private timer: Timer | undefined
  private isClosed = false

  constructor(
    private readonly parts: EngineParts,
    private readonly committer: Committer,
    private readonly scanner: Scanner,
  ) {}

  /** Whether full memtables must be flushed, instead of being copied into the next memtable. */
  get needsTables(): boolean {
    return this.isHolding || [...this.pins].some((pin) => pin.hasMemtables)
  }

  /** See `CellStore.hold`. */
  hold(limitMs: number): Promise<StoreHold> {
    if (this.isHolding) return refused('another hold is under way')
    this.isHolding = true
    if (!this.committer.rotateNow()) {
      this.isHolding = false
      return refused('the flushes are behind')
    }
    return new Promise((resolve, reject) => {
      const holding = () => new Promise<void>((resume) => resolve(this.begin(limitMs, resume)))
      this.committer.between(holding).catch((error) => {
        this.isHolding = false
        reject(error)
      })
    })
  }

  /** Called synchronously when the store replaces `mem` by the tables `infos`. */
  onFlushed(mem: MemtableWithLog, infos: readonly TableInfo[]): void {
    for (const pin of this.pins) pin.onFlushed(mem, infos)
  }

  /** Measures the free space, and ends pins if it is low. */
  async checkSpace(): Promise<void> {
    if (this.pins.size === 0) return
    await this.parts.space.measure()
    this.freeSpace()
  }

  /** If disk space is low, ends the pins that keep obsolete files. Other pins cost no space. */
  freeSpace(): void {
    if (!this.parts.space.isLow) return
    for (const pin of this.pins) {
      if (!pin.keepsFiles) continue
      const message = 'the disk is nearly full, and needed the space of the pinned files'
      this.parts.ports.logger.warn('a pin for a backup has ended', { reason: message })
      pin.end(new CassioError('CASSIO_DISK_FULL', message))
    }
  }

  close(): void {
    this.isClosed = true
    for (const pin of this.pins) pin.end(closed())
  }

  /** Step 3 of a hold: creates the pin. The hold ends by itself after `limitMs`. */
  private begin(limitMs: number, resume: () => void): StoreHold {
    const { memtables, tables, ports } = this.parts
    if (this.isClosed) throw closed()
    invariant(memtables.at(-1)!.memtable.keys === 0, 'no later write is visible at a hold')
    const pin = new Pin(tables, this.scanner, memtables.slice(0, -1), this.onEnded)
    this.pins.add(pin)
    this.timer ??= ports.timers.after(CHECK_EVERY_MS, this.tick)
    const begunMs = ports.clock.monotonicMs()
    let isOver = false
    const release = (): number | undefined => {
      if (isOver) return undefined
      isOver = true
      this.isHolding = false
      limit.cancel()
      resume()
      return ports.clock.monotonicMs() - begunMs
    }
    const limit = ports.timers.after(limitMs, release)
    return { pin, release }
  }

  private readonly tick = (): void => {
    this.timer = this.parts.ports.timers.after(CHECK_EVERY_MS, this.tick)
    void this.checkSpace()
  }

  private readonly onEnded = (pin: Pin): void => {
    this.pins.delete(pin)
    if (this.pins.size > 0) return
    this.timer?.cancel()
    this.timer = undefined
  }
}

function refused(reason: string): Promise<never> {
  return Promise.reject(new CassioError('CASSIO_OVERLOADED', `the store cannot be held: ${reason}`))
}
