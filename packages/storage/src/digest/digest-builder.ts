import {
  CELL_STAMP_AT,
  CellFlag,
  cellExpiryMs,
  cellFlags,
  cellKind,
  cellValue,
  crc32,
  isExpired,
  isTombstone,
  mix32,
  stampMs,
} from '@cassiopeia/protocol'
import { DIGEST_LEAVES, EXPIRY_MARGIN_MS } from './digest'
import { PAGE_LEAF_BYTES } from './digest-page'

/**
 * Hashes the cells of a partition into a digest (see `digest.ts`). Pure. All replicas must compute
 * the same numbers, so any change here needs a new version of the calls that compare digests.
 *
 * A digest has 256 leaves, and each leaf is the sum of the hashes of its cells. A hash or a sum
 * consists of two u32 halves, which are mixed separately and added modulo 2^32.
 * Random differences go undetected with a probability of 2^-64. The hash is not cryptographic, so
 * deliberate collisions are possible.
 */
/** The mixer of the second half. A local alias for speed: it runs for each word of each cell. */
const mixB = mix32

const HIGH_WORD = 0x1_0000_0000
const SEED_A = 0x243f6a88
const SEED_B = 0x85a308d3
const LEAF_SHIFT = 24
const NO_LEAVES = new Uint32Array(DIGEST_LEAVES * 2)
const PAGE_LEAVES = new Uint8Array(DIGEST_LEAVES * PAGE_LEAF_BYTES)
const PAGE_VIEW = new DataView(PAGE_LEAVES.buffer)

/** A cell's hash includes one of these states. Tombstones and expired cells are dead. */
const LIVE = 0
const DEAD = 1
/**
 * A live cell whose stamp was chosen by the client. The client may have used that stamp for two
 * values, so the value is hashed too.
 */
const LIVE_BY_CLIENT = 2

/**
 * The leaf to which a key belongs, 0 to 255. The leaf does not depend on the key's partition, so a
 * partition's keys spread evenly over all leaves.
 *
 * @param hash `keyHash` of the key.
 */
export function digestLeafOf(hash: number): number {
  return mixA(hash ^ Math.imul(hash / HIGH_WORD, 0x27d4eb2f)) >>> LEAF_SHIFT
}

/**
 * Whether a digest counts the cell as dead: it is a tombstone, or it expires before `judgedMs` plus
 * `EXPIRY_MARGIN_MS`.
 */
export function isDeadIn(cell: Buffer, at: number, judgedMs: number): boolean {
  return isTombstone(cell, at) || isExpired(cell, at, judgedMs + EXPIRY_MARGIN_MS)
}

/** Whether a digest includes this newest cell of a key. See `DigestRequest` for the times. */
export function countsIn(
  cell: Buffer,
  at: number,
  cutoffMs: number,
  provenMs: number,
  judgedMs: number = cutoffMs,
): boolean {
  const ms = stampMs(cell, at + CELL_STAMP_AT)
  return ms <= cutoffMs && (ms > provenMs || !isDeadIn(cell, at, judgedMs))
}

/** Computes the digests of partitions, one after the other. The same object is reused for each. */
export class DigestBuilder {
  /** The sums of all leaves. The two halves of leaf `i` are at `2 * i` and `2 * i + 1`. */
  private readonly sums = new Uint32Array(DIGEST_LEAVES * 2)
  /** One bit for each leaf that has a cell. A partial comparison fills few leaves. */
  private readonly used = new Int32Array(DIGEST_LEAVES / 32)
  private provenMs = 0
  private cells = 0
  private halfA = 0
  private halfB = 0

  constructor(
    private readonly cutoffMs: number,
    private readonly judgedMs: number = cutoffMs,
  ) {}

  /** Begins a partition. Dead cells with stamps up to `provenMs` are left out. */
  begin(provenMs: number): void {
    if (this.cells > 0) {
      this.sums.set(NO_LEAVES)
      this.used.fill(0)
    }
    this.provenMs = provenMs
    this.cells = 0
  }

  /** Adds the cell at `at`, which must be the newest of its key. `hash` is the key's `keyHash`. */
  add(cell: Buffer, at: number, hash: number, provenMs: number = this.provenMs): void {
    const { cutoffMs, judgedMs, sums } = this
    if (!countsIn(cell, at, cutoffMs, provenMs, judgedMs)) return
    this.cells += 1
    this.digestOf(cell, at, hash, isDeadIn(cell, at, judgedMs))
    const leaf = digestLeafOf(hash)
    this.used[leaf >>> 5]! |= 1 << (leaf & 31)
    const half = leaf * 2
    sums[half] = sums[half]! + this.halfA
    sums[half + 1] = sums[half + 1]! + this.halfB
  }

  /** The leaves since `begin`, in the format of `DigestPart.leaves`; undefined without cells. */
  takeNonzero(): Uint8Array | undefined {
    if (this.cells === 0) return undefined
    const { sums, used } = this
    let at = 0
    for (let word = 0; word < used.length; word += 1) {
      for (let bits = used[word]!; bits !== 0; bits &= bits - 1) {
        const leaf = 32 * word + 31 - Math.clz32(bits & -bits)
        if (sums[2 * leaf] === 0 && sums[2 * leaf + 1] === 0) continue
        PAGE_LEAVES[at] = leaf
        PAGE_VIEW.setUint32(at + 1, sums[2 * leaf]!)
        PAGE_VIEW.setUint32(at + 5, sums[2 * leaf + 1]!)
        at += PAGE_LEAF_BYTES
      }
    }
    return PAGE_LEAVES.slice(0, at)
  }

  private digestOf(cell: Buffer, at: number, hash: number, isDead: boolean): void {
    this.halfA = SEED_A
    this.halfB = SEED_B
    this.mix(hash)
    this.mix(hash / HIGH_WORD)
    const stampAt = at + CELL_STAMP_AT
    for (let i = 0; i < 16; i += 4) this.mix(cell.readUInt32BE(stampAt + i))
    if (isDead) this.mix(DEAD)
    else if ((cellFlags(cell, at) & CellFlag.clientStamp) === 0) this.mix(LIVE)
    else {
      const expiryMs = cellExpiryMs(cell, at)
      this.mix(LIVE_BY_CLIENT)
      this.mix(crc32(cellValue(cell, at)))
      this.mix(cellKind(cell, at))
      this.mix(expiryMs)
      this.mix(expiryMs / HIGH_WORD)
    }
  }

  /** @param word Only its lowest 32 integer bits are used. */
  private mix(word: number): void {
    this.halfA = mixA(this.halfA ^ word)
    this.halfB = mixB(this.halfB ^ word)
  }
}

/**
 * The mixer of the first half: like `mix32`, a bijection on 32-bit words in which every input bit
 * flips each output bit about half of the time.
 *
 * @see Wellons, "Prospecting for hash functions", 2018 (`lowbias32`).
 */
function mixA(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x7feb352d)
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x846ca68b)
  return mixed ^ (mixed >>> 16)
}
