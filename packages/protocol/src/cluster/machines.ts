/**
 * A machine is what one `cassio node` runs: a single member, or several members called lanes,
 * behind a supervisor. The supervisor has the machine's port, and lane i listens i + 1 above it.
 */
import { formatAddress, parseAddress } from './address'

/** The fields of a `ClusterMember` that say where it runs. */
interface Located {
  readonly id: string
  readonly address: string
  readonly machine?: string | undefined
  readonly lane?: number | undefined
  readonly cores?: number | undefined
}

/** The numbers of lanes that a machine may have. Doubling the number divides each lane in two. */
export const LANE_COUNTS: readonly number[] = Object.freeze([1, 2, 4, 8, 16])

/** The id of a member's machine. */
export function machineOf(member: Pick<Located, 'id' | 'machine'>): string {
  return member.machine ?? member.id
}

/** Groups members by the id of their machine. Each group is in the order of its lanes. */
export function machinesOf<Member extends Pick<Located, 'id' | 'machine' | 'lane'>>(
  members: readonly Member[],
): Map<string, Member[]> {
  const machines = new Map<string, Member[]>()
  for (const member of members) {
    const lanes = machines.get(machineOf(member))
    if (lanes === undefined) machines.set(machineOf(member), [member])
    else lanes.push(member)
  }
  for (const lanes of machines.values()) lanes.sort((a, b) => (a.lane ?? 0) - (b.lane ?? 0))
  return machines
}

/** The address of a lane of the machine at `machineAddress`. */
export function laneAddress(machineAddress: string, lane: number): string {
  return addToPort(machineAddress, 1 + lane)
}

/** The address by which clients and operators know a member's machine. */
export function machineAddress({ address, lane }: Pick<Located, 'address' | 'lane'>): string {
  return lane === undefined ? address : addToPort(address, -1 - lane)
}

/** Whether unchecked values of `machine`, `lane` and `cores` fit each other, and the address. */
export function hasValidLane({ address, machine, lane, cores }: Omit<Located, 'id'>): boolean {
  if (machine !== undefined && (typeof machine !== 'string' || machine === '')) return false
  if (cores !== undefined && !LANE_COUNTS.includes(cores)) return false
  if (lane === undefined) return true
  const isIndex = Number.isInteger(lane) && lane >= 0 && lane < LANE_COUNTS.at(-1)!
  return isIndex && (lane === 0 || machine !== undefined) && parseAddress(address).port > 1 + lane
}

function addToPort(address: string, offset: number): string {
  const { host, port } = parseAddress(address)
  return formatAddress({ host, port: port + offset })
}
