import type { ClusterView } from '@cassiopeia/kv'
import { keyspaceNumber, machineAddress } from '@cassiopeia/protocol'
import { lastTokenOf } from './token-ring'

/** People read the list, and each range costs about a hundred bytes of one answer. */
const RANGES_MAX = 4_096

/**
 * Returns the addresses of the machines that hold a keyspace, by the last token of each range.
 * Neighbouring partitions on the same machines are one range.
 * @param warn Is called if ranges are left out.
 */
export function rangeOwners(
  view: ClusterView,
  keyspaceId: number,
  warn: (message: string) => void,
): Map<string, readonly string[]> {
  const { partitionCount } = view.table
  const first = keyspaceNumber(keyspaceId) * partitionCount
  const ranges = new Map<string, readonly string[]>()
  const machines = new Map(
    view.everyone.map((seat) => [seat, machineAddress(view.memberAt(seat)!)]),
  )
  const ownersOf = (at: number) =>
    view.rowOf(first + at).holders.map((seat) => machines.get(seat) ?? view.addressOf(seat))
  for (let at = 0; at < partitionCount; at += 1) {
    const owners = ownersOf(at)
    const next = at + 1 < partitionCount ? ownersOf(at + 1) : []
    if (next.length === owners.length && next.every((each) => owners.includes(each))) continue
    if (ranges.size === RANGES_MAX) {
      warn(`Only the first ${RANGES_MAX} ranges are listed.`)
      break
    }
    ranges.set(`${lastTokenOf(at, partitionCount)}`, owners)
  }
  return ranges
}
