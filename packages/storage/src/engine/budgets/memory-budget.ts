import type { StoreSettings } from '../../options'
import type { EngineParts } from '../engine-parts'
import type { StagingMemory } from '../flush/staging'
import type { CellCache } from '../read/cell-cache'
import { WAITING_MAX } from '../write/write-delay'

/** The block cache shrinks whenever memtables have grown by this much, as in a late flush. */
const GROWTH_BYTES = 256 * 1024

/** The share of the memory that is kept for threads, which need it for sorting and writing. */
const WORKER_SHARE = 1 / 16
/** A memtable allocates this many times the bytes that it uses. */
const ALLOCATION_FACTOR = 1.25
/** A memtable allocates at least this much, because its index is made of whole pages. */
const MEMTABLE_BYTES_HELD_MIN = 176 * 1024
/** A memtable that is mostly overwritten may grow to this many times its usual size. */
const REWRITTEN_GROWTH = 1.25
const CACHE_BYTES_MIN = 64 * 1024
/** The share of the memory for the cell cache, which holds single cells instead of blocks. */
const CELLS_SHARE = 1 / 8
/** The cached cells lie in one buffer, so stay well below Node.js 20's limit of 4 GiB. */
const CELLS_BYTES_MAX = 2 ** 30

/** Memory of a full memtable. */
function memtableBytesHeld({ memtableBytes }: StoreSettings): number {
  return Math.max(memtableBytes * ALLOCATION_FACTOR, MEMTABLE_BYTES_HELD_MIN)
}

/**
 * The size up to which a memtable may grow when most of it is overwritten. The store's memory must
 * be enough for two memtables of this size, a third as the copy that a flush makes, one memtable of
 * the usual size, and the cell cache.
 */
export function rewrittenBytesMax({ memtableBytes }: StoreSettings): number {
  const isTiny = memtableBytes * ALLOCATION_FACTOR < MEMTABLE_BYTES_HELD_MIN
  return isTiny ? memtableBytes : memtableBytes * REWRITTEN_GROWTH
}

/** Memory for the copy that a flush makes of the largest possible memtable. */
export function stagedBytesMax(settings: StoreSettings): number {
  return memtableBytesHeld(settings) * REWRITTEN_GROWTH
}

export function cellCacheBytes({ memoryBytesMax }: StoreSettings): number {
  return Math.min(Math.floor(memoryBytesMax * CELLS_SHARE), CELLS_BYTES_MAX)
}

/** The block cache's size if the rest of the store takes `heldBytes` of memory. */
export function cacheBytes(settings: StoreSettings, heldBytes: number): number {
  const bytes = settings.memoryBytesMax * (1 - WORKER_SHARE)
  return Math.max(CACHE_BYTES_MIN, Math.floor(bytes - heldBytes))
}

/** Divides a store's memory between memtables and the block cache. */
export class MemoryBudget {
  /** The size of the memtables when the cache was last resized. */
  private sharedBytes = 0

  constructor(
    private readonly parts: EngineParts,
    private readonly staging: StagingMemory,
    private readonly cells: CellCache,
  ) {}

  /**
   * Divides the memory anew. The block cache gets all that the memtables will not need before the
   * next memtable is started or flushed. So in times without writes, reads have most of the memory.
   */
  share(): void {
    const { cache, settings, memtables, pool } = this.parts
    const usual = memtableBytesHeld(settings)
    const staged = Math.max(this.staging.bytes, memtables.length > 1 ? usual : 0)
    // A memtable can exceed its full size by the pending writes, which also lie in it.
    let growth = settings.pendingBytesMax
    for (const { memoryBytes } of memtables) growth += Math.max(0, usual - memoryBytes)
    // Memtables grow into the pool's free memory before they allocate more.
    const pooled = pool.bytesOutside(this.memtableBytes) + Math.max(0, growth - pool.bytes)
    const forWrites = staged + this.memtableBytes + pooled
    // If flushes lag, pause the cell cache: lookups need the memory for filters and indexes.
    const forCells = cellCacheBytes(settings)
    const isShort = cacheBytes(settings, forWrites + forCells) < forCells
    this.cells.setPaused(memtables.length > WAITING_MAX && isShort)
    cache.resize(cacheBytes(settings, forWrites + this.cells.takenBytes))
    // The cache cannot evict indexes that are in use. If they do not fit, shrink the pool.
    const used = this.cells.takenBytes + this.staging.bytes + this.memtableBytes + cache.bytes
    pool.drop(used + pool.bytes - settings.memoryBytesMax * (1 - WORKER_SHARE))
    this.sharedBytes = this.memtableBytes
  }

  /** Call it after each batch, and after sorting keys for a scan: both make memtables grow. */
  shareIfGrown(): void {
    if (this.memtableBytes > this.sharedBytes + GROWTH_BYTES) this.share()
  }

  private get memtableBytes(): number {
    return this.parts.memtables.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0)
  }
}
