import { type DiskFile, type Timer, tuningOf } from '@cassiopeia/env'
import { cellSize, totalLength } from '@cassiopeia/protocol'
import { GatheredBatch } from './gathered-batch'
import {
  BATCH_HEADER_BYTES,
  CELL_BYTES_MAX,
  encodeFileHeader,
  FILE_HEADER_BYTES,
  fileSeed,
  HINT_HEADER_BYTES,
  NO_CELLS,
} from './hint-format'
import type { HintLedger } from './hint-ledger'
import type { HintFile, HintLog, HintPorts } from './hint-log'

/**
 * Hints are collected for this long before they are written. While a write is under way, they are
 * collected until it ends.
 */
const GATHER_MS = 2
/** A new batch has space for twice as much as the previous one, within these limits. */
const BATCH_BYTES_MIN = 4 * 1024
const BATCH_BYTES_MAX = 256 * 1024
/** About how many bytes one append writes. */
const APPEND_BYTES = 1024 * 1024
/** After a file has reached this size, another one is begun. */
const FILE_BYTES_MAX = 8 * 1024 * 1024
const SYNC_INTERVAL_MS = 1_000
/** After the disk has failed, nothing is written for this long. */
const DISK_PAUSE_MS = 1_000

/** The file to which batches are appended. */
interface Tail {
  readonly file: HintFile
  readonly handle: DiskFile
  syncedBytes: number
  /** Whether the file's entry in its directory is durable. */
  isEntrySynced: boolean
  /** A sync of this file has failed. Nothing more is appended to it, and it is not synced again. */
  isSpoilt: boolean
}

/**
 * Collects the hints for one member, and appends them to that member's hint files. Only
 * `keepDurably` waits for these writes. Hints that the disk refuses are dropped and reported. Own
 * hints wait in memory instead, and are written again.
 */
export class HintWriter {
  /** Bytes that are not in a file yet. */
  pendingBytes = 0
  private gathering: GatheredBatch | undefined
  /** Full batches that wait to be written. They are older than `gathering`. */
  private readonly full: GatheredBatch[] = []
  private capacityBytes = BATCH_BYTES_MIN
  private tail: Tail | undefined
  private readonly fileBytesMax: number
  private writing: Promise<void> | undefined
  /** When the oldest hint that is being written was stored. */
  private writingMs: number | undefined
  private gatherTimer: Timer | undefined
  private syncTimer: Timer | undefined
  private pausedUntilMs = Number.NEGATIVE_INFINITY
  private readonly background = new Set<Promise<void>>()
  /** Counts dropped batches and failed syncs. */
  private failures = 0
  /** Set while own hints wait for a disk that has failed. Only the first failure is logged. */
  private isRetrying = false
  private hasDirectory = false
  private isClosed = false

  /** @param onWritten Called when further hints have reached the files, and can be read. */
  constructor(
    private readonly log: HintLog,
    private readonly ports: HintPorts,
    private readonly ledger: HintLedger,
    private readonly onWritten: () => void,
  ) {
    ledger.reservedBytes += FILE_HEADER_BYTES
    this.fileBytesMax = tuningOf(ports).threshold('hints.file-bytes', FILE_BYTES_MAX, 256)
  }

  /** When the oldest hint that is not in a file was stored; undefined if there is none. */
  get pendingMs(): number | undefined {
    return this.writingMs ?? (this.full[0] ?? this.gathering)?.keptMs
  }

  /** Whether no hint waits to be written or is being written. */
  get isIdle(): boolean {
    return this.writing === undefined && this.isEmpty
  }

  private get isPaused(): boolean {
    return this.ports.clock.monotonicMs() < this.pausedUntilMs
  }

  private get isEmpty(): boolean {
    return this.gathering === undefined && this.full.length === 0
  }

  /** Puts all cells into one batch, whose checksum makes them survive a crash together or not. */
  keep(partition: number, cell: Buffer, at: number, rest: readonly Buffer[] = NO_CELLS): void {
    const size = cellSize(cell, at) + totalLength(rest) + rest.length * HINT_HEADER_BYTES
    const refusal = this.refusalOf(size)
    if (refusal !== undefined) {
      this.ledger.onDropped(partition, refusal)
      return
    }
    const batch = this.batchFor(size)
    const before = batch.bytes
    batch.add(partition, cell, at, cellSize(cell, at))
    for (const each of rest) batch.add(partition, each, 0, each.length)
    this.count(batch.bytes - before)
    this.ledger.onKept(1 + rest.length)
    if (this.writing !== undefined) return
    if (this.full.length > 0 && !this.isPaused) this.write()
    else this.gatherTimer ??= this.ports.timers.after(GATHER_MS, () => this.write())
  }

