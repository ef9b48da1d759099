import { SizeEstimate } from '../../../src/services/keyspaces/size-estimate'

const PARTITIONS = Array.from({ length: 100 }, (_, partition) => partition)
const NEVER = Number.POSITIVE_INFINITY

it.each([
  ['new keys', 1_500],
  ['overwrites', 1_000],
  ['deletes', 0],
])('size estimate: %s in all partitions: a sample of five shows the size', (_, bytes) => {
  let arrivals = 2 ** 32 - 4
  const estimate = new SizeEstimate(() => arrivals)
  const measure = (partitions: readonly number[], each: number) => {
    const measured = { arrivals, bytes: each, expiryMs: NEVER }
    estimate.add(
      partitions.map((partition) => ({ ...measured, partition })),
      0,
    )
  }
  measure(PARTITIONS.slice(0, 5), 1_000)
  expect(estimate.bytesOf(PARTITIONS, 0)).toBe(100_000)
  measure(PARTITIONS.slice(5), 1_000)
  expect(estimate.staleAmong(PARTITIONS, 0)).toEqual({ stale: [], untilMs: NEVER })
  arrivals = 6
  measure(PARTITIONS.slice(0, 5), bytes)
  expect(estimate.staleAmong(PARTITIONS, 0).stale).toHaveLength(95)
  expect(estimate.bytesOf(PARTITIONS, 0)).toBe(100 * bytes)
})
