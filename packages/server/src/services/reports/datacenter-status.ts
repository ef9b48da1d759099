import type { DatacenterStatus, NodeStatus } from '@cassiopeia/protocol'
import type { Traffic } from '../../base/transport/peer-traffic'
import type { PartitionStates } from '../../cluster/health/partition-states'

const NO_PARTITIONS: PartitionStates = Object.freeze({ whole: 0, degraded: 0, unavailable: 0 })
const NO_TRAFFIC: Traffic = Object.freeze({ sentBytes: 0, receivedBytes: 0 })

/** Sums a node's status up by datacenter, sorted by name. Pure. */
export function datacenterStatuses(
  { nodeId, members, hints, scheme = [] }: NodeStatus,
  partitions: ReadonlyMap<string, PartitionStates>,
  traffic: ReadonlyMap<string, Traffic>,
): DatacenterStatus[] {
  const names = new Set([...members, ...scheme].map(({ datacenter }) => datacenter))
  return [...names].sort().map((name) => {
    const part = scheme.find(({ datacenter }) => datacenter === name)
    const own = members.filter(({ datacenter }) => datacenter === name)
    const alive = own.filter(({ state }) => state === 'alive')
    const latencies = alive.map((each) => each.latencyMs).filter((ms) => ms > 0)
    const targets = new Set([`datacenter ${name}`, ...own.map(({ address }) => address)])
    const hinted = hints.peers.filter(({ address }) => targets.has(address))
    return {
      name,
      factor: part?.factor ?? 0,
      isHome: part?.isHome ?? false,
      isOwn: own.some(({ id }) => id === nodeId),
      members: own.length,
      membersAlive: alive.length,
      partitions: partitions.get(name) ?? NO_PARTITIONS,
      latencyMs: latencies.sort((a, b) => a - b)[latencies.length >> 1] ?? null,
      hintBytes: hinted.reduce((sum, { bytes }) => sum + bytes, 0),
      ...(traffic.get(name) ?? NO_TRAFFIC),
    }
  })
}