  async keepDurably(partition: number, cell: Buffer): Promise<boolean> {
    if (this.refusalOf(cell.length) !== undefined) return false
    const { failures } = this
    this.keep(partition, cell, 0)
    if (this.writing === undefined) this.write()
    await this.writing
    await Promise.all([this.tail && this.sync(this.tail), ...this.background])
    return this.failures === failures
  }

  /** Closes the current file without a sync. Call it when none of its hints is needed any more. */
  endTail(): void {
    const { tail } = this
    if (tail === undefined) return
    this.detach(tail)
    this.inBackground(tail.handle.close())
  }

  /** Writes and syncs all hints, and closes the file. Never rejects. */
  async close(): Promise<void> {
    this.isClosed = true
    if (this.writing === undefined) this.write()
    await this.writing
    const { tail } = this
    if (tail !== undefined) this.roll(tail)
    while (this.background.size > 0) await Promise.all(this.background)
  }

  private refusalOf(size: number): string | undefined {
    if (this.isClosed) return 'the node is stopping'
    if (size > CELL_BYTES_MAX) return 'the cell exceeds the limit'
    const totalBytes = this.log.bytes + this.pendingBytes + size
    if (this.ledger.isDiskFullFor(this.log.memberId, totalBytes)) return 'the disk is full'
    // Includes the header of a new batch, which the hint may need.
    const bytes = HINT_HEADER_BYTES + size + BATCH_HEADER_BYTES
    if (!this.ledger.fits(bytes)) return 'hintBytesMax is reached'
    const { pendingBytes, pendingBytesMax } = this.ledger
    if (pendingBytes > 0 && pendingBytes + bytes > pendingBytesMax) return 'the disk is too slow'
    return this.isPaused && !this.ledger.isOwn(this.log.memberId)
      ? 'the disk has failed'
      : undefined
  }

  private batchFor(size: number): GatheredBatch {
    const { gathering } = this
    if (gathering?.fits(size) === true) return gathering
    if (gathering !== undefined) this.full.push(gathering)
    if (gathering !== undefined)
      this.capacityBytes = Math.min(BATCH_BYTES_MAX, 2 * this.capacityBytes)
    const capacityBytes = Math.max(this.capacityBytes, HINT_HEADER_BYTES + size)
    const batch = new GatheredBatch(capacityBytes, Math.max(0, this.ports.clock.wallMs()))
    this.gathering = batch
    this.count(batch.bytes)
    return batch
  }

  /** Counts bytes that wait to be written. */
  private count(bytes: number): void {
    this.ledger.bytes += bytes
    this.countPending(bytes)
  }

  private countPending(bytes: number): void {
    this.pendingBytes += bytes
    this.ledger.pendingBytes += bytes
  }

  private write(): void {
    this.gatherTimer?.cancel()
    this.gatherTimer = undefined
    if (this.isIdle) return
    this.writing = this.writeAll()
  }

  /** Never rejects. */
  private async writeAll(): Promise<void> {
    for (let batches = this.take(); batches.length > 0; batches = this.take()) {
      this.writingMs = batches[0]!.keptMs
      const { tail } = this
      const isOpen = tail !== undefined && !tail.isSpoilt && tail.file.bytes < this.fileBytesMax
      if (!isOpen && !this.ledger.holdHeader()) {
        for (const batch of batches) this.drop(batch, 'hintBytesMax is reached')
        continue
      }
      try {
        await (isOpen ? this.append(tail, batches) : this.begin(batches))
        for (const { bytes } of batches) this.countPending(-bytes)
        this.isRetrying = false
        this.armSync()
      } catch (error) {
        this.onDiskFailed(error as Error, batches)
        break
      }
      if (!this.isEmpty) this.onWritten()
    }
    // Nothing is awaited between the last check for batches and this line, so no hint is missed:
    // the next one starts the timer again.
    this.writing = undefined
    this.writingMs = undefined
    this.onWritten()
  }

  /** The next batches to write; empty only if there are none. */
  private take(): GatheredBatch[] {
    const batches: GatheredBatch[] = []
    let bytes = 0
    while (this.full.length > 0 && bytes < APPEND_BYTES) {
      bytes += this.full[0]!.bytes
      batches.push(this.full.shift()!)
    }
    if (this.full.length > 0 || this.gathering === undefined || bytes >= APPEND_BYTES) {
      return batches
    }
    this.capacityBytes = Math.max(
      BATCH_BYTES_MIN,
      Math.min(this.capacityBytes, 2 * this.gathering.bytes),
    )
    batches.push(this.gathering)
    this.gathering = undefined
    return batches
  }

  private async append({ file, handle }: Tail, batches: readonly GatheredBatch[]): Promise<void> {
    const encoded = encodeAll(batches, file.seed, file.bytes)
    await handle.append(encoded)
    this.log.onAppended(file, totalLength(encoded))
  }

