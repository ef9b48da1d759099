import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  inKeyspace,
  isTombstone,
  KEY_KINDS,
  keyspaceIdOfKey,
  STAMP_BYTES,
  sha256Of,
  ValueKind,
} from '@cassiopeia/protocol'
import type { Coordination } from '../../replication/coordinator/coordination'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'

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

/** Moves a cell's stamp up or down, by a distance that depends on `content` and is below 2^34. */
export function stampBeside(cell: Buffer, content: Buffer, direction: 1n | -1n): void {
  const tagAt = CELL_STAMP_AT + STAMP_BYTES / 2
  const given = (cell.readBigUInt64BE(CELL_STAMP_AT) << 64n) | cell.readBigUInt64BE(tagAt)
  // The distance is even, because the last bit is set afterwards: see `markStrength`.
  const distance = 2n * BigInt(1 + sha256Of(content).readUInt32BE(0))
  const stamp = given + (given > distance ? direction : 1n) * distance
  cell.writeBigUInt64BE(stamp >> 64n, CELL_STAMP_AT)
  cell.writeBigUInt64BE(BigInt.asUintN(64, stamp), tagAt)
}
