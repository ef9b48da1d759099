import type { Timer, Timers } from '@cassiopeia/env'
import {
  CassioError,
  CELL_STAMP_AT,
  CellPacker,
  cellKey,
  isSerial,
  type RepairTail,
  type RepairTailPage,
  stampMs,
} from '@cassiopeia/protocol'
import { type CellStore, type StoreView, Visit } from '@cassiopeia/storage'
import { momentOf, tailRange } from '../whole-rule'

/** The most open snapshots. Each may keep memtables in memory that have been flushed since. */
const SNAPSHOTS_MAX = 4
/** A snapshot is released if its target asks for no page for this long. */
export const IDLE_MS = 30_000
/** A page ends after this many cells, older ones included, so that a call stays short. */
const SEARCHED_CELLS_MAX = 20_000
const NO_CELLS = Buffer.alloc(0)

interface Snapshot {
  readonly view: StoreView
  nextPage: number
  afterKey?: Buffer | undefined
  /** Undefined while a page is being read. */
  idle?: Timer | undefined
}

/** Serves the pages of streams (`tail-streams.ts`), each stream from one snapshot of the store. */
export class TailSource {
  private readonly snapshots = new Map<string, Snapshot>()
  private isClosed = false

  constructor(
    private readonly store: Pick<CellStore, 'view' | 'scanRange'>,
    private readonly timers: Timers,
  ) {}

  async page(call: RepairTail): Promise<RepairTailPage> {
    const { snapshots } = this
    const { stream, page } = call
    let snapshot = snapshots.get(stream)
    if (snapshot === undefined && page === 0 && call.bytesMax > 0) {
      if (snapshots.size >= SNAPSHOTS_MAX) return { cells: NO_CELLS, state: 'busy' }
      const view = this.store.view(call.partition)
      if (view === undefined) throw noSnapshot()
      snapshot = { view, nextPage: 0 }
      snapshots.set(stream, snapshot)
    } else if (snapshot?.idle === undefined) throw noSnapshot()
    snapshot.idle?.cancel()
    snapshot.idle = undefined
    try {
      if (call.bytesMax === 0 || page !== snapshot.nextPage) throw noSnapshot()
      const cells = await this.read(call, snapshot)
      if (snapshot.afterKey === undefined) return { cells, state: 'last' }
      snapshot.nextPage += 1
      if (!this.isClosed) snapshot.idle = this.timers.after(IDLE_MS, () => this.release(stream))
      return { cells, state: 'more' }
    } finally {
      if (snapshot.idle === undefined) this.release(stream)
    }
  }

  close(): void {
    this.isClosed = true
    for (const [stream, { idle }] of this.snapshots) if (idle !== undefined) this.release(stream)
  }

  /** Reads the next page, and advances `snapshot.afterKey`, which is undefined at the end. */
  private async read(call: RepairTail, snapshot: Snapshot): Promise<Buffer> {
    const { partition, key, fromMs, aboveMs, bytesMax, isSalvage: skipsDamage } = call
    const { view, afterKey } = snapshot
    const range = { ...tailRange(partition, key, fromMs, aboveMs), view, afterKey, skipsDamage }
    const cells = new CellPacker(SEARCHED_CELLS_MAX, bytesMax)
    let searched = 0
    snapshot.afterKey = undefined
    await this.store.scanRange(range, (cell, at) => {
      const isInTail = momentOf(cell, at) >= fromMs && stampMs(cell, at + CELL_STAMP_AT) > aboveMs
      if (isInTail && !isSerial(cell, at)) cells.add(cell, at, false)
      searched += 1
      if (cells.bytes < bytesMax && searched < SEARCHED_CELLS_MAX) return Visit.next
      snapshot.afterKey = Buffer.from(cellKey(cell, at))
      return Visit.stop
    })
    return cells.finish()
  }

  private release(stream: string): void {
    const { view, idle } = this.snapshots.get(stream)!
    this.snapshots.delete(stream)
    idle?.cancel()
    view.release()
  }
}

function noSnapshot(): CassioError {
  return new CassioError('CASSIO_UNAVAILABLE', 'the source of the stream has no snapshot for it')
}