  /** Begins a file with these batches. The caller has reserved the header's bytes in the ledger. */
  private async begin(batches: readonly GatheredBatch[]): Promise<void> {
    if (this.tail !== undefined) this.roll(this.tail)
    let created: { readonly tail: Tail; readonly bytes: number }
    try {
      created = await this.create(batches)
    } finally {
      this.ledger.releaseHeader()
    }
    this.tail = created.tail
    this.log.add(created.tail.file)
    this.log.onAppended(created.tail.file, created.bytes)
  }

  /** @returns the new file, and the bytes of the batches in it. */
  private async create(batches: readonly GatheredBatch[]): Promise<{ tail: Tail; bytes: number }> {
    const { disk } = this.ports
    const { log } = this
    await log.discover()
    if (!this.hasDirectory) await disk.makeDirectory(log.directory)
    this.hasDirectory = true
    const number = log.nextNumber
    // A failed attempt also uses up its number, because parts of the file may remain.
    log.nextNumber += 1
    const path = log.pathOf(number)
    const { keptMs: createdMs } = batches[0]!
    const header = encodeFileHeader({ number, createdMs, memberId: log.memberId })
    const seed = fileSeed(header)
    const encoded = encodeAll(batches, seed, header.length)
    let handle: DiskFile | undefined
    try {
      handle = await disk.open(path, 'create')
      await handle.append([header, ...encoded])
    } catch (error) {
      if (handle !== undefined) this.inBackground(handle.close())
      log.discard(path)
      throw error
    }
    const file: HintFile = { number, path, seed, createdMs, bytes: header.length, isSealed: false }
    const tail = { file, handle, syncedBytes: 0, isEntrySynced: false, isSpoilt: false }
    return { tail, bytes: totalLength(encoded) }
  }

  /** Drops the batches that could not be written, and all after them. Own hints stay. */
  private onDiskFailed(error: Error, batches: readonly GatheredBatch[]): void {
    const { message: reason } = error
    const { directory, memberId } = this.log
    if (!this.isRetrying) this.ledger.logger.warn('hints cannot be written', { reason, directory })
    this.pausedUntilMs = this.ports.clock.monotonicMs() + DISK_PAUSE_MS
    const { tail } = this
    if (tail !== undefined) {
      this.detach(tail)
      this.inBackground(cutBack(tail))
    }
    this.isRetrying = this.ledger.isOwn(memberId) && !this.isClosed
    if (this.isRetrying) {
      this.failures += 1
      this.full.unshift(...batches)
      this.gatherTimer = this.ports.timers.after(DISK_PAUSE_MS, () => this.write())
      return
    }
    const all = [...batches, ...this.full.splice(0)]
    if (this.gathering !== undefined) all.push(this.gathering)
    this.gathering = undefined
    for (const batch of all) this.drop(batch, reason)
  }

  private drop(batch: GatheredBatch, reason: string): void {
    this.failures += 1
    this.count(-batch.bytes)
    batch.forEach((partition) => {
      this.ledger.onDropped(partition, reason)
    })
  }

  private armSync(): void {
    this.syncTimer ??= this.ports.timers.after(SYNC_INTERVAL_MS, () => {
      this.syncTimer = undefined
      if (this.tail !== undefined) this.inBackground(this.sync(this.tail))
    })
  }

  /**
   * Makes the written hints durable. After a failed sync nothing more is appended to this file,
   * because the operating system may have lost any of its bytes.
   */
  private async sync(tail: Tail): Promise<void> {
    const { bytes } = tail.file
    if (tail.isSpoilt || tail.syncedBytes >= bytes) return
    try {
      await tail.handle.sync()
      if (!tail.isEntrySynced) await this.ports.disk.syncDirectory(this.log.directory)
      tail.isEntrySynced = true
      tail.syncedBytes = bytes
    } catch (error) {
      this.failures += 1
      tail.isSpoilt = true
      const { message: reason } = error as Error
      this.ledger.logger.warn('hints cannot be synced', { reason, path: tail.file.path })
    }
  }

  private roll(tail: Tail): void {
    this.detach(tail)
    this.inBackground(this.finish(tail))
  }

  private async finish(tail: Tail): Promise<void> {
    await this.sync(tail)
    await tail.handle.close()
  }

  private detach(tail: Tail): void {
    tail.file.isSealed = true
    this.tail = undefined
    this.syncTimer?.cancel()
    this.syncTimer = undefined
  }

  /** Errors are ignored. */
  private inBackground(work: Promise<void>): void {
    const ended = work
      .catch(() => {})
      .finally(() => {
        this.background.delete(ended)
      })
    this.background.add(ended)
  }
}

/** Removes what a failed append has written of its batches. */
async function cutBack({ file, handle }: Tail): Promise<void> {
  try {
    await handle.truncate(file.bytes)
  } finally {
    await handle.close()
  }
}

function encodeAll(batches: readonly GatheredBatch[], seed: number, position: number): Buffer[] {
  let at = position
  return batches.map((batch) => {
    const encoded = batch.encode(seed, at)
    at += encoded.length
    return encoded
  })
}
