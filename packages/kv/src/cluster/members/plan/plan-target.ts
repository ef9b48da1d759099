import {
  type ClusterMap,
  isSameScheme,
  type MapChange,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { hasSameTables } from '../../topology/goal-rows'
import { acceptLossCommand, describePastLosses } from './losses'
import { refuse } from './plan-input'
import { namesFormerMembers } from './plan-members'
import { refuseTooFew } from './plan-refusals'
import { nextTables, type TableOptions } from './plan-tables'
import type { Sharing } from './replications'

/** The map's target: the fields that say where the data should be. */
export function targetOf(map: TargetPlacement): TargetPlacement {
  const { members, replicationFactor, placement, scheme, tables, keyspaces } = map
  return {
    members,
    replicationFactor,
    placement,
    ...(scheme && { scheme }),
    ...(tables && { tables }),
    ...(keyspaces && { keyspaces }),
  }
}

/**
 * Applies `changes` to the map's target, and computes the placement tables for the result.
 * @throws CassioError CASSIO_REFUSED if there are too few nodes for a replication factor.
 */
export function nextTarget(
  map: ClusterMap,
  changes: Partial<Sharing>,
  options: TableOptions = {},
): TargetPlacement {
  const goal = { ...targetOf(map), ...changes }
  refuseTooFew(goal, options.restored === undefined ? [map] : [map, options.restored])
  return { ...goal, ...nextTables(map, goal, options) }
}

/**
 * Returns the fields of a map change that makes the result of `nextTarget` the new target.
 * @throws CassioError as `nextTarget` does; also if `--recover` has lost data and the operator has
 * not accepted that yet, because new tables would let the cluster continue without that data.
 */
export function targetChange(map: ClusterMap, changes: Partial<Sharing>): Omit<MapChange, 'epoch'> {
  if (namesFormerMembers(map) && describePastLosses(map) !== undefined) {
    throw refuse(`lost nodes were removed, so first type: ${acceptLossCommand(map)}`)
  }
  return changeTo(map, nextTarget(map, changes))
}

/** The fields in which a target differs from the map. Lists are compared by identity. */
export function changeTo(map: ClusterMap, target: TargetPlacement): Omit<MapChange, 'epoch'> {
  const { members, replicationFactor, placement, scheme, tables, keyspaces } = target
  return {
    ...(members !== map.members && { members }),
    ...(!placement.equals(map.placement) && { placement }),
    ...(replicationFactor !== map.replicationFactor && { replicationFactor }),
    ...(scheme && !isSameScheme(scheme, map.scheme) && { scheme }),
    ...(tables && !hasSameTables(target, { ...map, placement }) && { tables }),
    ...(keyspaces && keyspaces !== map.keyspaces && { keyspaces }),
  }
}
