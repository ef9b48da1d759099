import type { DigestRequest } from './digest'

/**
 * A page of a digest covers some partitions, or a part of one. It differs from a whole digest
 * (`digest.ts`) in four ways:
 *
 * - It can leave out all cells up to the proof. Tables that have no others are not read.
 * - It lists the keys whose newest cell is above the cutoff, as entries (`entries.ts`).
 * - It includes the cells in memory, so nothing is flushed.
 * - It ends after a bounded amount of work. Leaves are sums, so the leaves of a partition are the
 *   sums of those of its pages, wherever these end.
 *
 * `page-builder` decides what happens to each cell, `jobs/digest-page-job` runs it on a thread.
 */
export interface DigestPageRequest extends DigestRequest {
  readonly scope: DigestScope
  /** In the first partition, only keys above this one. */
  readonly afterKey?: Uint8Array | undefined
  /**
   * One bit for each leaf of each partition. The page then lists the cells of these leaves,
   * ignores all others, and hashes nothing.
   */
  readonly listedLeaves?: readonly Uint8Array[] | undefined
  /**
   * Whether the page covers the cells that can still be read, and names no partition as damaged.
   * See `ScanRange`. Default false.
   */
  readonly skipsDamage?: boolean | undefined
  /** The page ends when it has examined this many keys, or has this many bytes. Both 1 or more. */
  readonly cellsMax: number
  readonly bytesMax: number
}

/**
 * The cells that a page covers. 'full': all but the dead ones up to the proof. 'partial': those
 * above the proof. 'later': only those above the cutoff.
 */
export type DigestScope = 'full' | 'partial' | 'later'

export interface DigestPage {
  /** One for each of the first partitions of the request, and at least one. */
  readonly parts: readonly DigestPart[]
  /** Present if the last part covers its partition only up to this key, inclusive. */
  readonly until?: Uint8Array
  /** The partitions among the parts that have a damaged block. Their parts mean nothing. */
  readonly damaged: readonly number[]
  /** How many keys were examined. */
  readonly cells: number
}

export interface DigestPart {
  /** The leaves that are not zero, `PAGE_LEAF_BYTES` each: u8 number, then its two u32 lanes. */
  readonly leaves: Uint8Array
  /** Entries back to back, in the order of their keys. */
  readonly entries: Uint8Array
}

export const PAGE_LEAF_BYTES = 9

/** The page ignores the cells of the request's partition number `index` up to this time. */
export function floorMsOf(request: DigestPageRequest, index: number): number {
  if (request.scope === 'later') return request.cutoffMs
  const provenMs = request.provenMs[index]!
  // A proof of 0 means none, and a client may use the stamp 0.
  return request.scope === 'partial' && provenMs > 0 ? provenMs : -1
}

/** Tables and memtables without a later stamp than this have nothing for the page. */
export function lowestFloorMsOf(request: DigestPageRequest): number {
  return request.partitions.reduce(
    (lowest, _, index) => Math.min(lowest, floorMsOf(request, index)),
    Number.POSITIVE_INFINITY,
  )
}
