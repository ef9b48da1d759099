import type { Random, Timer, Timers } from '@cassiopeia/env'
import {
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  ChangeMark,
  type ChangesAnswer,
  type ChangesParams,
  COLOCATED_TABLE_AT,
  cellBytes,
  cellKey,
  cellKeyLength,
  cellSize,
  cellValue,
  cellWithoutValue,
  type ExpiryFilter,
  expireCell,
  HeaderField,
  invariant,
  isHeaderCell,
  isKeyspaceKey,
  isSerial,
  KEYSPACE_PREFIX_BYTES,
  KeyMap,
  keyHash,
  kindOfCell,
  kindOfKey,
  momentOf,
  ROUND_BYTES,
  readUint32,
  STAMP_BYTES,
  type StampText,
  SWEPT_FLAG,
  setCellSize,
  stampMs,
  stampText,
  WriteMode,
  withoutRecord,
  writeCell,
} from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'
import type { LoopTime } from '../../base/transport/loop-time'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { seatsAmong } from '../../cluster/topology/row-levels'
import { acceptorsOf } from '../paxos/home/home-replicas'
import { isStatementCell } from '../statement-copies/whole-rule'
import type { ExpiryWatch } from './expiry-watch'
import { rowOfKey } from './feed-scope'
import {
  EXPIRED,
  filterName,
  type KeyFilter,
  keyOfFilterName,
  parsePeerFilter,
  prefixesOf,
  TABLE,
} from './filter'
import { type RecordedChange, Recorder } from './recorder'
import { isChangesCursor } from './watch-calls'

/** The default memory limit for the recorded changes of all watched keys and prefixes. */
const BYTES_MAX = 16 * 1024 * 1024
/** A recorded change takes this much memory besides its cell. */
const OVERHEAD_BYTES = 100
/** Larger cells are kept without their values, which are read when they are needed. */
export const JOURNAL_CELL_BYTES_MAX: number = 64 * 1024
/**
 * A *filter* is a watched key or list of prefixes. A node *follows* a filter by polling for its
 * changes continuously. If no node has polled for this long, the changes are no longer recorded.
 */
const LIFE_MS = 60_000
/** A long poll is held for at most this long. */
export const WAIT_MS_MAX = 10_000
/** At a replication factor of 3, each node's 4,096 watches of keys need 12,288 on every node. */
const RECORDERS_MAX = 16_384
/** Filter names may total this many times `bytesMax`. Memory holds about 3 copies of each name. */
const NAMES_FACTOR = 2
/**
 * An atomic operation that changes nothing still rewrites its key's cell. Such a write is not
 * recorded if the key's last real change is older than this.
 */
const RECENT_MS = 60_000

/**
 * Records the writes that this node stores as a replica, so that the feeds (`feed.ts`) of any node
 * can poll for them. Each followed filter has its own journal in memory, a `Recorder`; without
 * followers nothing is recorded. Changes are in the order in which they became durable here. Cells
 * that repair copies from other replicas are not recorded one by one: see `noteCopies`.
 */
export class ChangeJournal {
  /** Whether anything is to be recorded. Checked before each write. */
  isWatched = false
  /** Notices when keys expire. It is active only while some node follows expiries. */
  expiries: ExpiryWatch | undefined
  view: ClusterView | undefined
  private readonly recorders = new KeyMap<Recorder>()
  /**
   * The lengths of all followed prefixes. Only prefixes of these lengths are looked up for a key.
   */
  private prefixLengths: readonly number[] = []
  /** How many followed prefixes have each of these lengths. */
  private readonly lengthCounts = new Map<number, number>()
  private readonly byPrefix = new KeyMap<Recorder[]>()
  /** By the number of the table. Rows reach no other recorder, so no watch of keys sees them. */
  private readonly byTable = new Map<number, Recorder>()
  private readonly pages = new JournalPages()
  private namesBytes = 0
  private bytes = 0
  /** The recorder of each recorded change, beginning with the oldest change. */
  private order: Recorder[] = []
  private orderHead = 0
  private timer: Timer | undefined
  private isClosed = false

