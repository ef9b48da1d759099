import { CELL_STAMP_AT, stampMs } from '@cassiopeia/protocol'
import { showsKeptFence } from '../delete-log/kept-fences'
import { cellKeyHash } from '../memtable/key-bytes'
import { DigestBuilder, digestLeafOf } from './digest-builder'
import { type DigestPage, type DigestPageRequest, type DigestPart, floorMsOf } from './digest-page'
import { entryOf, isListed } from './entries'

const NO_BYTES = new Uint8Array(0)
const NO_PART: DigestPart = Object.freeze({ leaves: NO_BYTES, entries: NO_BYTES })

/**
 * Builds a page of a digest. The caller adds the newest cell of each key, in order. A cell's stamp
 * decides whether the cell is ignored, added to a hash, or listed as an entry of its own. Pure.
 *
 *   stamp:  ──────── `floorMsOf` ──────── `cutoffMs` ────────▶
 *             ignored            hashed            listed
 */
export class PageBuilder {
  private readonly hashes: DigestBuilder
  private readonly parts: DigestPart[] = []
  private readonly damaged: number[] = []
  private entries: Buffer[] = []
  private cells = 0
  private bytes = 0
  private floorMs = -1
  private provenMs = 0
  private listedLeaves: Uint8Array | undefined

  constructor(private readonly request: DigestPageRequest) {
    this.hashes = new DigestBuilder(request.cutoffMs, request.judgedMs)
  }

  get isFull(): boolean {
    return this.cells >= this.request.cellsMax || this.bytes >= this.request.bytesMax
  }

  /** Begins the next partition of the request. */
  begin(): void {
    const { request, parts } = this
    this.floorMs = floorMsOf(request, parts.length)
    this.provenMs = request.provenMs[parts.length]!
    this.listedLeaves = request.listedLeaves?.[parts.length]
    this.hashes.begin(this.provenMs)
  }

  /** Adds the cell at `at`, which must be the newest of its key. */
  add(cell: Buffer, at: number): void {
    const { cutoffMs, judgedMs = cutoffMs } = this.request
    this.cells += 1
    const ms = stampMs(cell, at + CELL_STAMP_AT)
    if (ms <= this.floorMs) return
    // A fence is never purged, so a full comparison covers it below the proof too.
    const provenMs = showsKeptFence(cell, at) ? 0 : this.provenMs
    if (this.listedLeaves !== undefined) {
      const isWanted = hasLeaf(this.listedLeaves, digestLeafOf(cellKeyHash(cell, at)))
      if (isWanted && isListed(cell, at, cutoffMs, provenMs, judgedMs)) this.list(cell, at)
    } else if (ms > cutoffMs) this.list(cell, at)
    else this.hashes.add(cell, at, cellKeyHash(cell, at), provenMs)
  }

  /** Ends the partition, or the part of it that the page covers. */
  end(isDamaged: boolean): void {
    const partition = this.request.partitions[this.parts.length]!
    const leaves = (isDamaged ? undefined : this.hashes.takeNonzero()) ?? NO_BYTES
    // A small Buffer is a view into Node's pool, and posting it would copy the whole pool.
    const entries =
      this.entries.length === 0 ? NO_BYTES : new Uint8Array(Buffer.concat(this.entries))
    this.entries = []
    this.bytes += leaves.length
    this.parts.push(leaves.length + entries.length === 0 ? NO_PART : { leaves, entries })
    if (isDamaged) this.damaged.push(partition)
  }

  /** @param until The last key that the page covers, if the last partition may have more keys. */
  take(until: Uint8Array | undefined): DigestPage {
    const { parts, damaged, cells } = this
    return { parts, damaged, cells, ...(until !== undefined && { until }) }
  }

  private list(cell: Buffer, at: number): void {
    const { cutoffMs, judgedMs = cutoffMs } = this.request
    const entry = entryOf(cell, at, judgedMs)
    this.entries.push(entry)
    this.bytes += entry.length
  }
}

/** Whether the bit for `leaf` is set in `bits`. */
function hasLeaf(bits: Uint8Array, leaf: number): boolean {
  return (bits[leaf >>> 3]! & (1 << (leaf & 7))) !== 0
}
