import { mix32, shortHash } from '@cassiopeia/protocol'
import type { Items } from './items'

export interface ScanRequest {
  /** 0, or `next` of the previous page. */
  readonly cursor: number
  /** How many members are wanted, approximately. */
  readonly count?: number
  /** Members for which this returns false are omitted. */
  readonly matches?: (member: Buffer) => boolean
}

export interface ScanPage {
  /** The cursor of the next page; 0 after the last one. */
  readonly next: number
  /** The members. For a hash, fields and values alternate. */
  readonly items: Buffer[]
}

const COUNT_DEFAULT = 10
/** As in Redis, a collection of at most this many members is returned as a single page. */
const WHOLE_MAX = 512
/**
 * A scan has at most this many pages. Each page reads the whole collection, so more pages would
 * make the scan of a big collection too slow.
 */
const PAGES_MAX = 128
/** The number of positions in a scan. A member's position is a 32-bit hash of its bytes. */
export const POSITIONS: number = 2 ** 32

/**
 * Returns one page of a scan of a set or hash.
 * @param step Items per member: 2 for a hash, because a value follows each field.
 */
export function scanItems(items: Items, step: number, request: ScanRequest): ScanPage {
  const { next, indexes } = scanIndexes(
    items.count / step,
    (index) => items.at(index * step),
    request,
  )
  return { next, items: indexes.flatMap((index) => items.slice(index * step, (index + 1) * step)) }
}

/**
 * Returns one page of a scan. Each member has a position, which is a hash of its bytes, and the
 * cursor is the position at which the next page begins. A member that exists during the whole scan
 * is therefore found exactly once, whatever is added or removed in the meantime.
 *
 * @returns the indexes of the members.
 */
export function scanIndexes(
  count: number,
  memberOf: (index: number) => Buffer,
  request: ScanRequest,
): { readonly next: number; readonly indexes: number[] } {
  const { cursor, matches } = request
  const wanted = Math.max(wantedOf(count, request), count / PAGES_MAX)
  const end =
    count <= wanted
      ? POSITIONS
      : Math.min(POSITIONS, cursor + Math.ceil((POSITIONS / count) * wanted))
  const isAll = cursor === 0 && end === POSITIONS
  const indexes: number[] = []
  for (let index = 0; index < count; index += 1) {
    const member = memberOf(index)
    if (!isAll) {
      const position = positionOf(member)
      if (position < cursor || position >= end) continue
    }
    if (matches === undefined || matches(member)) indexes.push(index)
  }
  return { next: end === POSITIONS ? 0 : end, indexes }
}

/** Returns the page size for a collection of `count` members. */
export function wantedOf(count: number, request: ScanRequest): number {
  return count <= WHOLE_MAX ? count : (request.count ?? COUNT_DEFAULT)
}

/** FNV-1a, then MurmurHash3's finaliser, without which short members would hash close together. */
export function positionOf(bytes: Uint8Array): number {
  return mix32(shortHash(bytes, 0, bytes.length)) >>> 0
}
