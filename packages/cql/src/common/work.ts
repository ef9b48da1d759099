import { invalid } from './errors'

/** About as many elements as the largest write can hold. */
const ELEMENTS_MAX = 524_288
/** Twice the size of the largest result. */
const BYTES_MAX = 128 * 1024 * 1024
/** How often a `SELECT` may use each byte that it has read, before `BYTES_MAX` applies. */
const STORED_BYTE_USES = 16
/** Up to this many elements and bytes, the work counts as small. */
const SMALL_COUNT = 256
/** A microsecond counts as this many bytes, so `BYTES_MAX` stands for about a second. */
const COST_BYTES = 128

/**
 * Counts what a request makes of its values within one turn of the event loop. The size of the
 * request does not bound this: a byte of JSON can become an object, `to_json` can double its
 * argument, `IN` lists multiply, and a selection can name a large column many times.
 */
export class Work {
  private elements = 0
  private bytes = 0
  /** What the last page of the store allows. `bytes` begins this far below zero. */
  private allowance = 0

  /** All that was counted since the last reset, as a cost in microseconds. */
  get cost(): number {
    return this.elements + this.countedBytes / COST_BYTES
  }

  get countedBytes(): number {
    return this.bytes + this.allowance
  }

  /** Whether the work so far has taken only microseconds. */
  get isSmall(): boolean {
    return this.elements <= SMALL_COUNT && this.bytes <= SMALL_COUNT
  }

  /** Counts the parts of values that are split, parsed or combined. */
  countElements(count: number): void {
    this.elements += count
    if (this.elements <= ELEMENTS_MAX) return
    throw invalid(
      `The values of a request may have at most ${ELEMENTS_MAX} elements in all. ` +
        'Use several requests.',
    )
  }

  /** Counts the bytes of values that are computed, or read in order to compute others. */
  countBytes(count: number): void {
    this.bytes += count
    if (this.bytes <= BYTES_MAX) return
    throw invalid(
      `The request computes more than ${BYTES_MAX / 2 ** 20} MiB of values at a time, or ` +
        'values that take as long. Use fewer functions, shorter IN lists, or fewer long numbers ' +
        'and names of time zones.',
    )
  }

  /** Counts an operation that is dear for its size. `types/costs.ts` has the estimates. */
  countCost(micros: number): void {
    this.countBytes(micros * COST_BYTES)
  }

  /**
   * A `SELECT` calls this for each page of the store, since it may read any number of them, and
   * again whenever it has paused within a page.
   * @param storedBytes The size of that page. A larger page allows more work.
   */
  reset(storedBytes = 0): void {
    this.elements = 0
    this.allowance = STORED_BYTE_USES * storedBytes
    this.bytes = 0 - this.allowance
  }
}
