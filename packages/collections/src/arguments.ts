import { refusal } from '@cassiopeia/protocol'

/**
 * Removes duplicates from `args[0]`, `args[step]`, `args[2 * step]`, … Of several equal arguments,
 * the last one is kept.
 * @returns the indexes of the kept arguments, sorted by the arguments' bytes.
 */
export function distinct(args: readonly Buffer[], step = 1): number[] {
  const indexes: number[] = []
  for (let i = 0; i < args.length; i += step) indexes.push(i)
  if (indexes.length < 2) return indexes
  indexes.sort((a, b) => Buffer.compare(args[a]!, args[b]!))
  return indexes.filter((index, i) => {
    const next = indexes[i + 1]
    return next === undefined || !args[index]!.equals(args[next]!)
  })
}

/** A range of indexes: `from` is included, `to` is not. */
export interface Span {
  readonly from: number
  readonly to: number
}

/** Converts Redis's inclusive indexes to a span. A negative index counts from the end. */
export function spanOf(first: number, last: number, count: number): Span {
  const from = Math.max(0, first < 0 ? first + count : first)
  const to = Math.min(count, (last < 0 ? last + count : last) + 1)
  return from < to ? { from, to } : { from: 0, to: 0 }
}

/** @throws ReplyError if `count` is negative. */
export function checkCount(count: number | undefined): void {
  if (count !== undefined && count < 0) throw refusal('value is out of range, must be positive')
}
