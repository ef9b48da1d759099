import { wordsOf } from '../../words'

/**
 * A *locator* finds the keys of a delete table (a table of tombstones), where it replaces the Bloom
 * filter. It is a hash table with open addressing. A lookup either says that the key is not in the
 * table, or names a block and a cell in that block. The locator stores only 8 bits of each key's
 * hash, the *tag*. So the cell may belong to another key with the same tag, and the caller must
 * read the cell and compare the keys. Pure.
 *
 * The payload consists of u32 slots. Their number is a power of two, and at least a quarter of them
 * are empty. An empty slot is 0; others have these bits, from the highest on:
 *
 *    8 bits  tag of the key's hash
 *   16 bits  number of the block, plus 1
 *    8 bits  number of the cell in its block
 *
 * A key's hash chooses its *home slot*. The key goes into the first empty slot from there on,
 * wrapping around at the end. A loaded payload is used without a copy.
 * @see docs/internals/formats/table.md for how a hash determines the home slot and the tag.
 */
export const LOCATOR_BLOCK_CELLS_MAX = 0x100

const SLOT_BYTES = 4
const SLOTS_MIN = 2
const TAG_SHIFT = 24
const BLOCK_SHIFT = 8
const CELL_MASK = 0xff
/** The bits of a slot without its tag. */
const LOCATION_MASK = 0xff_ffff

/** Returned by `find` when no key with such a hash is in the table. */
export const NO_LOCATION = 0

export class KeyLocator {
  private readonly mask: number
  private readonly shift: number

  private constructor(private readonly slots: Uint32Array) {
    this.mask = slots.length - 1
    this.shift = homeShift(slots.length)
  }

  /** @param payload Belongs to the locator from now on. @returns undefined when it is malformed. */
  static decode(payload: Buffer): KeyLocator | undefined {
    const slots = payload.length / SLOT_BYTES
    // The number of slots must be a whole power of two.
    if (slots < SLOTS_MIN || slots !== 2 ** (31 - Math.clz32(slots))) return undefined
    const words = wordsOf(payload)
    // Without an empty slot a search would never end.
    return words.includes(0) ? new KeyLocator(words) : undefined
  }

  /**
   * Finds the first slot, from the home slot on, that has the hash's tag. If the wanted key is in
   * the table, that is its slot in all but a few percent of cases.
   * @param hash 0 to 2^52 − 1.
   * @returns a number for `locatedBlock` and `locatedCell`, or NO_LOCATION.
   */
  find(hash: number): number {
    const { mask, slots } = this
    const mixed = mixHash(hash)
    const tag = tagOf(mixed)
    for (let at = mixed >>> this.shift; ; at = (at + 1) & mask) {
      const slot = slots[at]!
      if (slot === 0) return NO_LOCATION
      if (slot >>> TAG_SHIFT === tag) return slot & LOCATION_MASK
    }
  }
}

export function locatedBlock(location: number): number {
  return (location >>> BLOCK_SHIFT) - 1
}

export function locatedCell(location: number): number {
  return location & CELL_MASK
}

/** The number of slots for `keys` keys, such that between 3/8 and 3/4 of the slots are used. */
export function slotsFor(keys: number): number {
  let slots = SLOTS_MIN
  while (slots * 3 < keys * 4) slots *= 2
  return slots
}

/** The mixed hash is shifted right by this many bits to get its home slot. */
function homeShift(slots: number): number {
  return Math.clz32(slots) + 1
}

/**
 * Mixes a hash to 32 bits, of which the highest give the home slot and the lowest the tag. The
 * mixing must be thorough: some bits of the hash choose the partition, so they may be equal for all
 * keys of a table.
 */
export function mixHash(hash: number): number {
  return scramble(hash ^ Math.imul(hash / 0x1_0000_0000, 0xc2b2ae3d))
}

/** The hash function `lowbias32`. @see Wellons, "Prospecting for hash functions", 2018. */
export function scramble(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x7feb352d)
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x846ca68b)
  return mixed ^ (mixed >>> 16)
}

function tagOf(mixed: number): number {
  return mixed & 0xff
}
