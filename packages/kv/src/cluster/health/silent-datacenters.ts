import { ConsistencyLevel, machineAddress, replicaBits } from '@cassiopeia/protocol'
import { lostCommand } from '../members/plan/losses'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'

/** The datacenters that hold replicas, but in which no node answers. */
export interface SilentDatacenters {
  readonly names: readonly string[]
  readonly addresses: readonly string[]
  /** Whether some partition lacks a quorum, but would have one if these datacenters answered. */
  readonly blocksQuorum: boolean
  /** The `cassio` command that declares them lost. */
  readonly command: string
}

/** @returns undefined if no datacenter is silent, or if all those with replicas are. */
export function silentDatacenters(view: ClusterView): SilentDatacenters | undefined {
  const { map, everyone } = view
  if (map.tables === undefined) return undefined
  const live = everyone.filter((seat) => view.isLive(seat)).map((seat) => view.datacenterOf(seat))
  const names = map.tables
    .map(({ datacenter }) => datacenter)
    .filter((name) => !live.includes(name))
  if (names.length === 0 || names.length === map.tables.length) return undefined
  const seats = everyone.filter((seat) => names.includes(view.datacenterOf(seat)!))
  const isBlocked = (row: Row) => {
    const { present } = quorumOf(row, ConsistencyLevel.QUORUM)
    const answering = view.liveAmong(row.readReplicas)
    const silent = replicaBits(row.readReplicas, (seat) => seats.includes(seat))
    return !present.isMet(answering) && present.isMet(answering | silent)
  }
  return {
    names,
    addresses: [...new Set(seats.map((seat) => machineAddress(view.memberAt(seat)!)))],
    blocksQuorum: view.allRows.some(isBlocked),
    command: lostCommand(map, names),
  }
}
