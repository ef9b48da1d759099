/**
 * Compares two ranges of bytes in native code. Use it instead of `a.compare(b, …)` with five
 * arguments: Deno 2.9 refuses that call if the range of `b` ends beyond the length of `a`.
 */
export function compareRanges(
  a: Buffer,
  aFrom: number,
  aTo: number,
  b: Buffer,
  bFrom: number,
  bTo: number,
): number {
  if (bTo <= a.length) return a.compare(b, bFrom, bTo, aFrom, aTo)
  // Subtract from 0, because plain negation would turn 0 into -0.
  return 0 - b.compare(a, aFrom, aTo, bFrom, bTo)
}
