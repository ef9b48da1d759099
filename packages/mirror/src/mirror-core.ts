import {
  CELL_STAMP_AT,
  ChangeMark,
  cellExpiryMs,
  cellKey,
  formatStamp,
  invariant,
  isTombstone,
  KeyMap,
  type StampText,
  stampMs,
  stampTextMs,
  unpackCells,
} from '@cassiopeia/protocol'
import {
  Entries,
  type Entry,
  EXPIRED,
  GONE_MS,
  MISSING,
  nameOf,
  OVERHEAD_BYTES,
  stampOf,
} from './entries'
import {
  type MirrorSink,
  type MirrorState,
  NEVER,
  nameOfKey,
  type Removal,
  type SourceEvent,
} from './ports'

/** A key whose value is in doubt, and must be read from the cluster at QUORUM. */
export interface PendingRead {
  readonly name: string
  /** The mirror has every write of this key that was acknowledged before this time. */
  readonly currentMs: number
  dueMs: number
  /** The stamp of the newest version from the watch that was held back for this read, or ''. */
  stamp: string
  /** By this time, the write of version `stamp` has reached a quorum or has failed. */
  settledMs: number
  sentMs: number
  /** Whether the watch or a scan has delivered a version since the read was sent. */
  isOvertaken: boolean
}

/** A write that has reached one replica is acknowledged within this time, or never. */
const IN_FLIGHT_MS = 15_000
/** `advance` loops over all pending reads. With more than this many, it keeps the old state. */
const READS_COMPARED_MAX = 1_000

/**
 * Decides what a mirror (a local copy of the keys with a prefix) contains, and up to when it is
 * current. The inputs are a watch (a stream of changes), scans, and reads of single keys at QUORUM.
 * Pure.
 *
 * 1. The watch starts first, then a scan. Of two versions of a key, the higher stamp wins. The
 *    stamps of deleted keys are remembered, because a page of the scan may be older than a delete.
 * 2. A gap means that the watch may have missed changes, so another scan follows. A gap during a
 *    scan also needs a new scan: the missed change may belong to a page that was already read.
 * 3. If a scan lacks a key of the mirror, or shows an older version, the scan may just have passed
 *    that key before it was written. So the key is read before it is removed or reverted.
 * 4. A scan shows no tombstones, so an old version from the watch could resurrect a deleted key. So
 *    if the version may predate the scan, and the scan has not returned the key, the key is read.
 * 5. A read may miss a write that is still on its way to a quorum, and the watch will not report
 *    that write again. So a read that contradicts a recent version is repeated after
 *    `IN_FLIGHT_MS`.
 *
 * "Current up to T" means that the mirror has every write acknowledged before T. The mirror is
 * current up to the start of its last finished scan. If there was no gap since that start, it is
 * current as far as the watch is. While a key waits for a read, T does not advance.
 *
 * If the source is another mirror, none of this applies: we adopt its versions and its T.
 */
export class MirrorCore {
  readonly entries: Entries
  private state: MirrorState = { isComplete: false, currentMs: NEVER }
  private readonly reads = new KeyMap<PendingRead>()
  /** The mirror is current up to this time, except for the keys in `reads`. */
  private basisMs = NEVER
  private watchedMs = NEVER
  /**
   * `hasNewGap`: the watch had a gap since the latest scan began, even if that scan is still
   * running. `hasOpenGap`: the watch had a gap since the start of the last scan that has finished.
   */
  private hasNewGap = true
  private hasOpenGap = true
  private scan = { number: 0, startMs: NEVER, isRunning: false }
  /** The start of the latest scan that could overtake the watch, for rule 4. */
  private leadingScan = { startMs: NEVER, startWallMs: NEVER }

  /** @param accepts Selects the keys to keep. */
  constructor(
    private readonly sink: Pick<MirrorSink, 'put' | 'remove' | 'onSkip'>,
    private readonly accepts: (key: Buffer) => boolean = () => true,
  ) {
    this.entries = new Entries(sink)
  }

  get needsScan(): boolean {
    return this.hasNewGap
  }

  /**
   * Whether a scan's pages must wait until the watch has passed them. Otherwise a periodic scan
   * would skip versions of busy keys. Rule 4 is not needed for such a scan.
   */
  get scansBehindWatch(): boolean {
    return this.sink.onSkip !== undefined && !this.hasOpenGap
  }

