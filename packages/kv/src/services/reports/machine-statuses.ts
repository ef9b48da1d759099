/** Adds up the lanes of each machine. Only clusters with lanes load this file. */
import {
  type MachineStatus,
  type MemberStatus,
  machineAddress,
  machinesOf,
  type NodeLoad,
  sum,
  type TlsStatus,
} from '@cassiopeia/protocol'

/** Pure. */
export function machineStatuses(members: readonly MemberStatus[]): MachineStatus[] {
  return Array.from(machinesOf(members), ([id, lanes]) => {
    const alive = lanes.filter(({ state }) => state === 'alive')
    const holders = lanes.filter(({ role }) => role !== 'joined')
    const sharing = lanes.filter(({ role }) => role === 'normal')
    const first = alive[0] ?? lanes[0]!
    const needed = holders.length > 0 ? holders : [first]
    const { state, phi, connected } = needed.find((each) => each.state !== 'alive') ?? first
    const { machine: _machine, lane: _lane, ...common } = first
    return {
      ...common,
      id,
      address: machineAddress(first),
      state,
      phi,
      connected,
      partitions: sum(lanes.map(({ partitions }) => partitions)),
      load: addLoads(lanes),
      role: sharing.length > 0 ? 'normal' : holders.length > 0 ? 'draining' : 'joined',
      isVoter: lanes.some(({ isVoter }) => isVoter),
      cores: first.cores ?? 1,
      memberIds: lanes.map((lane) => lane.id),
      lanesAlive: alive.length,
      lanesWithShare: sharing.length,
    }
  })
}

function addLoads(lanes: readonly MemberStatus[]): NodeLoad | null {
  const loads = lanes.flatMap(({ load }) => load ?? [])
  if (loads.length === 0) return null
  const total = (read: (load: NodeLoad) => number) => sum(loads.map(read))
  // A dead lane's last report still says what it stores, but the rest of it is out of date.
  const live = lanes.flatMap(({ load, state }) => (state === 'alive' && load) || [])
  const current = live.length > 0 ? live : loads
  const agesMs = current.map(({ unverifiedMs }) => unverifiedMs)
  const free = current.flatMap(({ freeBytes }) => freeBytes ?? [])
  const tls = current.flatMap((load) => load.tls ?? [])
  return {
    keys: total((load) => load.keys),
    cellBytes: total((load) => load.cellBytes),
    diskBytes: total((load) => load.diskBytes ?? load.cellBytes),
    memoryBytes: total((load) => load.memoryBytes),
    logBytes: total((load) => load.logBytes),
    requests: total((load) => load.requests),
    hintBytes: total((load) => load.hintBytes),
    unverifiedMs: agesMs.includes(-1) ? -1 : Math.max(...agesMs),
    // The lanes share one disk.
    ...(free.length > 0 && { freeBytes: Math.min(...free) }),
    ...(tls.length > 0 && { tls: tls.reduce(addTls) }),
  }
}

function addTls(a: TlsStatus, b: TlsStatus): TlsStatus {
  const plain = { ...a.plain }
  for (const kind of Object.keys(b.plain) as (keyof typeof plain)[]) {
    plain[kind] = (plain[kind] ?? 0) + b.plain[kind]!
  }
  return {
    ...(a.expiresAtMs <= b.expiresAtMs ? a : b),
    plain,
    plainHosts: [...new Set([...a.plainHosts, ...b.plainHosts])],
    plainAccepted: a.plainAccepted + b.plainAccepted,
  }
}
