import { PlacementTable } from '@cassiopeia/placement'
import {
  type ClusterMap,
  type ClusterMember,
  featureLevelOf,
  type MapChange,
  type RemovedMember,
  type ReplicaRow,
} from '@cassiopeia/protocol'

/**
 * The map after a change. All nodes compute the same one. A new placement alone moves nothing: a
 * partition keeps its replicas until a change has a new row for it. Pure.
 *
 * @returns the same map if the change was made for another epoch.
 * @throws RangeError for a change that is invalid for every map.
 */
export function applyChange(map: ClusterMap, change: MapChange): ClusterMap {
  if (change.epoch !== map.epoch) return map
  const epoch = map.epoch + 1
  const members = [...(change.members ?? map.members)].sort((a, b) => (a.id < b.id ? -1 : 1))
  const seats = seatsOf(map, members)
  const removed = removedOf(map, members, epoch)
  const { replicationFactor = map.replicationFactor, placement = map.placement } = change
  const goal = new GoalRows(placement, replicationFactor, seats)
  const hasNewGoal = change.placement !== undefined || change.replicationFactor !== undefined
  const rows = hasNewGoal ? allRows(map) : new Map(map.rows)
  const versions = Uint32Array.from(map.versions)
  for (const [partition, row] of change.rows ?? []) {
    rows.set(partition, row)
    versions[partition] = epoch
  }
  // If the placement is unchanged, only the changed rows need to be compared with it.
  const candidates = hasNewGoal ? rows : (change.rows ?? [])
  for (const [partition, row] of candidates) {
    if (goal.isMet(partition, row)) rows.delete(partition)
  }
  const before = change.before === undefined ? map.before : change.before
  const access = change.access ?? map.access
  const files = change.files ?? map.files
  const backups = change.backups ?? map.backups
  const featureLevel = Math.max(featureLevelOf(map), featureLevelOf(change))
  return {
    clusterId: map.clusterId,
    epoch,
    members,
    replicationFactor,
    partitionBits: map.partitionBits,
    placement,
    seats,
    voters: change.voters ?? map.voters,
    removed,
    rows,
    versions,
    ...(before ? { before } : {}),
    ...(access ? { access } : {}),
    ...(files ? { files } : {}),
    ...(backups ? { backups } : {}),
    ...(featureLevel > 0 ? { featureLevel } : {}),
  }
}

/** The row of each partition, with its move if there is one. */
export function allRows(map: ClusterMap): Map<number, ReplicaRow> {
  const placed = new GoalRows(map.placement, map.replicationFactor, map.seats)
  const rows = new Map<number, ReplicaRow>()
  for (let partition = 0; partition < map.versions.length; partition += 1) {
    rows.set(partition, map.rows.get(partition) ?? placed.rowOf(partition))
  }
  return rows
}

/** The rows that a placement table asks for, with nodes given by seat. */
export class GoalRows {
  readonly table: PlacementTable
  private readonly seats: readonly number[]

  /** @throws RangeError when the table names a node that has no seat. */
  constructor(
    placement: Buffer,
    private readonly factor: number,
    seats: readonly string[],
  ) {
    this.table = placementTableOf(placement)
    this.seats = this.table.memberIds.map((id) => seats.indexOf(id))
    if (this.seats.includes(-1)) throw new RangeError('the placement table names an unknown node')
  }

  rowOf(partition: number): ReplicaRow {
    const { table, seats, factor } = this
    const holders: number[] = []
    for (let slot = 0; slot < table.replicationFactor; slot += 1) {
      const index = table.replica(partition, slot)
      if (index >= 0) holders.push(seats[index]!)
    }
    return { holders, factor }
  }

  /** Whether the row is the one that the table asks for, and does not move. */
  isMet(partition: number, { holders, factor, move }: ReplicaRow): boolean {
    if (move !== undefined || factor !== this.factor) return false
    const wanted = this.rowOf(partition).holders
    return wanted.length === holders.length && wanted.every((seat) => holders.includes(seat))
  }
}

function seatsOf(map: ClusterMap, members: readonly ClusterMember[]): readonly string[] {
  const present = new Set(map.members.map(({ id }) => id))
  const newcomers = members.filter(({ id }) => !present.has(id)).map(({ id }) => id)
  const banned = newcomers.find((id) => map.seats.includes(id))
  if (banned !== undefined)
    throw new RangeError(`node ${banned} was removed, and cannot become a member again`)
  return newcomers.length === 0 ? map.seats : [...map.seats, ...newcomers]
}

function removedOf(
  map: ClusterMap,
  members: readonly ClusterMember[],
  epoch: number,
): readonly RemovedMember[] {
  const present = new Set(members.map(({ id }) => id))
  const gone = map.members.filter(({ id }) => !present.has(id))
  return [...map.removed, ...gone.map(({ id, address }) => ({ id, address, epoch }))]
}

const decoded = new WeakMap<Buffer, PlacementTable>()

/**
 * Decodes the placement table of a cluster map. While data moves, hundreds of maps share one
 * encoded table, which is decoded only once.
 *
 * @param bytes Must not change afterwards.
 * @throws RangeError when the bytes are not a placement table.
 */
export function placementTableOf(bytes: Buffer): PlacementTable {
  let table = decoded.get(bytes)
  if (table === undefined) {
    table = PlacementTable.fromBytes(bytes)
    decoded.set(bytes, table)
  }
  return table
}
