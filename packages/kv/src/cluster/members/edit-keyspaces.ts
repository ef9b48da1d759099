import {
  CassioError,
  type ClusterMap,
  DEFAULT_KEYSPACE,
  isSameScheme,
  KEYSPACE_COUNT_MAX,
  type Keyspace,
  type KeyspaceEdit,
  type KeyspaceSettings,
  keyspaceAt,
  keyspaceByName,
  keyspaceId,
  keyspaceNumber,
  type MapChange,
} from '@cassiopeia/protocol'
import { hasEdit, resultOrRefusal, withEdit, withRefusal } from '../access/edit-once'
import { isSameBlockGoal } from '../topology/goal-rows'
import { keyspacesMaxOf } from '../topology/keyspace-blocks'
import type { KeyspaceEditCall } from './leader-calls'
import type { ReuseCheck } from './name-reuse'
import { withoutRecordsOf } from './plan/lost-replicas'
import { changedScheme } from './plan/plan-schemes'
import { targetChange, targetOf } from './plan/plan-target'
import { impliedHome, replicasOf } from './plan/replications'

/**
 * Applies an operator's edits to the keyspaces of the cluster map. Pure.
 *
 *   create ──> serving ── drop ──> dropped ── purge ──> gone; its number is free
 *                 ^────── undrop ─────┘
 */

export interface EditedKeyspaces {
  /** Undefined if the map already is as the edit asks. */
  readonly change: MapChange | undefined
  /** The id of the keyspace; undefined after a purge. */
  readonly id: number | undefined
  /** The error to answer with, once `change` has recorded it. */
  readonly refusal?: CassioError
}

type Replicas = Pick<Keyspace, 'replicationFactor' | 'scheme' | 'lostReplicas'>

/**
 * Applies an edit unless the map has recorded the edit's id (see `access/edit-once.ts`). Without
 * this check, a resent purge could hit a new keyspace that has since been given the same name.
 * An outcome without effect is recorded only if the edit was resent, as its first attempt may still
 * arrive.
 */
export function editKeyspacesOnce(
  map: ClusterMap,
  call: KeyspaceEditCall,
  reuse?: Pick<ReuseCheck, 'avoided' | 'refusal'>,
): EditedKeyspaces {
  const { epoch, access } = map
  if (hasEdit(access, call)) return { change: undefined, id: editedBefore(map, call.edit)?.id }
  const edited =
    reuse?.refusal ??
    resultOrRefusal(access, call, () => editKeyspaces(map, call.edit, reuse?.avoided))
  if (edited instanceof CassioError) {
    const change = call.isRepeat === true ? { epoch, access: withRefusal(access, call) } : undefined
    return { change, id: undefined, refusal: edited }
  }
  if (edited.change === undefined && call.isRepeat !== true) return edited
  return { change: { epoch, ...edited.change, access: withEdit(access, call) }, id: edited.id }
}

/** Guesses which keyspace an already applied edit was about, for the answer. */
function editedBefore({ keyspaces = [] }: ClusterMap, edit: KeyspaceEdit): Keyspace | undefined {
  if (edit.action === 'purge' || (edit.action === 'drop' && edit.purge)) return undefined
  const name = (edit.action === 'undrop' && edit.as) || edit.name
  const named = keyspaces.filter((each) => each.name === name)
  const isDrop = edit.action === 'drop'
  return latest(named.filter(({ isDropped = false }) => isDropped === isDrop)) ?? latest(named)
}

/**
 * @param avoided Numbers that a new keyspace gets only if no other is free.
 * @throws CassioError CASSIO_NO_KEYSPACE, CASSIO_REFUSED.
 */
