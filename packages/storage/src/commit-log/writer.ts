import {
  type Clock,
  type Disk,
  isDiskFull,
  type Timer,
  type Timers,
  type Usage,
  unlessMissing,
} from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import { segmentName } from '../file-names'
import { removeIfThere } from '../file-operations'
import { InlineWrites } from '../inline-writes'
import type { SyncMode } from '../options'
import { watermarksOf } from '../watermarks'
import {
  BATCH_HEADER_BYTES,
  type Checksums,
  PREALLOCATED_BYTES_MAX,
  SEGMENT_HEADER_BYTES,
} from './format'
import { InlineSyncs } from './inline-syncs'
import { Segment } from './segment'

export interface LogSettings {
  readonly directory: string
  readonly sync: SyncMode
  readonly syncIntervalMs: number
  readonly segmentBytes: number
  /** Batches up to this size are written synchronously, as long as such writes are quick. */
  readonly inlineWriteBytesMax: number
  /** Disk space that the log leaves to other files. */
  readonly diskReserveBytes: number
}

export interface LogPorts {
  readonly disk: Disk
  readonly timers: Timers
  readonly clock: Clock
  readonly usage?: Usage
  /**
   * Runs work that waits for the disk on the event loop, after sending what should not wait for it.
   * Without this port, only other threads sync.
   */
  readonly runBlocking?: ((work: () => void) => void) | undefined
}

/**
 * The log preallocates its file with zeros, which makes syncs faster. The zeros take at most 1 /
 * RESERVE_DIVISOR of `diskReserveBytes`.
 */
const RESERVE_DIVISOR = 16

/**
 * No zeros are preallocated after a batch of this size or more. Such batches would soon overwrite
 * the zeros, so every byte would be written twice.
 */
const PREALLOCATED_BATCH_BYTES_MAX = 256 * 1024

/** A segment (a file of the log) to which nothing is appended any more. */
export interface SealedSegment {
  readonly number: number
  /** Bytes of the segment's valid part, which is durable. */
  readonly durableBytes: number
  /** Size of the file. An empty batch and zeros may follow the valid part. */
  readonly fileBytes: number
}

export interface SegmentSize {
  readonly number: number
  readonly bytes: number
}

/**
 * Appends batches to the commit log, begins new segments, syncs as the sync mode requires, and
 * removes segments that are no longer needed.
 *
 * A segment is synced before its successor is created, in every mode. So no crash damages a segment
 * that has a successor, and recovery may treat such damage as an error.
 *
 * If a write fails because the disk is full (`isDiskFull`), the whole batch is discarded and the
 * log can be used again. After any other error the log must not be written again.
 */
export class LogWriter {
  /** Number of successful syncs. */
  syncs = 0
  /** Bytes written to segments. */
  written = 0
  private readonly syncTimes = new SyncTimes()
  /** Where the last batch's first cell is: the segment's number, and the offset in it. */
  cellsSegment = 0
  cellsAt = 0
  private current: Segment | undefined
  /** Whether the last attempt to create a segment failed, and may have left a file behind. */
  private halfMade = false
  private syncTimer: Timer | undefined
  /** The sync that `halt` has started. */
  private lastSync: Promise<void> | undefined
  /** Unfinished periodic syncs. With more than one the disk is an interval behind: writes wait. */
  private periodicSyncs = 0
  private readonly inline: InlineWrites
  private readonly inlineSyncs = new InlineSyncs(() => this.ports.usage?.loopActiveMs() ?? 0)
  private readonly preallocatedBytesMax: number

  /**
   * @param sealed The segments that recovery found, oldest first; nothing is appended to them. The
   * first batch creates the next segment.
   * @param first The oldest segment that is needed, or a number above all of `sealed` if none is.
   * @param onSyncFailed Called when an asynchronous sync has failed: nothing may be written then.
   */
  constructor(
    private readonly settings: LogSettings,
    private readonly ports: LogPorts,
    private readonly sealed: SealedSegment[],
    private first: number,
    private readonly onSyncFailed: (error: unknown) => void,
  ) {
    this.inline = new InlineWrites(ports.clock, settings.inlineWriteBytesMax)
    const share = Math.floor(settings.diskReserveBytes / RESERVE_DIVISOR)
    this.preallocatedBytesMax = Math.min(share, PREALLOCATED_BYTES_MAX)
  }

  /** The longest write or sync of the last 30 to 60 seconds, including unfinished ones. */
  get slowestSyncMs(): number {
    return this.syncTimes.slowestMs(this.ports.clock.monotonicMs())
  }

