/**
 * A node's **lag** is how long a write through it would wait, in milliseconds: for its own disk, or
 * for half of the other nodes in its datacenter. The node measures its lag, and sends it in a LAG
 * message to each caller that knows this message. Clients and other nodes then prefer nodes that
 * lag less. No guarantee depends on it.
 */

/** The lag of a node that is cut off or has a full disk. Longer delays count as this one. */
export const LAG_MS_MAX = 1_000
/** Smaller differences between nodes are noise. */
export const LAG_MS_MIN = 1

/** The part of a node's lag that its peers do not share. 0 if all have equally slow disks. */
export function excessLagMs(lagMs: number, usualMs: number): number {
  return Math.max(0, lagMs - 2 * usualMs - LAG_MS_MIN)
}

/** Reads the body of a LAG message. A malformed one counts as no lag. */
export function readLagMs(buffer: Buffer, from: number, to: number): number {
  const ms = to - from >= 8 ? buffer.readDoubleBE(from) : 0
  return ms > 0 ? Math.min(ms, LAG_MS_MAX) : 0
}

/** The value that at least half of `values` do not exceed; 0 if there are none. Sorts them. */
export function lowerMedian(values: number[]): number {
  return values.sort((a, b) => a - b)[(values.length - 1) >> 1] ?? 0
}