export function editKeyspaces(
  map: ClusterMap,
  edit: KeyspaceEdit,
  avoided: readonly number[] = [],
): EditedKeyspaces {
  const { name } = edit
  if (name === DEFAULT_KEYSPACE) {
    const message = `the keyspace ${name} always exists, and has no settings of its own`
    throw refusal(message, 'Its replicas are changed by: cassio members --rf')
  }
  const { keyspaces = [] } = map
  const dropped = keyspaces.filter((each) => each.name === name && each.isDropped)
  switch (edit.action) {
    case 'create':
      return create(map, edit, avoided)
    case 'change':
      return change(map, keyspaceByName(map, name)!, edit)
    case 'drop': {
      const keyspace = keyspaceByName(map, name)!
      return edit.purge ? purge(map, [keyspace]) : replace(map, { ...keyspace, isDropped: true })
    }
    case 'undrop': {
      const { as = name } = edit
      const found = latest(dropped) ?? refuseNotDropped(map, edit)
      const { isDropped: _, cqlDropEpoch: __, ...keyspace } = found
      checkFree(map, as, `Give it another name: cassio keyspace ${name} --undrop --as NAME`)
      return replace(
        map,
        as === name ? keyspace : { ...keyspace, name: as, renamedEpoch: map.epoch + 1 },
      )
    }
    case 'purge':
      return dropped.length > 0 ? purge(map, dropped) : refuseNotDropped(map, edit)
  }
}

function create(
  map: ClusterMap,
  edit: KeyspaceEdit & { action: 'create' },
  avoided: readonly number[],
): EditedKeyspaces {
  const { name, hashTags } = edit
  checkFree(map, name, `To change its settings, leave out --create: cassio keyspace ${name}`)
  const count = (map.keyspacesCreated ?? 0) + 1
  if (count > KEYSPACE_COUNT_MAX) {
    throw refusal(`a cluster can create ${KEYSPACE_COUNT_MAX} keyspaces in its life`)
  }
  const id = keyspaceId({ count, number: freeNumber(map, avoided), hasHashTags: hashTags })
  const keyspace = withDefaults({ name, id, ...newReplicas(map, edit) }, edit)
  const keyspaces = [...(map.keyspaces ?? []), keyspace].sort(
    (a, b) => keyspaceNumber(a.id) - keyspaceNumber(b.id),
  )
  const target = targetChange(map, { keyspaces })
  return { change: { epoch: map.epoch, ...target, keyspacesCreated: count }, id }
}

function change(map: ClusterMap, known: Keyspace, settings: KeyspaceSettings): EditedKeyspaces {
  const replicas = changedReplicas(map, known, settings)
  const kept = withoutRecordsOf(known, settings)
  const keyspace = withDefaults({ ...kept, ...replicas }, settings)
  if (isSame(keyspace, known)) return { change: undefined, id: known.id }
  if (isSameBlockGoal(keyspace, known)) return replace(map, keyspace)
  const target = targetChange(map, { keyspaces: replaced(map, keyspace) })
  // `before` records the earlier target placement, to which `members --cancel` goes back.
  const before = map.before === undefined && { before: targetOf(map) }
  return { change: { epoch: map.epoch, ...target, ...before }, id: known.id }
}

/** Leaves the placement tables alone, so that a purge moves no data and cannot be refused. */
function purge(map: ClusterMap, purged: readonly Keyspace[]): EditedKeyspaces {
  const keyspaces = map.keyspaces!.filter((each) => !purged.includes(each))
  return { change: { epoch: map.epoch, keyspaces }, id: undefined }
}

function replace(map: ClusterMap, keyspace: Keyspace): EditedKeyspaces {
  return { change: { epoch: map.epoch, keyspaces: replaced(map, keyspace) }, id: keyspace.id }
}

function replaced(map: ClusterMap, keyspace: Keyspace): Keyspace[] {
  return map.keyspaces!.map((each) => (each.id === keyspace.id ? keyspace : each))
}

/** A new keyspace has the default keyspace's replicas, unless `factors` gives its own. */
function newReplicas(map: ClusterMap, settings: KeyspaceSettings): Replicas {
  const { factors } = settings
  if (factors === undefined || map.scheme === undefined) return changedReplicas(map, map, settings)
  const named = Object.keys(factors).filter((name) => factors[name]! > 0)
  const homes = impliedHome(map.scheme, named).filter((name) => named.includes(name))
  const { home = homes.length > 0 ? homes : named } = settings
  return replicasOf(changedScheme(map, [], { factors, home }))
}

