import { CassioError } from '@cassiopeia/protocol'

/**
 * A large collection as commands see it: a count, a summary, and a sorted map of elements. Each
 * element is a name and a value, stored in its own cell. The count and the summary are in the
 * header, which is the value under the collection's key. This interface is the same for all data
 * types. The other files of this folder implement the types: each decides what the summary holds,
 * and how the user's items map to elements.
 *
 * Commands are synchronous, but the elements may be on other nodes. So **a read may return a
 * guess**: what this node's replica has, or nothing at all. After the command, the guesses are
 * compared with a quorum's cells. If a guess was wrong, the result is discarded, even if it is an
 * error, and the command runs again. Three rules follow for commands:
 *
 * 1. A command has no side effects. It only changes its collections and returns a result.
 * 2. A command must terminate, no matter what its reads return. If the elements contradict the
 *    count or each other, the command throws `inconsistent()`.
 * 3. Each read that depends on an earlier read may cost a round trip. Independent reads share one
 *    round trip.
 */
export interface Collection {
  /** A `DataType`. */
  readonly type: number
  /** How many items the user sees. The data type's commands maintain `count` and `bytes`. */
  count: number
  /** The total size of the items' names and values. */
  bytes: number
  /** The data type's own fields, at most 64 KiB. Replace the buffer; never change its bytes. */
  summary: Buffer
  /** Whether an element or one of the fields above was set since the collection was opened. */
  readonly isChanged: boolean

  /**
   * @param name One byte for the element's kind (1 to 255), followed by up to 4 KiB.
   * @returns bytes that stay valid, and that must not be changed.
   * @throws CassioError CASSIO_VALUE_TOO_LARGE if the operation has read too much: use `scan`.
   */
  get(name: Buffer): Buffer | undefined
  /** Returns the first `limit` elements of the range, or all if fewer. Throws like `get`. */
  range(range: ElementRange): Element[]
  /**
   * Sets an element without reading it. The value is not copied.
   * @throws CassioError CASSIO_VALUE_TOO_LARGE if the header, which lists recent changes, is full.
   */
  put(name: Buffer, value: Buffer): void
  /** Deletes an element without reading it. Throws like `put`. */
  delete(name: Buffer): void

  /**
   * Runs a read-only generator, `steps`, that may read any number of elements. A short scan
   * completes immediately. A long scan aborts the command with an exception, and continues in the
   * background, page by page. The command then runs again, and this call returns the scan's result.
   *
   * @param inputs Identifies the scan: first a name for `steps`, then everything that the result
   * depends on besides this collection, including other collections that `steps` reads.
   * @param steps May be called twice. It must read only through `pageOf` and `valuesOf`.
   * @returns a result that must not be changed, because a later run may get it again.
   */
  scan<Result>(inputs: readonly ScanInput[], steps: () => Steps<Result>): Result
}

export interface Element {
  readonly name: Buffer
  readonly value: Buffer
}

/** The names in [lower, upper). */
export interface ElementRange {
  readonly lower: Buffer
  readonly upper: Buffer
  /** Whether the highest name comes first. Default false. */
  readonly isReverse?: boolean | undefined
  readonly limit: number
}

export type ScanInput = Collection | Buffer | string | number | bigint | boolean | undefined

export type ScanRead =
  | { readonly collection: Collection; readonly range: ElementRange }
  | { readonly collection: Collection; readonly names: readonly Buffer[] }

/** A scan as a generator that yields its reads. Keep the work between reads to about 1 ms. */
export type Steps<Result> = Generator<ScanRead, Result, unknown>

/** A scan reads at most this many elements at a time. */
export const PAGE_ELEMENTS_MAX = 1_024

/**
 * Returns the first elements of a range: at most `range.limit` and at most `PAGE_ELEMENTS_MAX`, and
 * fewer if they are large. Only an empty page shows that the range has no more.
 */
export function* pageOf(collection: Collection, range: ElementRange): Steps<readonly Element[]> {
  const limit = Math.min(range.limit, PAGE_ELEMENTS_MAX)
  if (limit < 1) return []
  return (yield { collection, range: { ...range, limit } }) as readonly Element[]
}

/** @param names At most `PAGE_ELEMENTS_MAX`. */
export function* valuesOf(
  collection: Collection,
  names: readonly Buffer[],
): Steps<readonly (Buffer | undefined)[]> {
  return (yield { collection, names }) as readonly (Buffer | undefined)[]
}

/** Returns what remains of a range after a page that is not empty. */
export function rangeAfter(range: ElementRange, page: readonly Element[]): ElementRange {
  const { name } = page.at(-1)!
  const limit = range.limit - page.length
  return range.isReverse === true
    ? { ...range, upper: name, limit }
    : { ...range, lower: nameAfter(name), limit }
}

/** Visits the elements of a range, until `visit` returns false. `limit` may be infinite. */
export function* forEachElement(
  collection: Collection,
  range: ElementRange,
  visit: (element: Element) => unknown,
): Steps<void> {
  for (let rest = range; ; ) {
    const page = yield* pageOf(collection, rest)
    if (page.length === 0) return
    for (const element of page) if (visit(element) === false) return
    rest = rangeAfter(rest, page)
  }
}

/** Returns the size of the elements' names and values. */
export function bytesOf(elements: readonly Element[]): number {
  return elements.reduce((sum, { name, value }) => sum + name.length + value.length, 0)
}

const ZERO = Buffer.alloc(1)

/** Returns the lowest possible name above `name`. */
export function nameAfter(name: Buffer): Buffer {
  return Buffer.concat([name, ZERO])
}

/**
 * The error for elements that contradict their header. Usually the elements were wrong guesses, and
 * the command runs again. A client sees the error only if replicas have lost data.
 */
export function inconsistent(): CassioError {
  return new CassioError('CASSIO_CORRUPT', 'some elements of the collection are missing', {
    advice: 'Restore the key from an export, or delete it.',
  })
}