  /** @see SyncTimes.recentMs */
  get recentSyncMs(): number {
    return this.syncTimes.recentMs(this.ports.clock.monotonicMs())
  }

  get nextNumber(): number {
    return Math.max(this.current?.number ?? this.sealed.at(-1)?.number ?? 0, this.first - 1) + 1
  }

  /**
   * Writes a batch, as durably as the sync mode promises. Wait for the promise before the next
   * call.
   *
   * @param cells Must not change before the promise settles.
   * @param forceRoll Whether to begin a new segment, whatever the size of the current one.
   */
  append(
    cellCount: number,
    cells: readonly Buffer[],
    forceRoll: boolean,
    checksums?: Checksums,
  ): Promise<void> {
    return this.timed(() => this.appendBatch(cellCount, cells, forceRoll, checksums))
  }

  private async appendBatch(
    cellCount: number,
    cells: readonly Buffer[],
    forceRoll: boolean,
    checksums: Checksums | undefined,
  ): Promise<void> {
    if (this.periodicSyncs > 1) await this.sync()
    if (this.mustRoll(forceRoll)) await this.roll()
    const segment = this.current
    invariant(segment !== undefined, 'there is a segment to append to')
    const before = segment.bytes
    try {
      if (this.inline.takes(sizeOf(cells))) this.appendTimed(segment, cellCount, cells, checksums)
      else await segment.append(cellCount, cells, checksums)
    } catch (error) {
      if (isDiskFull(error)) await segment.rewind()
      throw error
    }
    this.noteCells(segment, before)
    const appended = segment.bytes - before
    this.written += appended
    if (this.settings.sync === 'group') {
      const bytesMax = Math.min(PREALLOCATED_BATCH_BYTES_MAX, this.preallocatedBytesMax)
      const { isGrowing } = segment
      if (isGrowing && appended < bytesMax) {
        await segment.preallocate(this.preallocatedBytesMax, this.settings.segmentBytes)
        this.written += segment.fileBytes - segment.bytes
      }
      const begunMs = this.ports.clock.monotonicMs()
      await this.syncSegment(segment)
      // The sync of a file that has grown is slow, and never runs on the event loop.
      if (!isGrowing)
        this.inlineSyncs.note(cellCount, begunMs, this.ports.clock.monotonicMs(), false)
    }
    if (this.settings.sync === 'periodic') this.armSync()
  }

  /**
   * Whether `appendNow` would accept a batch of `bytes` bytes. The batch must be small, no new
   * segment may be due, and recent synchronous writes must have been quick. If the sync mode waits
   * for the disk, `InlineSyncs` must agree too.
   */
  takesNow(bytes: number, forceRoll: boolean): boolean {
    if (this.mustRoll(forceRoll) || !this.inline.takes(bytes)) return false
    if (this.settings.sync !== 'group') return this.periodicSyncs <= 1
    const { clock, runBlocking } = this.ports
    if (runBlocking === undefined || !this.current!.maySyncNow(bytes)) return false
    return this.inlineSyncs.takes(bytes, clock.monotonicMs())
  }

  /**
   * Like `append`, but synchronous. Throws the same errors. When the disk is full, the caller must
   * call `rewind` and wait for it before the next batch.
   */
  appendNow(cellCount: number, cells: readonly Buffer[], checksums?: Checksums): void {
    const segment = this.current
    invariant(segment !== undefined, 'there is a segment to append to')
    const before = segment.bytes
    this.appendTimed(segment, cellCount, cells, checksums)
    this.noteCells(segment, before)
    this.written += segment.bytes - before
    if (this.settings.sync === 'periodic') this.armSync()
    if (this.settings.sync === 'group') this.syncNow(segment, cellCount)
  }

  private syncNow(segment: Segment, cellCount: number): void {
    const begunMs = this.ports.clock.monotonicMs()
    segment.syncNow()
    const nowMs = this.ports.clock.monotonicMs()
    this.syncTimes.note(begunMs, nowMs)
    this.inlineSyncs.note(cellCount, begunMs, nowMs, true)
    this.noteSynced(segment)
  }

  /** Cuts off the bytes of an `appendNow` that found the disk full. */
  async rewind(): Promise<void> {
    await this.current?.rewind()
  }

  private noteCells({ number }: Segment, batchAt: number): void {
    this.cellsSegment = number
    this.cellsAt = batchAt + BATCH_HEADER_BYTES
  }

