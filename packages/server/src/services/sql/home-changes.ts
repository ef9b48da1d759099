import { Sleeper } from '@cassiopeia/env'
import type { NodeContext, Watcher } from '@cassiopeia/kv'
import {
  CassioError,
  cellWithoutValue,
  invariant,
  type ScanCursor,
  SQL_KEY_PREFIX,
  unpackCells,
} from '@cassiopeia/protocol'

const START: ScanCursor = Object.freeze({ partition: 0 })
const PAGE_CELLS = 1_000
const PAGE_MS = 5_000
const WAIT_MS = 1_000
/** `keepUp` drains the watch once its backlog has this size, long before it would overflow. */
const BACKLOG_BYTES_MAX = 1024 * 1024

/**
 * Reports each SQL key's version in the home datacenters: first by a scan, then by a watch. If the
 * watch has missed changes (a gap), it scans again. It stores no keys, and resumes after a failure.
 *
 * The scan includes tombstones and expired cells. A datacenter that lacks a row must still learn of
 * the row's delete, because a hint may bring the row later.
 */
export class HomeChanges {
  private watcher: Watcher | undefined
  /** Where the scan continues. Undefined once it has ended, until a gap restarts it. */
  private cursor: ScanCursor | undefined
  /** The changes that were taken from the watcher, and not passed on yet. */
  private taken: Buffer[] = []
  /** Resolves when all passes so far have ended. A pass is one catch-up with the home. */
  private ended: Promise<void> = Promise.resolve()
  /** The pass that has not begun yet. */
  private next: Promise<void> | undefined
  private isClosed = false

  /** @param onCells Gets packed cells without values. If it throws, they are passed again. */
  constructor(
    private readonly node: NodeContext,
    private readonly onCells: (cells: Buffer) => Promise<void>,
  ) {}

  /**
   * Resolves when `onCells` has received every write that is acknowledged by now, or a later
   * version of its key. Calls that come during a pass share the next pass.
   * @throws CassioError; the errors of `onCells`.
   */
  catchUp(): Promise<void> {
    if (this.next !== undefined) return this.next
    this.next = this.ended.then(() => {
      this.next = undefined
      return this.pass()
    })
    this.ended = this.next.catch(() => {})
    return this.next
  }

  /** Call this every few seconds, so that the watch does not overflow between requests. */
  keepUp(): void {
    const { watcher } = this
    if (watcher === undefined || watcher.isClosed) return
    if (watcher.backlogBytes > BACKLOG_BYTES_MAX) this.catchUp().catch(() => {})
  }

  /** May be called twice. */
  close(): void {
    this.isClosed = true
    this.watcher?.close()
  }

  private async pass(): Promise<void> {
    const { watches, transport } = this.node
    const watcher = await this.openWatcher()
    const beganMs = transport.time.refresh()
    const sleeper = new Sleeper(transport.timers)
    watches.hurry(watcher, beganMs)
    for (;;) {
      await this.passOn(this.taken)
      const { events } = watcher.take()
      this.taken = events.flatMap((event) => (event.type === 'change' ? [event.cell] : []))
      if (this.taken.length < events.length) this.cursor = START
      if (this.cursor !== undefined) await this.scanPage(this.cursor)
      else if (watcher.currentMs >= beganMs) break
      else await watcher.untilReady(sleeper, WAIT_MS)
    }
    await this.passOn(this.taken)
    this.taken = []
  }

  private async openWatcher(): Promise<Watcher> {
    if (!this.isClosed && this.watcher?.isClosed !== false) {
      this.watcher?.close()
      this.watcher = await this.node.watches.open(
        { prefix: SQL_KEY_PREFIX },
        { needsValues: false },
      )
      this.cursor = START
      this.taken = []
    }
    if (!this.isClosed) return this.watcher!
    this.watcher?.close()
    throw new CassioError('CASSIO_CLOSED', "the home's changes are no longer followed")
  }

  private async scanPage(cursor: ScanCursor): Promise<void> {
    const { node } = this
    // Read the values too. Without them, a cell written by Paxos has only its ballot, not the stamp
    // of its last change.
    const options = { level: 'QUORUM', keysOnly: false, packed: true, withDead: true } as const
    const params = { ...cursor, ...options, prefix: SQL_KEY_PREFIX, limit: PAGE_CELLS }
    const deadlineMs = node.transport.time.refresh() + PAGE_MS
    const page = await node.scan(params, deadlineMs, node.access.own)
    await this.passOn(unpackCells(page.cells))
    invariant(this.cursor === cursor, 'one pass runs at a time')
    this.cursor = page.next
  }

  private async passOn(cells: readonly Buffer[]): Promise<void> {
    if (cells.length === 0) return
    await this.onCells(Buffer.concat(cells.map((cell) => cellWithoutValue(cell, 0))))
  }
}
