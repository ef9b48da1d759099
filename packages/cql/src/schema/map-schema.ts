// biome-ignore lint/style/noRestrictedImports: a hash reaches nothing outside.
import { createHash } from 'node:crypto'
import { type ClusterMap, DEFAULT_KEYSPACE, type Keyspace } from '@cassiopeia/protocol'
import { invalid } from '../common/errors'
import type { UserType } from '../types'
import { buildTable, byName } from './build-table'
import { datacentersOf, replicationOf } from './keyspace-options'
import { KeyspaceTypes, TypeComparer } from './keyspace-types'
import type { Schema, SchemaKeyspace, Table } from './model'
import { keyspaceOf } from './refusals'
import { type StoredKeyspace, type StoredTable, storedKeyspace, storedSchemaOf } from './stored'
import { isSystemKeyspace } from './system-names'
import { systemKeyspaces } from './system-tables'

/** The fields of the cluster map that a schema depends on. */
export type SchemaSource = Pick<
  ClusterMap,
  'epoch' | 'members' | 'replicationFactor' | 'scheme' | 'keyspaces' | 'cqlSchema'
>

/** Returns `previous` itself if nothing of the schema has changed, and reuses unchanged tables. */
export function schemaOf(map: SchemaSource, previous?: Schema): Schema {
  const version = versionOf(map)
  return previous?.version.equals(version) ? previous : new MapSchema(map, version, previous)
}

/** The ids of the keyspaces in which CQL can have tables, by name. */
export function keyspaceIdsOf(map: SchemaSource): Map<string, number> {
  return new Map(servedKeyspaces(map).map(({ name, id }) => [name, id]))
}

class MapSchema implements Schema {
  readonly tables: Table[] = []
  readonly keyspaces = new Map<string, SchemaKeyspace>()
  private readonly byNumber = new Map<number, Table>()
  private readonly fillings = new Map<number, Table>()
  private readonly liveNumbers = new Set<number>()
  private readonly lastNumber: number

  constructor(
    map: SchemaSource,
    readonly version: Buffer,
    previous: Schema | undefined,
  ) {
    const stored = storedSchemaOf(map)
    this.lastNumber = map.cqlSchema?.lastNumber ?? 0
    for (const { tables } of stored.keyspaces) for (const table of tables) this.keepAlive(table)
    const system = previous === undefined ? systemKeyspaces() : previous.keyspaces.values()
    for (const each of system) if (each.kind !== 'user') this.keyspaces.set(each.name, each)
    const datacenters = datacentersOf(map)
    for (const keyspace of servedKeyspaces(map)) {
      const { name, id } = keyspace
      const own = storedKeyspace(stored, id)
      const types = new KeyspaceTypes(name, own.types)
      const tables = this.addTables(own, types, previous)
      const views = [...tables.values()].flatMap((table) => table.views).sort(byName)
      this.keyspaces.set(name, {
        name,
        id,
        kind: 'user',
        replication: replicationOf(keyspace, own.isByDatacenter, datacenters),
        isDurable: own.isDurable,
        tables,
        views: new Map(views.map((view) => [view.name, view])),
        types: types.userTypes,
      })
    }
  }

  hasKeyspace(name: string): boolean {
    return this.keyspaces.has(name)
  }

  table(keyspace: string | undefined, name: string): Table {
    const { tables, views } = this.keyspace(keyspace)
    const table = tables.get(name) ?? views.get(name)
    if (table === undefined) throw invalid(`table ${name} does not exist`)
    return table
  }

  userType(keyspace: string | undefined, name: string): UserType {
    const type = this.keyspace(keyspace).types.get(name)
    if (type === undefined) throw invalid(`Unknown type ${keyspace}.${name}`)
    return type
  }

  tableByNumber(number: number): Table | undefined {
    return this.byNumber.get(number)
  }

  fillingByNumber(number: number): Table | undefined {
    return this.fillings.get(number)
  }