  private appendTimed(
    segment: Segment,
    cellCount: number,
    cells: readonly Buffer[],
    checksums?: Checksums,
  ): void {
    this.inline.run(() => segment.appendSync(cellCount, cells, checksums))
  }

  /** Size of all files of the log. */
  get bytes(): number {
    return this.sealed.reduce((sum, { fileBytes }) => sum + fileBytes, this.current?.fileBytes ?? 0)
  }

  get segments(): number {
    return this.sealed.length + (this.current === undefined ? 0 : 1)
  }

  /** Paths of the sealed segments from `first` on. */
  sealedPaths(first: number): string[] {
    return this.sealed
      .filter(({ number }) => number >= first)
      .map(({ number }) => this.pathOf(number))
  }

  /** Returns the path of the first segment that is needed, but no longer in the directory. */
  async findMissing(): Promise<string | undefined> {
    const segments = this.sizesOf(this.first, Number.POSITIVE_INFINITY)
    const names = (await unlessMissing(this.ports.disk.list(this.settings.directory))) ?? []
    // A flush may have raised `first` meanwhile.
    const missing = segments.find(
      ({ number }) => number >= this.first && !names.includes(segmentName(number)),
    )
    return missing && this.pathOf(missing.number)
  }

  /**
   * Makes all batches durable that were appended before the call. More may be appended meanwhile.
   */
  async sync(): Promise<void> {
    const { current } = this
    if (current !== undefined && current.durableBytes < current.bytes) {
      await this.syncSegment(current)
    }
  }

  /**
   * Ends the current segment: all its bytes are durable then, and its file is never written again.
   */
  async seal(): Promise<void> {
    const last = this.current
    if (last === undefined) return
    this.cancelSync()
    if (last.durableBytes < last.bytes) await this.syncSegment(last)
    await last.close()
    const { number, durableBytes, fileBytes } = last
    this.sealed.push({ number, durableBytes, fileBytes })
    this.current = undefined
  }

  /** Numbers and file sizes of the existing segments from `from` to below `to`. */
  sizesOf(from: number, to: number): SegmentSize[] {
    const { current } = this
    const last = current && { number: current.number, fileBytes: current.fileBytes }
    return [...this.sealed, ...(last === undefined ? [] : [last])]
      .filter(({ number }) => number >= from && number < to)
      .map(({ number, fileBytes }) => ({ number, bytes: fileBytes }))
  }

  /**
   * Removes segments below `first`. The manifest must already say durably that they are not needed.
   * If a crash interrupts the removal, recovery completes it.
   * @param isKept Whether a segment must stay because tables refer to values in it.
   */
  async dropBelow(first: number, isKept: (segment: number) => boolean): Promise<void> {
    this.first = Math.max(this.first, first)
    while (this.sealed.length > 0 && this.sealed[0]!.number < first) {
      const { number } = this.sealed.shift()!
      if (!isKept(number)) await removeIfThere(this.ports.disk, this.pathOf(number))
    }
  }

  /**
   * Ends the current segment with an empty batch. That batch proves that everything before it is
   * durable, so recovery can tell real damage from a write that a crash has torn.
   */
  async close(): Promise<void> {
    this.cancelSync()
    const current = this.current
    if (current === undefined) return
    try {
      if (current.durableBytes < current.bytes) await this.syncSegment(current)
      await this.appendClosingBatch(current)
    } finally {
      await current.close()
    }
  }

  /**
   * Call it when the store has failed. Acknowledged writes that are not durable yet get one last
   * sync, which the segment omits if an earlier sync has failed.
   */
  halt(): void {
    this.cancelSync()
    const { current } = this
    if (this.settings.sync === 'group' || current === undefined) return
    if (current.durableBytes < current.bytes) this.lastSync = current.sync()
    // `abandon` reports a failure.
    this.lastSync?.catch(() => {})
  }

  private cancelSync(): void {
    this.syncTimer?.cancel()
    this.syncTimer = undefined
  }

  /** Closes the file without a further sync. Rejects if the sync of `halt` has failed. */
  async abandon(): Promise<void> {
    this.cancelSync()
    await this.current?.close()
    await this.lastSync
  }

  private mustRoll(forceRoll: boolean): boolean {
    const { current } = this
    return current === undefined || forceRoll || current.bytes >= this.settings.segmentBytes
  }

  private pathOf(number: number): string {
    return `${this.settings.directory}/${segmentName(number)}`
  }

  /** Appends the empty batch that closes a segment. On a full disk it is omitted, as in a crash. */
  private async appendClosingBatch(segment: Segment): Promise<void> {
    try {
      await segment.append(0, [])
    } catch (error) {
      if (!isDiskFull(error)) throw error
      await segment.rewind()
    }
    await this.syncSegment(segment)
  }