  get hasReads(): boolean {
    return this.reads.size > 0
  }

  get bytes(): number {
    return this.entries.bytes + this.reads.size * OVERHEAD_BYTES
  }

  /** Adds cells from a saved copy of the mirror. Call it before anything else. */
  restore(cells: Buffer): void {
    invariant(this.scan.number === 0, 'a copy is restored before the first scan')
    for (const cell of this.wanted(cells)) this.entries.put(nameOf(cell), cell, -1, -IN_FLIGHT_MS)
  }

  /** Call it after `restore` has received the whole saved copy. */
  onRestored(currentMs: number, offsetMs: number | undefined): void {
    this.state = { isComplete: true, currentMs }
    this.basisMs = currentMs
    this.entries.offsetMs = offsetMs
  }

  /** Removes what has expired. @returns the state after all events so far. */
  advance(nowMs: number): MirrorState {
    this.entries.expire(nowMs)
    if (!this.scan.isRunning) this.entries.forgetOld(nowMs)
    if (this.reads.size > READS_COMPARED_MAX) return this.state
    let currentMs = this.basisMs
    for (const read of this.reads.values()) currentMs = Math.min(currentMs, read.currentMs)
    if (currentMs > this.state.currentMs) this.state = { isComplete: true, currentMs }
    return this.state
  }

  /** Call it when changes may have been missed, as when a new watch begins. */
  onGap(): void {
    this.hasNewGap = true
    this.hasOpenGap = true
    this.sink.onSkip?.()
  }

  /** Brings forward the reads that the mirror needs to be current up to `wantedMs`. */
  hurry(wantedMs: number): void {
    for (const read of this.reads.values()) {
      if (read.currentMs < wantedMs) read.dueMs = Math.min(read.dueMs, wantedMs)
    }
  }

  /** Whether `cell` may be newer than the last version of its key that the mirror has seen. */
  lacks(cell: Buffer): boolean {
    if (!this.accepts(cellKey(cell, 0))) return false
    const { present, gone } = this.entries
    const name = nameOf(cell)
    return stampOf(cell) > ((present.get(name) ?? gone.get(name))?.stamp ?? '')
  }

  /** Schedules a read of the key. `currentMs` does not advance until the answer arrives. */
  reread(key: Buffer, nowMs: number): void {
    if (this.accepts(key)) this.scheduleRead(nameOfKey(key), nowMs)
  }

  /** Applies an event from a watch on the cluster. */
  onChanges({ cells, marks, parents, signal, currentMs, time }: SourceEvent, nowMs: number): void {
    if (time !== undefined && this.entries.setTime(time, nowMs)) this.onGap()
    if (signal === 'gap') this.onGap()
    for (const [i, cell] of unpackCells(cells).entries()) {
      if (!this.accepts(cellKey(cell, 0))) continue
      if (this.sink.onSkip !== undefined) {
        const isSkip = parents?.[i] && this.followsSkip(cell, parents[i], nowMs)
        if (isSkip || this.arrivesExpired(cell, nowMs)) this.sink.onSkip()
      }
      this.onChange(cell, ((marks?.[i] ?? 0) & ChangeMark.valueless) !== 0, nowMs)
    }
    this.watchedMs = Math.max(this.watchedMs, currentMs ?? NEVER)
    invariant(this.hasOpenGap || this.scan.number > 0, 'only a scan closes a gap')
    if (!this.hasOpenGap) this.basisMs = Math.max(this.basisMs, this.watchedMs)
  }

  beginScan(nowMs: number): void {
    if (!this.scansBehindWatch) {
      this.leadingScan = { startMs: nowMs, startWallMs: this.entries.wallMs(nowMs) }
    }
    this.scan = { number: this.scan.number + 1, startMs: nowMs, isRunning: true }
    this.hasNewGap = false
  }

  onPage(cells: Buffer, nowMs: number): void {
    invariant(this.scan.isRunning, 'a page belongs to a running scan')
    for (const cell of this.wanted(cells)) {
      if (!isTombstone(cell, 0)) this.offer(nameOf(cell), cell, nowMs)
    }
  }

