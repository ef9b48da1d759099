import type { Offset } from '@cassiopeia/protocol'

/**
 * Outside QUORUM, a write W that a version X dominates is sent again as the *heir* of X, with a
 * stamp just above that of X. No atomic operation that has followed X lies below that stamp.
 *
 * X may still be on its way, and the heir overwrites everything that X would have overwritten. So a
 * replica that accepts the heir counts as having accepted X just before. Otherwise X would be taken
 * for void and sent again, and W alone would have undone the operations that have seen it.
 */

/** An heir's tag is higher by a random number up to this, which keeps concurrent heirs apart. */
const STEP_MAX = 2 ** 32
/** Covers heirs of heirs. The random tags of two nodes are this close once in 10^8 pairs. */
const DISTANCE_MAX = BigInt(16 * STEP_MAX)

/** Writes the stamp of an heir of `lower` to `target[at]`. @param unit A random number in [0, 1). */
export function writeHeir(lower: Buffer, unit: number, target: Buffer, at: Offset): void {
  // At least 2, because `markStrength` may clear the last bit.
  const stamp = numberOf(lower, 0) + 2n + BigInt(Math.floor(unit * STEP_MAX))
  target.writeBigUInt64BE(stamp >> 64n, at)
  target.writeBigUInt64BE(BigInt.asUintN(64, stamp), at + 8)
}

/** Whether the stamp of a plain write, `a`, equals `b` or belongs to an heir of `b`. */
export function standsFor(a: Buffer, aAt: Offset, b: Buffer, bAt: Offset): boolean {
  if (a.readUInt32BE(aAt + 4) !== b.readUInt32BE(bAt + 4)) return false
  const distance = numberOf(a, aAt) - numberOf(b, bAt)
  return distance >= 0n && distance <= DISTANCE_MAX
}

function numberOf(stamps: Buffer, at: Offset): bigint {
  return (stamps.readBigUInt64BE(at) << 64n) | stamps.readBigUInt64BE(at + 8)
}