function changedReplicas(
  map: ClusterMap,
  present: Replicas,
  { replicationFactor, factors, home }: KeyspaceSettings,
): Replicas {
  const { scheme, lostReplicas = [] } = present
  if (scheme === undefined) {
    if (factors === undefined && home === undefined) {
      return { replicationFactor: replicationFactor ?? present.replicationFactor }
    }
    throw refusal(
      'the cluster does not tell datacenters apart yet',
      'Give a single number of replicas, or first name the datacenters: cassio members --rf NAME=N',
    )
  }
  const each = scheme.map(({ datacenter, factor }) => [datacenter, replicationFactor ?? factor])
  // Ignore a factor of 0 for a lost datacenter: the cluster may no longer know its name.
  const isAbsent = (name: string) =>
    lostReplicas.some(({ datacenter }) => datacenter === name) &&
    scheme.every(({ datacenter }) => datacenter !== name)
  const given = Object.entries(factors ?? {}).filter(([name, to]) => to > 0 || !isAbsent(name))
  const request = { factors: Object.fromEntries(factors ? given : each), ...(home && { home }) }
  return replicasOf(changedScheme(map, scheme, request))
}

function withDefaults(
  keyspace: Keyspace,
  { level, ttlMs, quotaBytes }: KeyspaceSettings,
): Keyspace {
  const given = Object.entries({ level, ttlMs, quotaBytes }).filter(([, to]) => to !== undefined)
  const fields = Object.entries({ ...keyspace, ...Object.fromEntries(given) })
  return Object.fromEntries(fields.filter(([, value]) => value !== null)) as unknown as Keyspace
}

function isSame(a: Keyspace, b: Keyspace): boolean {
  const fields = ['replicationFactor', 'level', 'ttlMs', 'quotaBytes'] as const
  return (
    fields.every((field) => a[field] === b[field]) &&
    isSameScheme(a.scheme, b.scheme) &&
    a.lostReplicas?.length === b.lostReplicas?.length
  )
}

function freeNumber(map: ClusterMap, avoided: readonly number[]): number {
  const max = keyspacesMaxOf(map.partitionBits)
  for (let number = 1; number < max; number += 1) {
    if (keyspaceAt(map, number) === undefined && !avoided.includes(number)) return number
  }
  if (avoided.length > 0) return freeNumber(map, [])
  if (max === 1)
    throw refusal(`a cluster with ${map.partitionBits} partition bits has no keyspaces`)
  const dropped = map.keyspaces!.find(({ isDropped }) => isDropped)?.name
  throw refusal(
    `the cluster has ${max} keyspaces, the limit; dropped ones count until they are purged`,
    `Remove one: cassio keyspace ${dropped === undefined ? 'NAME --drop' : dropped} --purge`,
  )
}

function checkFree(map: ClusterMap, name: string, advice: string): void {
  const isTaken = map.keyspaces?.some((each) => each.name === name && !each.isDropped)
  if (isTaken || name === DEFAULT_KEYSPACE) throw refusal(`the keyspace ${name} exists`, advice)
}

function latest(keyspaces: readonly Keyspace[]): Keyspace | undefined {
  return [...keyspaces].sort((a, b) => a.id - b.id).at(-1)
}

function refuseNotDropped({ keyspaces = [] }: ClusterMap, { name, action }: KeyspaceEdit): never {
  if (keyspaces.some((each) => each.name === name)) {
    const advice = `To delete its data: cassio keyspace ${name} --drop --purge`
    throw refusal(`the keyspace ${name} is not dropped`, action === 'purge' ? advice : undefined)
  }
  const names = new Set(keyspaces.filter(({ isDropped }) => isDropped).map((each) => each.name))
  const known = names.size === 0 ? 'none is dropped' : `dropped: ${[...names].join(', ')}`
  const message = `there is no dropped keyspace ${JSON.stringify(name)}; ${known}`
  throw new CassioError('CASSIO_NO_KEYSPACE', message)
}

function refusal(message: string, advice?: string): CassioError {
  return new CassioError('CASSIO_REFUSED', message, advice === undefined ? {} : { advice })
}