  constructor(
    private readonly timers: Timers,
    private readonly time: LoopTime,
    private readonly random: Random,
    private readonly bytesMax = BYTES_MAX,
  ) {}

  get memoryBytes(): number {
    return this.bytes + this.namesBytes
  }

  /**
   * Wraps `sink` in a sink that also records the write once it is durable. A cell that locks its
   * key is recorded too: the Paxos round that wrote the lock may also have changed the key's value,
   * or decided an earlier proposal.
   */
  noting(
    mode: WriteMode,
    cell: Buffer,
    at: number,
    sink: WriteSink,
    parent?: StampText,
  ): WriteSink {
    if (!kindOfCell(cell, at).isWatched) return this.notingRow(mode, cell, at, sink)
    if (this.recorders.size === this.byTable.size) return sink
    if (this.expiries?.isActive === true) this.expiries.note(cell, at)
    if (mode === WriteMode.repair) return sink
    const recorders = this.recordersOf(cellKey(cell, at))
    if (recorders.length === 0) return sink
    const change = recentChangeIn(cell, at, this.marksOf(mode, cell, at), parent)
    if (change === undefined) return sink
    return {
      onWritten: (token, newest, newestAt) => {
        // A newer version in the store has been recorded already, or predates the journal.
        if (newest === undefined) this.add(recorders, change)
        sink.onWritten(token, newest, newestAt)
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }

  /**
   * Answers a feed of this node. If there are no changes yet, it waits for one, but at most for
   * `waitMs`.
   * @throws CassioError CASSIO_INVALID, CASSIO_CLOSED.
   */
  async answer(params: unknown): Promise<ChangesAnswer> {
    this.checkOpen()
    const { filter: given, from, waitMs, name } = (params ?? {}) as Partial<ChangesParams>
    const recorder = this.recorderFor(parsePeerFilter(given), name)
    if (from === undefined) return recorder.answer(from)
    const cursor = isChangesCursor(from) ? from : { journal: '', number: 0 }
    if (!recorder.endsAt(cursor) || !(Number(waitMs) > 0)) return recorder.answer(cursor)
    await this.untilChange(recorder, Math.min(Number(waitMs), WAIT_MS_MAX))
    recorder.askedMs = this.time.nowMs
    return recorder.answer(cursor)
  }

  /**
   * Refuses polls once the node stops, because the timer of a poll would outlive the node.
   * @throws CassioError CASSIO_CLOSED.
   */
  checkOpen(): void {
    if (this.isClosed) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
  }

  /**
   * Returns the recorder of a filter, and creates it if there is none.
   * @param proposed The name for a new journal: see `ChangesParams.name`. Ignored unless valid.
   */
  recorderFor(filter: KeyFilter | ExpiryFilter, proposed?: unknown): Recorder {
    const name = filterName(filter)
    let recorder = this.recorders.get(name)
    if (recorder === undefined) {
      const namesBytesMax = NAMES_FACTOR * this.bytesMax
      while (this.recorders.size >= RECORDERS_MAX || this.namesBytes > namesBytesMax) {
        this.forgetLeastUsed()
      }
      const isValid = typeof proposed === 'string' && /^[0-9a-f]{16}$/.test(proposed)
      const journal = isValid ? proposed : newJournalName(this.random)
      recorder = new Recorder(journal, this.time.nowMs, prefixesOf(filter))
      this.list(name, recorder)
      if ('table' in filter) this.byTable.set(filter.table, recorder)
      this.onRecorders()
    }
    recorder.askedMs = this.time.nowMs
    return recorder
  }

  isFollowed(key: Buffer): boolean {
    return this.recorders.size > 0 && kindOfKey(key).isWatched && this.recordersOf(key).length > 0
  }

  /**
   * Records that repair has copied these cells from another datacenter. There may be millions, so
   * each journal gets only one entry for them.
   */
  noteCopies(cells: readonly Buffer[]): void {
    if (!this.isWatched) return
    const noted = new Set<Recorder>()
    for (const cell of cells) {
      if (!kindOfCell(cell, 0).isWatched) continue
      if (this.expiries?.isActive === true) this.expiries.note(cell, 0)
      const key = cellKey(cell, 0)
      const recorders = this.recordersOf(key).filter((each) => !noted.has(each))
      if (recorders.length === 0) continue
      for (const recorder of recorders) noted.add(recorder)
      this.add(recorders, { cell: bareCellOf(key), marks: ChangeMark.copied })
    }
  }

  /** Like `noteCopies`, for the rows of a CQL partition that bypass `noting`. */
  noteIngested(cell: Buffer): void {
    const recorder = this.view?.hasDatacenters ? this.recorderOfRow(cell, 0) : undefined
    if (recorder === undefined) return
    this.add([recorder], { cell: bareCellOf(cellKey(cell, 0)), marks: ChangeMark.copied })
  }

  /** Ends the matching filters' journals. Their followers learn that changes may be missing. */
  forgetFilters(isMeant: (filter: KeyFilter) => boolean): void {
    for (const [name, recorder] of this.recorders) {
      const key = keyOfFilterName(name)
      const filter = key === undefined ? { prefixes: recorder.prefixes } : { key }
      if (name !== EXPIRED && !name.startsWith(TABLE) && isMeant(filter))
        this.forget(name, recorder)
    }
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
    for (const recorder of this.recorders.values()) recorder.close()
    this.recorders.clear()
    this.byTable.clear()
    this.expiries?.end()
    this.isWatched = false
  }

  /**
   * Records a write to a watched table. Repair's copies count too, because they can make a write
   * visible. The sweep and the copies of a move change nothing that readers see.
   */
  private notingRow(mode: WriteMode, cell: Buffer, at: number, sink: WriteSink): WriteSink {
    const recorder = this.recorderOfRow(cell, at)
    if (recorder === undefined || (cellValue(cell, at)[1]! & SWEPT_FLAG) !== 0) return sink
    const view = mode === WriteMode.repair ? this.view : undefined
    if (view && rowOfKey(view, cellKey(cell, at)).move?.joiner === view.ownIndex) return sink
    const marks = mode === WriteMode.write ? 0 : ChangeMark.late
    const change = { cell: withHashedValue(cell, at), marks }
    return {
      onWritten: (token, newest, newestAt) => {
        this.add([recorder], change)
        sink.onWritten(token, newest, newestAt)
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }

  private recorderOfRow(cell: Buffer, at: number): Recorder | undefined {
    if (this.byTable.size === 0 || !isStatementCell(cell, at)) return undefined
    return this.byTable.get(readUint32(cell, at + CELL_HEADER_BYTES + COLOCATED_TABLE_AT))
  }

  private marksOf(mode: WriteMode, cell: Buffer, at: number): number {
    const isHint = mode === WriteMode.hint
    const late = isHint ? ChangeMark.late : 0
    const view = this.view
    if (view?.hasDatacenters !== true) return late
    const isDecided = isSerial(cell, at) && isOutsideHome(view, cellKey(cell, at))
    return late | (isHint ? ChangeMark.hinted : 0) | (isDecided ? ChangeMark.decided : 0)
  }

  private untilChange(recorder: Recorder, waitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const forget = recorder.onNextChange(() => {
        timer.cancel()
        // Waits for the end of this event-loop turn, to return all its changes together.
        this.timers.soon(resolve)
      })
      const timer = this.timers.after(waitMs, () => {
        forget()
        resolve()
      })
    })
  }

  private add(recorders: readonly Recorder[], { cell, marks, round }: RecordedChange): void {
    const { pages } = this
    const change = { cell: pages.keep(cell), marks, round: round && pages.keep(round) }
    for (const recorder of recorders) {
      recorder.add(change)
      this.order.push(recorder)
      this.bytes += change.cell.length + OVERHEAD_BYTES
    }
    while (this.bytes > this.bytesMax) {
      const recorder = this.order[this.orderHead]!
      this.orderHead += 1
      this.bytes -= recorder.forgetOldest() + OVERHEAD_BYTES
    }
    invariant(this.bytes >= 0, 'the journal frees no more than it holds')
    if (this.orderHead * 2 > this.order.length) {
      this.order = this.order.slice(this.orderHead)
      this.orderHead = 0
    }
  }

  private recordersOf(key: Buffer): readonly Recorder[] {
    const found: Recorder[] = []
    const name = key.toString('latin1')
    const exact = this.recorders.get(`key ${name}`)
    if (exact !== undefined) found.push(exact)
    for (const length of this.prefixLengths) {
      if (length > key.length) break
      // A prefix too short to name a keyspace matches only keys of keyspace 0.
      if (length < KEYSPACE_PREFIX_BYTES && isKeyspaceKey(key)) continue
      const recorders = this.byPrefix.get(name.slice(0, length))
      if (recorders !== undefined) found.push(...recorders)
    }
    return found
  }

  private list(name: string, recorder: Recorder): void {
    this.recorders.set(name, recorder)
    this.namesBytes += name.length
    for (const prefix of recorder.prefixes) {
      const text = prefix.toString('latin1')
      this.byPrefix.set(text, [...(this.byPrefix.get(text) ?? []), recorder])
      this.countLength(text.length, 1)
    }
  }

  private forget(name: string, recorder: Recorder): void {
    this.recorders.delete(name)
    if (name.startsWith(TABLE)) this.byTable.delete(Number(name.slice(TABLE.length)))
    this.namesBytes -= name.length
    for (const prefix of recorder.prefixes) {
      const text = prefix.toString('latin1')
      const others = this.byPrefix.get(text)?.filter((each) => each !== recorder) ?? []
      if (others.length > 0) this.byPrefix.set(text, others)
      else this.byPrefix.delete(text)
      this.countLength(text.length, -1)
    }
    recorder.close()
  }

  private countLength(length: number, change: 1 | -1): void {
    const { lengthCounts } = this
    const count = (lengthCounts.get(length) ?? 0) + change
    if (count > 0) lengthCounts.set(length, count)
    else lengthCounts.delete(length)
    if (lengthCounts.size === this.prefixLengths.length) return
    this.prefixLengths = [...lengthCounts.keys()].sort((a, b) => a - b)
  }

  private onRecorders(): void {
    this.isWatched = this.recorders.size > 0
    const expired = this.recorders.get(EXPIRED)
    if (expired === undefined) this.expiries?.end()
    else {
      this.expiries?.begin((key, version, expiryMs) => {
        const cell = bareCellOf(key)
        cell.write(version, CELL_STAMP_AT, 'hex')
        expireCell(cell, 0, expiryMs)
        this.add([expired], { cell, marks: 0 })
      })
    }
    if (!this.isWatched) {
      this.order = []
      this.orderHead = 0
      this.bytes = 0
      return
    }
    if (this.timer !== undefined) return
    this.timer = this.timers.after(LIFE_MS / 4, () => {
      this.timer = undefined
      this.forgetIdle()
      this.onRecorders()
    })
  }

  private forgetIdle(): void {
    const lateMs = this.time.refresh() - LIFE_MS
    for (const [name, recorder] of this.recorders) {
      if (recorder.askedMs < lateMs) this.forget(name, recorder)
    }
  }

  private forgetLeastUsed(): void {
    let oldest: readonly [string, Recorder] | undefined
    for (const entry of this.recorders) {
      if (oldest === undefined || entry[1].askedMs < oldest[1].askedMs) oldest = entry
    }
    this.forget(...oldest!)
  }
}

/** A tombstone without a stamp. It only names a key. */
export function bareCellOf(key: Buffer): Buffer {
  const cell = Buffer.alloc(cellBytes(key.length, 0))
  writeCell(cell, 0, key, Buffer.alloc(0), CellFlag.tombstone, 0)
  return cell
}

/** Copies a row's cell with a hash in place of its value. Two writes may share key and stamp. */
function withHashedValue(cell: Buffer, at: number): Buffer {
  const [key, value] = [cellKey(cell, at), cellValue(cell, at)]
  const hash = Buffer.allocUnsafe(4)
  hash.writeUInt32BE(keyHash(value, 0, value.length) >>> 0)
  const copy = Buffer.allocUnsafe(cellBytes(key.length, hash.length))
  writeCell(copy, 0, key, hash, 0, 0)
  cell.copy(copy, CELL_STAMP_AT, at + CELL_STAMP_AT, at + CELL_STAMP_AT + STAMP_BYTES)
  return copy
}

/** Whether this replica is in a datacenter that runs no Paxos, and so gets only decided cells. */
function isOutsideHome(view: ClusterView, key: Buffer): boolean {
  const row = rowOfKey(view, key)
  return seatsAmong(row, ~acceptorsOf(view, row)).includes(view.ownIndex)
}

export function newJournalName(random: Random): string {
  return random.bytes(8).toString('hex')
}

/** @returns the journal entry for a cell; undefined if the cell only repeats an old change. */
function recentChangeIn(
  cell: Buffer,
  at: number,
  given: number,
  parent: StampText | undefined,
): RecordedChange | undefined {
  const isAtomic = isSerial(cell, at)
  const plain = isAtomic
    ? withoutRecord(cell, at)
    : Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
  let marks = given
  let round: Buffer | undefined
  if (isAtomic) {
    const ageMs = stampMs(cell, at + CELL_STAMP_AT) - stampMs(plain, CELL_STAMP_AT)
    // A round that applies a plain write changes the key, however old that write's stamp is.
    const version = stampText(plain, CELL_STAMP_AT)
    const isChange = parent !== undefined && parent < version
    if (ageMs > RECENT_MS && !isChange) return undefined
    const ballot = stampText(cell, at + CELL_STAMP_AT)
    // A Paxos round that rewrites an earlier version is marked as a late change, unless the round
    // names its own ballot as the parent: see `Step.parent`.
    const isAgain = !isChange && parent !== ballot && momentOf(ballot) !== momentOf(version)
    marks |= ChangeMark.atomic | (isAgain ? ChangeMark.late : 0)
    round = Buffer.allocUnsafe(ROUND_BYTES).fill(0)
    round.write(ballot + (parent ?? ballot), 'hex')
  }
  if (isHeaderCell(plain, 0)) {
    return { cell: withFixedPart(plain), marks: marks | ChangeMark.valueless, round }
  }
  if (plain.length <= JOURNAL_CELL_BYTES_MAX) return { cell: plain, marks, round }
  return { cell: cellWithoutValue(plain, 0), marks: marks | ChangeMark.valueless, round }
}

/** Copies a collection's header cell without its summary. Feeds need only the type and size. */
function withFixedPart(cell: Buffer): Buffer {
  const size = Math.min(cell.length, cellBytes(cellKeyLength(cell, 0), HeaderField.summary))
  const copy = Buffer.from(cell.subarray(0, size))
  setCellSize(copy, 0, size)
  return copy
}

const PAGE_BYTES = 16 * 1024
/** Larger buffers get memory of their own, so at most this much of a page stays unused. */
const SHARED_BYTES_MAX = PAGE_BYTES / 8

/**
 * Allocates the memory of recorded changes. A small buffer from Node's pool keeps 8 KiB alive,
 * which would let a journal hold fifty times its limit. These pages hold only changes, which are
 * dropped oldest first, so the pages become garbage one after the other.
 */
class JournalPages {
  private page = Buffer.alloc(0)
  private used = 0

  /** Returns the bytes in memory that holds only recorded changes. They must not be modified. */
  keep(bytes: Buffer): Buffer {
    const { length } = bytes
    if (bytes.buffer.byteLength === length) return bytes
    if (length > SHARED_BYTES_MAX) return Buffer.alloc(length, bytes)
    if (this.used + length > this.page.length) {
      this.page = Buffer.allocUnsafeSlow(PAGE_BYTES)
      this.used = 0
    }
    this.used += bytes.copy(this.page, this.used)
    return this.page.subarray(this.used - length, this.used)
  }
}
