/**
 * What a driver takes for the nodes of the cluster.
 *
 * Most drivers know one node for each IP address, so they see machines. A machine keeps its id,
 * address and tokens when its number of lanes changes. A driver that has dialled a lane's own port
 * sees every lane as a node, and can send each statement to the lane that has its partition.
 */

import type { ClusterView } from '@cassiopeia/kv'
import { type ClusterMember, machineAddress, machineOf } from '@cassiopeia/protocol'

export type HostKind = 'machines' | 'lanes'

export interface DriverHost extends Pick<ClusterMember, 'id' | 'address' | 'datacenter' | 'rack'> {
  /** A machine is live while one of its lanes is. */
  readonly isLive: boolean
}

export function hostIdOf(member: ClusterMember, kind: HostKind): string {
  return kind === 'lanes' ? member.id : machineOf(member)
}

export function hostAt(view: ClusterView, seat: number, kind: HostKind): DriverHost {
  const member = view.memberAt(seat)!
  const { datacenter, rack } = member
  const address = kind === 'lanes' ? member.address : machineAddress(member)
  return { id: hostIdOf(member, kind), address, datacenter, rack, isLive: view.isLive(seat) }
}

/**
 * Returns all hosts, each id and each address once. Of two hosts the live one counts: a lane that
 * is down may have an outdated address, and a lost machine may have a successor with fewer lanes.
 */
export function hostsOf(view: ClusterView, kind: HostKind): DriverHost[] {
  const seats = view.everyone.filter((seat) => view.isLive(seat) || !view.isSuperseded(seat))
  const hosts = seats.map((seat) => hostAt(view, seat, kind))
  return distinct(distinct(hosts, 'id'), 'address')
}

function distinct(hosts: readonly DriverHost[], field: 'id' | 'address'): DriverHost[] {
  const found = new Map<string, DriverHost>()
  for (const host of hosts) if (!found.get(host[field])?.isLive) found.set(host[field], host)
  return [...found.values()]
}
