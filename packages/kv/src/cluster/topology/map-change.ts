import {
  type ClusterMap,
  type ClusterMember,
  FeatureLevel,
  featureLevelOf,
  isSameScheme,
  keyspaceAt,
  type MapChange,
  partitionCountOf,
  type RemovedMember,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import { freedNamesAfter } from './freed-names'
import { type Goal, GoalRows, hasSameTables, isSameBlockGoal } from './goal-rows'

/**
 * Applies a change to the cluster map. All nodes compute the same result. A new placement alone
 * moves nothing: a partition keeps its replicas until a change sets its row (its list of replicas).
 * Only a new keyspace gets its replicas immediately, since it has no data. Pure.
 *
 * @param isDraft The result is only looked at, so its `versions` need only the right length.
 * @returns the same map if the change was made for another epoch.
 * @throws RangeError for a change that is invalid for every map.
 */
export function applyChange(map: ClusterMap, change: MapChange, isDraft = false): ClusterMap {
  if (change.epoch !== map.epoch) return map
  const epoch = map.epoch + 1
  const members = [...(change.members ?? map.members)].sort((a, b) => (a.id < b.id ? -1 : 1))
  const seats = seatsOf(map, members)
  const removed = removedOf(map, members, epoch)
  const target = goalAfter(map, change)
  const { replicationFactor, placement, ...laterFields } = target
  const goal = new GoalRows(target, seats)
  const hasNewGoal = GOAL_FIELDS.some((field) => change[field] !== undefined)
  const rows = hasNewGoal ? keptRows(map, target, goal) : new Map(map.rows)
  // The versions of many keyspaces have megabytes, so maps share them where they can.
  const count = partitionCountOf({ ...target, partitionBits: map.partitionBits })
  const keepsVersions = isDraft ? count <= map.versions.length : target.keyspaces === map.keyspaces
  const kept = count === map.versions.length ? map.versions : map.versions.subarray(0, count)
  const versions =
    keepsVersions && change.rows === undefined ? kept : versionsAfter(map, target, epoch)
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
  const cqlSchema = change.cqlSchema ?? map.cqlSchema
  const removeDeadAfterMs = change.removeDeadAfterMs ?? map.removeDeadAfterMs
  const keyspacesCreated = change.keyspacesCreated ?? map.keyspacesCreated
  const freedNames = freedNamesAfter(map, change.keyspaces)
  const featureLevel = Math.max(featureLevelOf(map), featureLevelOf(change))
  const isRecorded = featureLevel >= FeatureLevel.factorEpoch
  const factorEpoch = isRecorded && changesFactor(map, change) ? epoch : map.factorEpoch
  const voters = change.voters ?? map.voters
  const mayHaveLost = change.isLoss === true || featureLevelOf(map) < FeatureLevel.lossMark
  const lossMark = mayHaveLost ? newLossMark({ epoch, voters, featureLevel }) : map.lossMark
  return {
    clusterId: map.clusterId,
    epoch,
    members,
    replicationFactor,
    partitionBits: map.partitionBits,
    placement,
    ...laterFields,
    ...(keyspacesCreated ? { keyspacesCreated } : {}),
    ...(freedNames.length > 0 ? { freedNames } : {}),
    seats,
    voters,
    removed,
    rows,
    versions,
    ...(factorEpoch ? { factorEpoch } : {}),
    ...(lossMark ? { lossMark } : {}),
    ...(before ? { before } : {}),
    ...(access ? { access } : {}),
    ...(files ? { files } : {}),
    ...(backups ? { backups } : {}),
    ...(cqlSchema ? { cqlSchema } : {}),
    ...(removeDeadAfterMs ? { removeDeadAfterMs } : {}),
    ...(featureLevel > 0 ? { featureLevel } : {}),
  }
}

/** Lost voters are assumed to have made fewer maps than this while they were cut off. */
const SKIPPED_EPOCHS = 100_000
/** Lost voters are assumed to have given fewer numbers than this to CQL tables and columns. */
const SKIPPED_CQL_NUMBERS = 100_000
/** Lost voters are assumed to have created fewer keyspaces than this. */
const SKIPPED_KEYSPACES = 10_000

/**
 * Applies a change that removes lost voters, and that one node makes alone. The lost voters may
 * have gone on changing the map, and clients may have seen those maps. So the new map skips epochs
 * to be newer than any of them. A watch's cursor may come from such a map too, and must seem older
 * than the changes made here. So the removed members and `factorEpoch` (when a factor or scheme
 * last changed) also get the new epoch. The counters of keyspaces and of the CQL schema skip
 * numbers too, so that no new keyspace or table inherits the cells or the tokens of one that only
 * the lost voters knew. The change counts as a loss, since they may have accepted one. Pure.
 */
export function afterLostVoters(map: ClusterMap, change: MapChange): ClusterMap {
  const next = applyChange(map, change)
  const epoch = next.epoch + SKIPPED_EPOCHS
  const removed = next.removed.map((node) => (node.epoch > map.epoch ? { ...node, epoch } : node))
  const recordsFactors = featureLevelOf(next) >= FeatureLevel.factorEpoch
  const hasKeyspaces = featureLevelOf(next) >= FeatureLevel.keyspaces
  const lossMark = newLossMark({ ...next, epoch })
  const cqlSchema = next.cqlSchema && {
    ...next.cqlSchema,
    lastNumber: next.cqlSchema.lastNumber + SKIPPED_CQL_NUMBERS,
  }
  return {
    ...next,
    epoch,
    removed,
    ...(recordsFactors && { factorEpoch: epoch }),
    ...(lossMark && { lossMark }),
    ...(hasKeyspaces && { keyspacesCreated: (next.keyspacesCreated ?? 0) + SKIPPED_KEYSPACES }),
    ...(cqlSchema && { cqlSchema }),
  }
}

/**
 * The mark names a voter besides the epoch. If `--recover` was used on both sides of a cut network,
 * the two sides have the same epochs, but different voters.
 */
function newLossMark(
  map: Pick<ClusterMap, 'epoch' | 'voters' | 'featureLevel'>,
): string | undefined {
  if (featureLevelOf(map) < FeatureLevel.lossMark) return undefined
  return `${map.epoch}/${map.voters[0] ?? ''}`
}

const GOAL_FIELDS = ['placement', 'replicationFactor', 'scheme', 'tables', 'keyspaces'] as const

function goalAfter(map: ClusterMap, change: MapChange): Goal {
  const { replicationFactor = map.replicationFactor, placement = map.placement } = change
  const { scheme = map.scheme, tables = map.tables, keyspaces = map.keyspaces } = change
  return {
    replicationFactor,
    placement,
    ...(scheme ? { scheme } : {}),
    ...(tables ? { tables } : {}),
    ...(keyspaces?.length ? { keyspaces } : {}),
  }
}

/** Whether a change alters a row's present factor or scheme. Those of its move do not count. */
function changesFactor(map: ClusterMap, { rows = [] }: MapChange): boolean {
  let placed: GoalRows | undefined
  const placedRow = (partition: number): ReplicaRow => {
    placed ??= new GoalRows(map, map.seats)
    return placed.rowOf(partition)
  }
  return rows.some(([partition, { factor, scheme }]) => {
    const before = map.rows.get(partition) ?? placedRow(partition)
    return before.factor !== factor || !isSameScheme(before.scheme, scheme)
  })
}

/** The present rows of the remaining keyspaces, wherever they may differ from a new goal. */
function keptRows(map: ClusterMap, target: Goal, goal: GoalRows): Map<number, ReplicaRow> {
  const placed = new GoalRows(map, map.seats)
  const hasNewTables = !hasSameTables(map, target)
  const size = 2 ** map.partitionBits
  const rows = new Map<number, ReplicaRow>()
  for (let number = 0; number * size < map.versions.length; number += 1) {
    const block = placed.blockAt(number)
    if (block === undefined || keyspaceAt(map, number)?.id !== keyspaceAt(target, number)?.id)
      continue
    const isNew = hasNewTables || !isSameBlockGoal(block, goal.blockAt(number))
    if (!isNew && map.rows.size === 0) continue
    for (let partition = number * size; partition < (number + 1) * size; partition += 1) {
      const row = map.rows.get(partition) ?? (isNew ? placed.rowOf(partition) : undefined)
      if (row !== undefined) rows.set(partition, row)
    }
  }
  return rows
}

/**
 * All rows of a keyspace get a new version when it is created, dropped, restored or purged. So its
 * replicas refuse requests from coordinators whose map predates that event.
 */
function versionsAfter(map: ClusterMap, target: Goal, epoch: number): Uint32Array {
  if (target.keyspaces === map.keyspaces) return map.versions.slice()
  const { partitionBits } = map
  const size = 2 ** partitionBits
  const versions = new Uint32Array(partitionCountOf({ ...target, partitionBits })).fill(epoch)
  for (let first = 0; first < Math.min(versions.length, map.versions.length); first += size) {
    const [was, is] = [keyspaceAt(map, first / size), keyspaceAt(target, first / size)]
    if (was?.id !== is?.id || was?.isDropped !== is?.isDropped) continue
    versions.set(map.versions.subarray(first, first + size), first)
  }
  return versions
}

/** The row of each partition that a keyspace uses, with its move if there is one. */
export function allRows(map: ClusterMap): Map<number, ReplicaRow> {
  const placed = new GoalRows(map, map.seats)
  const rows = new Map<number, ReplicaRow>()
  for (let partition = 0; partition < map.versions.length; partition += 1) {
    const row = map.rows.get(partition) ?? placed.rowOf(partition)
    if (row.holders.length > 0) rows.set(partition, row)
  }
  return rows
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
  // Rows may name a removed node for a while, and their quorums need its datacenter.
  const hasSites = featureLevelOf(map) >= FeatureLevel.datacenters
  const hasHolds = featureLevelOf(map) >= FeatureLevel.autopilot
  const added = gone.map(({ id, address, datacenter, machine, lane, phase, isHeld }) => ({
    id,
    address,
    epoch,
    ...(hasSites ? { datacenter } : {}),
    ...(machine !== undefined && { machine }),
    ...(lane !== undefined && { lane }),
    ...(hasHolds && (isHeld || phase === 'draining') && { isHeld: true }),
  }))
  return [...map.removed, ...added]
}