  /** Call it after the last page. Schedules a read of each key that the scan did not confirm. */
  endScan(nowMs: number): void {
    invariant(this.scan.isRunning, 'only a running scan ends')
    for (const [name, { scan }] of this.entries.present) {
      if (scan !== this.scan.number) this.scheduleRead(name, nowMs)
    }
    this.scan.isRunning = false
    this.hasOpenGap = this.hasNewGap
    const watchedMs = this.hasOpenGap ? NEVER : this.watchedMs
    this.basisMs = Math.max(this.basisMs, this.scan.startMs, watchedMs)
  }

  /** Call it instead of `endScan` if a page could not be read. */
  failScan(): void {
    this.scan.isRunning = false
    this.hasNewGap = true
  }

  /** Returns the reads that are due. A read that gets no `onRead` is returned again next time. */
  takeReads(countMax: number, nowMs: number): PendingRead[] {
    const due: PendingRead[] = []
    for (const read of this.reads.values()) {
      if (read.dueMs > nowMs) continue
      read.sentMs = nowMs
      read.isOvertaken = false
      if (due.push(read) === countMax) break
    }
    return due
  }

  /** @param cell Undefined if the key has no value. */
  onRead(read: PendingRead, cell: Buffer | undefined, nowMs: number): void {
    const { name, sentMs, isOvertaken } = read
    invariant(sentMs !== NEVER, 'only a read that was sent is answered')
    const { entries, reads } = this
    reads.delete(name)
    const isTaken = cell !== undefined && this.offer(name, cell, nowMs)
    if (isOvertaken) {
      // The answer may be older than a version that arrived meanwhile, so read again.
      const currentMs = cell === undefined ? read.currentMs : sentMs
      reads.set(name, { ...read, currentMs, dueMs: nowMs })
      return
    }
    if (isTaken && stampOf(cell) >= read.stamp) return
    const entry = entries.present.get(name)
    const gone = entries.gone.get(name)
    if (gone?.isDeleted && gone.stamp >= read.stamp) return
    const settledMs = Math.max(read.settledMs, (entry?.arrivedS ?? NEVER) * 1_000 + IN_FLIGHT_MS)
    const isSettled = sentMs >= settledMs
    if (!isSettled) reads.set(name, { ...read, currentMs: sentMs, dueMs: settledMs, settledMs })
    if (entry === undefined || isTaken) return
    if (cell === undefined) {
      this.sink.onSkip?.()
      entries.remove(name, MISSING)
      entries.remember(name, { stamp: entry.stamp, isDeleted: false, sinceMs: nowMs })
    } else if (isSettled) entries.put(name, cell, this.scan.number, nowMs)
  }

  /** Applies an event from a source that is itself a mirror. */
  onMirrored({ cells, signal, currentMs, time }: SourceEvent, nowMs: number): void {
    const { entries } = this
    if (time !== undefined && entries.setTime(time, nowMs)) this.onGap()
    for (const cell of this.wanted(cells)) {
      const name = nameOf(cell)
      const entry = entries.present.get(name)
      if (isTombstone(cell, 0)) entries.remove(name, removalBy(cell))
      else if (entry !== undefined && isSame(entry, cell)) entry.scan = this.scan.number
      else entries.put(name, cell, this.scan.number, nowMs)
    }
    if (signal === 'begin') this.beginScan(nowMs)
    if (signal === 'ready') {
      for (const [name, { scan }] of entries.present) {
        if (scan !== this.scan.number) entries.remove(name, MISSING)
      }
      this.scan.isRunning = false
    }
    if (currentMs === undefined) return
    // Until 'ready', only some keys have been refreshed from the source, so the older time counts.
    this.basisMs = this.scan.isRunning ? Math.min(this.basisMs, currentMs) : currentMs
    const isComplete = this.state.isComplete || signal === 'ready'
    this.state = { isComplete, currentMs: this.basisMs }
  }

  private onChange(cell: Buffer, isValueless: boolean, nowMs: number): void {
    const { entries } = this
    const name = nameOf(cell)
    const stamp = stampOf(cell)
    const entry = entries.present.get(name)
    const known = (entry ?? entries.gone.get(name))?.stamp ?? ''
    if (isTombstone(cell, 0)) {
      if (stamp < known) return
      entries.remove(name, removalBy(cell))
      entries.remember(name, { stamp, isDeleted: true, sinceMs: nowMs })
      const read = this.reads.get(name)
      // The delete supersedes the version that the delayed read was to check, so drop the read.
      if (read !== undefined && read.dueMs > nowMs && stamp >= read.stamp) this.reads.delete(name)
      return
    }
    if (stamp <= known) return
    const isConfirmed = entry?.scan === this.scan.number
    if (isValueless || (!isConfirmed && this.mayPrecedeScan(cell))) {
      this.scheduleRead(name, nowMs, stamp)
      return
    }
    this.overtake(name)
    entries.put(name, cell, this.scan.number, nowMs)
  }