  private async roll(): Promise<void> {
    await this.seal()
    const { disk, clock } = this.ports
    const { directory } = this.settings
    const number = this.nextNumber
    const previous = this.sealed.at(-1)
    const { first } = this
    if (this.halfMade) await removeIfThere(disk, this.pathOf(number))
    this.halfMade = true
    this.current = await Segment.create(disk, directory, {
      number,
      first: Math.min(first, number),
      createdMs: clock.wallMs(),
      previousBytes: previous?.number === number - 1 ? previous.durableBytes : 0,
    })
    this.halfMade = false
    this.syncs += 1
    this.written += SEGMENT_HEADER_BYTES
  }

  private async syncSegment(segment: Segment): Promise<void> {
    try {
      await this.timed(() => segment.sync())
    } catch (error) {
      this.onSyncFailed(error)
      throw error
    }
    this.noteSynced(segment)
  }

  private noteSynced(segment: Segment): void {
    this.syncs += 1
    watermarksOf(this.ports.disk)?.note(this.settings.directory, [
      segment.number,
      segment.durableBytes,
    ])
  }

  private async timed(work: () => Promise<void>): Promise<void> {
    const { clock } = this.ports
    const begunMs = clock.monotonicMs()
    this.syncTimes.begin(begunMs)
    try {
      await work()
    } finally {
      this.syncTimes.end(begunMs, clock.monotonicMs())
    }
  }

  /** Schedules a sync `syncIntervalMs` after the oldest batch that is not yet durable. */
  private armSync(): void {
    this.syncTimer ??= this.ports.timers.after(this.settings.syncIntervalMs, () => {
      this.syncTimer = undefined
      const current = this.current
      if (current === undefined || current.durableBytes === current.bytes) return
      this.periodicSyncs += 1
      const ended = () => {
        this.periodicSyncs -= 1
      }
      // `syncSegment` reports a failure.
      this.syncSegment(current).then(ended, ended)
    })
  }
}

function sizeOf(buffers: readonly Buffer[]): number {
  let bytes = 0
  for (const { length } of buffers) bytes += length
  return bytes
}

/** `SyncTimes` remembers a duration for at least this long, and at most twice as long. */
const WINDOW_MS = 30_000

/** `SyncTimes` has no average after this long without a write. */
const IDLE_MS = 1_000
/** The weight of the newest write or sync in the moving average. */
const NEWEST_SHARE = 1 / 8

/** Measures the recent writes and syncs of the log. Pure: the caller passes monotonic times. */
export class SyncTimes {
  /** Start times of unfinished writes and syncs; there are only a few at a time. */
  private readonly running: number[] = []
  private windowFromMs = 0
  private longestMs = 0
  private longestBeforeMs = 0
  private averageMs = 0
  private notedMs = 0

  begin(nowMs: number): void {
    this.running.push(nowMs)
  }

  /** @param begunMs The time that was passed to `begin`. */
  end(begunMs: number, nowMs: number): void {
    this.note(begunMs, nowMs)
    this.running.splice(this.running.indexOf(begunMs), 1)
  }

  /** Records synchronous work, which needs no `begin`. */
  note(begunMs: number, nowMs: number): void {
    this.turnWindow(nowMs)
    this.longestMs = Math.max(this.longestMs, nowMs - begunMs)
    this.averageMs += (nowMs - begunMs - this.averageMs) * NEWEST_SHARE
    this.notedMs = nowMs
  }

  /** The moving average, or the time of an unfinished write if longer. 0 after an idle second. */
  recentMs(nowMs: number): number {
    const averageMs = nowMs - this.notedMs < IDLE_MS ? this.averageMs : 0
    return Math.max(averageMs, nowMs - Math.min(nowMs, ...this.running))
  }

  /** The longest write or sync of the last 30 to 60 seconds, including unfinished ones. */
  slowestMs(nowMs: number): number {
    this.turnWindow(nowMs)
    const runningMs = nowMs - Math.min(nowMs, ...this.running)
    return Math.max(this.longestMs, this.longestBeforeMs, runningMs)
  }

  private turnWindow(nowMs: number): void {
    const elapsedMs = nowMs - this.windowFromMs
    if (elapsedMs < WINDOW_MS) return
    this.longestBeforeMs = elapsedMs < 2 * WINDOW_MS ? this.longestMs : 0
    this.longestMs = 0
    this.windowFromMs = nowMs
  }
}
