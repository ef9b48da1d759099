/** Maps `CREATE`, `ALTER` and `DROP KEYSPACE` onto the edits that `cassio keyspace` makes. Pure. */
import {
  alreadyExists,
  configError,
  invalid,
  isSystemKeyspace,
  type KeyspaceOptions,
  type KeyspaceStatement,
  parseKeyspaceOptions,
  refuseSystemKeyspace,
  withKeyspaceOptions,
} from '@cassiopeia/cql'
import { keyspacesMaxOf, loadEditKeyspaces, loadKeyspaceForms } from '@cassiopeia/kv'
import {
  CassioError,
  DEFAULT_KEYSPACE,
  type Keyspace,
  type KeyspaceEdit,
} from '@cassiopeia/protocol'
import { replicaSettings } from './keyspace-replicas'
import type { MapDraft } from './map-draft'

const { editKeyspaces } = loadEditKeyspaces()
const { parseKeyspaceEdit } = loadKeyspaceForms()

/** Cassandra's rule, and a letter first: Redis' `SELECT` must not take a name for a number. */
const NEW_NAME = /^[A-Za-z]\w{0,47}$/
/** Cassandra replicates these, so its setup scripts change their replication. */
const REPLICATED_IN_CASSANDRA = ['system_auth', 'system_distributed', 'system_traces']

export function applyKeyspaceStatement(draft: MapDraft, statement: KeyspaceStatement): void {
  const name = statement.keyspace
  if (statement.kind === 'createKeyspace' && isSystemKeyspace(name.toLowerCase())) {
    throw invalid(`System keyspace '${name}' is not user-modifiable`)
  }
  if (statement.kind === 'alterKeyspace' && REPLICATED_IN_CASSANDRA.includes(name)) {
    parseKeyspaceOptions(statement.properties)
    draft.warn(`The options of ${name} have no effect. Every node has all roles and system tables.`)
    return
  }
  refuseSystemKeyspace(name)
  const present = draft.map.keyspaces?.find((each) => each.name === name && !each.isDropped)
  const isDefault = name === DEFAULT_KEYSPACE
  if (statement.kind === 'createKeyspace') {
    const options = parseKeyspaceOptions(statement.properties)
    if (options.replication === undefined) throw invalid("Missing mandatory option 'replication'")
    if (present === undefined && !isDefault) create(draft, name, options)
    else if (!statement.isOptional) throw alreadyExists(name)
  } else if (isDefault) {
    throw invalid(
      `The keyspace ${name} always exists. Its replicas are changed by: cassio members --rf`,
    )
  } else if (present === undefined) {
    if (!statement.isOptional) throw invalid(`Keyspace '${name}' doesn't exist`)
  } else if (statement.kind === 'alterKeyspace') {
    alter(draft, present, parseKeyspaceOptions(statement.properties))
  } else {
    drop(draft, present)
  }
}

function create(draft: MapDraft, name: string, options: KeyspaceOptions): void {
  if (!NEW_NAME.test(name)) {
    throw invalid(
      'Keyspace name must have 1 to 48 letters, digits or underscores, and begin with a letter: ' +
        `"${name}"`,
    )
  }
  const { keyspaces = [], partitionBits } = draft.map
  if (keyspaces.length + 1 >= keyspacesMaxOf(partitionBits)) draft.purgeOldest()
  const settings = replicaSettings(draft.map, options.replication!, undefined, draft.warn)
  const id = edit(draft, { action: 'create', name, ...settings })
  draft.schema = withKeyspaceOptions(draft.schema, id, options)
}

function alter(draft: MapDraft, keyspace: Keyspace, options: KeyspaceOptions): void {
  if (options.replication !== undefined) {
    const settings = replicaSettings(draft.map, options.replication, keyspace, draft.warn)
    edit(draft, { action: 'change', name: keyspace.name, ...settings })
  }
  draft.schema = withKeyspaceOptions(draft.schema, keyspace.id, options)
}

/** The tables stay in the stored schema until the purge, so undoing the drop brings them back. */
function drop(draft: MapDraft, { name, id }: Keyspace): void {
  const change = editKeyspaces(draft.map, { action: 'drop', name }).change!
  const cqlDropEpoch = change.epoch + 1
  const keyspaces = change.keyspaces!.map((each) =>
    each.id === id ? { ...each, cqlDropEpoch } : each,
  )
  draft.apply({ ...change, keyspaces })
}

/** @returns the keyspace's id. */
function edit(draft: MapDraft, given: KeyspaceEdit): number {
  try {
    const { change, id } = editKeyspaces(draft.map, parseKeyspaceEdit(given))
    draft.apply(change)
    return id!
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    // The usual advice for a refusal is about a change of the members.
    const advice = error.code === 'CASSIO_REFUSED' ? '' : ` ${error.advice}`
    throw configError(`${error.message}.${advice}`)
  }
}
