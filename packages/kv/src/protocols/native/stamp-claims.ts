import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  compareRanges,
  inKeyspace,
  isTombstone,
  KEY_KINDS,
  keyspaceIdOfKey,
  nodeTag,
  type Offset,
  STAMP_BYTES,
  sha256Of,
  stampMs,
  tagByContent,
  ValueKind,
} from '@cassiopeia/protocol'
import type { Coordination } from '../../replication/coordinator/coordination'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'
import { standsFor } from '../../replication/replica/heirs'

/**
 * Concurrent writes may give the same whole stamp, and then neither finds the other's cell. So each
 * first *claims* the stamp for its content, by an atomic operation on a reserved key. Only the
 * content of the first claim is written under that stamp.
 *
 * Rejected: a round on the key itself, whose ballot would supersede later writes with a timestamp.
 */

const CLAIM_PREFIX = Buffer.from(KEY_KINDS.claim.prefix, 'latin1')
/** Far longer than a write is under way. Afterwards its cell shows that the stamp is taken. */
const CLAIM_MS = 600_000
/** Values that begin with this many equal bytes are ordered by their hashes. */
const ORDERED_BYTES = 64
const TAG_AT = CELL_STAMP_AT + STAMP_BYTES / 2
const MARK_AT = CELL_STAMP_AT + STAMP_BYTES - 2
/** The last two bytes of a stamp from `stampBeside`, before `markStrength` sets the last bit. */
const MOVED_MARK = 0xb51c

/**
 * Describes a write's content. A delete sorts last, and values sort by their bytes.
 * @param hasTtl The expiry is left out, because it differs from attempt to attempt.
 */
export function contentOf(cell: Buffer, hasTtl: boolean): Buffer {
  const value = cellValue(cell, 0)
  const head = Buffer.alloc(1 + ORDERED_BYTES)
  head[0] = Number(isTombstone(cell, 0))
  value.copy(head, 1)
  const terms = Buffer.from(`${cellKind(cell, 0)} ${hasTtl ? 'ttl' : cellExpiryMs(cell, 0)}`)
  return Buffer.concat([head, sha256Of(value), terms])
}

/**
 * Claims the stamp of `cell` for `content`.
 * @returns the content of the first claim.
 * @throws CassioError as `SerialService.run`.
 */
export async function claimStamp(
  { serial, ports }: Coordination,
  cell: Buffer,
  content: Buffer,
  deadlineMs: number,
): Promise<Buffer> {
  const key = cellKey(cell, 0)
  const stamp = cell.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
  const name = inKeyspace(keyspaceIdOfKey(key), Buffer.concat([CLAIM_PREFIX, sha256Of(key), stamp]))
  const claim = ({ value }: KeyState): Effect => {
    const bytes = Buffer.from(value?.bytes ?? content)
    const expiryMs = Math.floor(ports.time.wallMs) + CLAIM_MS
    return { next: { bytes, kind: ValueKind.bytes, expiryMs }, result: bytes }
  }
  const options = { mayRepeat: true, comesBack: false }
  return (await serial!.run(name, claim, deadlineMs, options)) as Buffer
}

/**
 * Whether another content may have the cell's stamp although no claim says so. This cluster does
 * not claim the stamps that it makes itself, and the claim of an old stamp may have expired.
 */
export function mayLackClaim({ view, ports }: Coordination, cell: Buffer): boolean {
  if (stampMs(cell, CELL_STAMP_AT) < ports.time.wallMs - CLAIM_MS / 2) return true
  if ((cell.readUInt16BE(MARK_AT) & ~1) === MOVED_MARK) return true
  if (cell[TAG_AT] === 0) {
    const own = Buffer.from(cell)
    tagByContent(own, 0)
    return !sharesStamp(own, cell, 0)
  }
  return view!.map.seats.some((id) => {
    const issued = Buffer.concat([cell.subarray(CELL_STAMP_AT, TAG_AT), nodeTag(id)], STAMP_BYTES)
    return standsFor(cell, CELL_STAMP_AT, issued, 0) || standsFor(issued, 0, cell, CELL_STAMP_AT)
  })
}

/** Whether two cells have the same stamp, apart from the bit of `markStrength`. */
export function sharesStamp(cell: Buffer, other: Buffer, at: Offset): boolean {
  return (
    compareRanges(cell, CELL_STAMP_AT, MARK_AT, other, at + CELL_STAMP_AT, at + MARK_AT) === 0 &&
    (cell.readUInt16BE(MARK_AT) ^ other.readUInt16BE(at + MARK_AT)) <= 1
  )
}

/**
 * Moves a cell's stamp up or down by up to about 2^48, depending on `content`. A delete moves most.
 */
export function stampBeside(cell: Buffer, content: Buffer, direction: 1n | -1n): void {
  const given = (cell.readBigUInt64BE(CELL_STAMP_AT) << 64n) | cell.readBigUInt64BE(TAG_AT)
  const steps = isTombstone(cell, 0) ? 2 ** 32 : sha256Of(content).readUInt32BE(0)
  const distance = BigInt(1 + steps) << 16n
  const stamp = given + (given > distance ? direction : 1n) * distance
  cell.writeBigUInt64BE(stamp >> 64n, CELL_STAMP_AT)
  cell.writeBigUInt64BE(BigInt.asUintN(64, stamp), TAG_AT)
  cell.writeUInt16BE(MOVED_MARK, MARK_AT)
}