  /** Whether a change from the watch has replaced a version that never arrived. */
  private followsSkip(cell: Buffer, parent: StampText, nowMs: number): boolean {
    const { entries } = this
    const name = nameOf(cell)
    const entry = entries.present.get(name)
    const known = (entry ?? entries.gone.get(name))?.stamp ?? ''
    if (Buffer.from(parent, 'hex').toString('latin1') <= known) return false
    // The parent may also be a delete that the scan could not show, or that has been forgotten.
    const knownSinceMs = Math.max(this.leadingScan.startWallMs, entries.wallMs(nowMs) - GONE_MS)
    return entry !== undefined || stampTextMs(parent) > knownSinceMs
  }

  /** Whether a change removes a key by a new expiry that has passed. No sink gets its value. */
  private arrivesExpired(cell: Buffer, nowMs: number): boolean {
    const expiryMs = cellExpiryMs(cell, 0)
    if (expiryMs === 0 || expiryMs > this.entries.wallMs(nowMs)) return false
    return (this.entries.present.get(nameOf(cell))?.expiryMs ?? expiryMs) !== expiryMs
  }

  /** Whether this version from the watch may have been overwritten before the scan began. */
  private mayPrecedeScan(cell: Buffer): boolean {
    const { startMs, startWallMs } = this.leadingScan
    return this.watchedMs < startMs || stampMs(cell, CELL_STAMP_AT) <= startWallMs
  }

  /** Applies a version from a scan or a read. Returns false if a newer version is known. */
  private offer(name: string, cell: Buffer, nowMs: number): boolean {
    const { entries } = this
    const stamp = stampOf(cell)
    const entry = entries.present.get(name)
    if (entry !== undefined && isSame(entry, cell)) {
      entry.scan = this.scan.number
      return true
    }
    if (entry === undefined ? this.isDeleted(name, stamp) : stamp < entry.stamp) return false
    if (stamp > ((entry ?? entries.gone.get(name))?.stamp ?? '')) this.sink.onSkip?.()
    this.overtake(name)
    entries.put(name, cell, this.scan.number, nowMs)
    return true
  }

  private isDeleted(name: string, stamp: string): boolean {
    const gone = this.entries.gone.get(name)
    return gone !== undefined && (gone.isDeleted ? stamp <= gone.stamp : stamp < gone.stamp)
  }

  /** @param stamp The stamp of the version from the watch that makes the read necessary, if any. */
  private scheduleRead(name: string, nowMs: number, stamp = ''): void {
    const read = this.reads.get(name) ?? {
      name,
      currentMs: this.basisMs,
      dueMs: nowMs,
      stamp,
      settledMs: NEVER,
      sentMs: NEVER,
      isOvertaken: true,
    }
    this.reads.set(name, read)
    read.dueMs = nowMs
    read.isOvertaken = true
    if (stamp === '' || stamp < read.stamp) return
    read.stamp = stamp
    read.settledMs = nowMs + IN_FLIGHT_MS
  }

  private overtake(name: string): void {
    const read = this.reads.get(name)
    if (read !== undefined) read.isOvertaken = true
  }

  private wanted(cells: Buffer): Buffer[] {
    return unpackCells(cells).filter((cell) => this.accepts(cellKey(cell, 0)))
  }
}

function isSame(entry: Entry, cell: Buffer): boolean {
  return entry.stamp === stampOf(cell) && entry.expiryMs === cellExpiryMs(cell, 0)
}

/** A tombstone with an expiry means "expired". A tombstone with a zero stamp means "missing". */
function removalBy(tombstone: Buffer): Removal {
  if (cellExpiryMs(tombstone, 0) > 0) return EXPIRED
  if (stampMs(tombstone, CELL_STAMP_AT) === 0) return MISSING
  return { stamp: formatStamp(tombstone, CELL_STAMP_AT), isExpired: false }
}