  isDead(number: number): boolean {
    return number > 0 && number <= this.lastNumber && !this.liveNumbers.has(number)
  }

  isRetired(number: number): boolean {
    const isKnown = number > 0 && number <= this.lastNumber
    return isKnown && !this.byNumber.has(number) && !this.fillings.has(number)
  }

  private keyspace(name: string | undefined): SchemaKeyspace {
    const keyspace = this.keyspaces.get(keyspaceOf(name, undefined))
    if (keyspace !== undefined) return keyspace
    const reason = isSystemKeyspace(name!)
      ? '. Cassiopeia does not support this system keyspace.'
      : ''
    throw invalid(`keyspace ${name} does not exist${reason}`)
  }

  private keepAlive({ number, columns, filling }: StoredTable): void {
    this.liveNumbers.add(number)
    for (const column of columns) this.liveNumbers.add(column.number)
    if (filling !== undefined) this.keepAlive(filling)
  }

  private addTables(
    { id, tables: stored }: StoredKeyspace,
    types: KeyspaceTypes,
    previous: Schema | undefined,
  ): Map<string, Table> {
    const tables = new Map<string, Table>()
    const comparer = new TypeComparer()
    const build = (table: StoredTable) => buildTable(table, id, types, this.lastNumber)
    for (const each of [...stored].sort(byName)) {
      const known = previous?.tableByNumber(each.number)
      const isSame = known?.keyspaceId === id && isUnchanged(known, each, types, comparer)
      const table = isSame ? known : build(each)
      // Lost voters may have added columns, whose numbers the map has skipped since.
      table.lastNumber = this.lastNumber
      tables.set(table.name, table)
      this.tables.push(table)
      this.byNumber.set(table.number, table)
      const { filling } = each
      if (filling !== undefined) this.fillings.set(filling.number, build(filling))
    }
    return tables
  }
}

function isUnchanged(
  table: Table,
  stored: StoredTable,
  types: KeyspaceTypes,
  comparer: TypeComparer,
): boolean {
  if (table.keyspace !== types.keyspace) return false
  if (JSON.stringify(table.stored) !== JSON.stringify(stored)) return false
  // A column also changes with any user type in it.
  return stored.columns.every(
    ({ name, type }) =>
      typeof type === 'string' ||
      comparer.isSame(table.columnsByName.get(name)!.type, types.resolve(type)),
  )
}

/** A keyspace that was given the name of a system keyspace outside CQL is hidden by that one. */
function servedKeyspaces(map: SchemaSource): Keyspace[] {
  const { replicationFactor, scheme, keyspaces = [] } = map
  const first = { name: DEFAULT_KEYSPACE, id: 0, replicationFactor, ...(scheme && { scheme }) }
  const others = keyspaces.filter(({ name, isDropped }) => !isDropped && !isSystemKeyspace(name))
  return [first, ...others]
}

/** Hashes all that a schema is built from. A purge counts, because it makes numbers dead. */
function versionOf(map: SchemaSource): Buffer {
  const { cqlSchema, keyspaces = [] } = map
  const served = servedKeyspaces(map).map(({ name, id, replicationFactor, scheme }) => [
    name,
    id,
    replicationFactor,
    scheme?.map(({ datacenter, factor }) => [datacenter, factor]),
  ])
  const ids = keyspaces.map(({ id }) => id)
  const hash = createHash('sha256')
  hash.update(JSON.stringify([served, ids, datacentersOf(map), cqlSchema?.lastNumber]))
  if (cqlSchema !== undefined) hash.update(cqlSchema.content)
  const uuid = hash.digest().subarray(0, 16)
  // The bits of a UUID that is made from a name, as Cassandra's versions are.
  uuid[6] = (uuid[6]! & 0x0f) | 0x30
  uuid[8] = (uuid[8]! & 0x3f) | 0x80
  return uuid
}
