/** Finds out what an import would create and copy, and what stands in its way. Writes nothing. */
import {
  type CqlCluster,
  CqlError,
  CqlErrorCode,
  type CqlSession,
  hasElements,
  isSystemKeyspace,
  loadClient,
  quoteName,
  SCHEMA_BYTES_MAX,
  schemaBytesOf,
  schemaFromStatements,
  type Table,
} from '@cassiopeia/cql'
import { CassioError, invalid } from '@cassiopeia/protocol'
import { repetitionGaps } from './finished-imports'
import type { Gap } from './gaps'
import { type FoundColumn, type FoundKeyspace, readKeyspace } from './read-schema'
import {
  isKey,
  literalOf,
  SchemaTranslator,
  type TranslatedTable,
  type TranslateOptions,
} from './translate-schema'

export interface PlanOptions extends TranslateOptions {
  /** The keyspace of the source. */
  readonly keyspace: string
  /** The keyspace of the cluster. By default it has the same name. */
  readonly into?: string | undefined
  /** By default all tables are copied. */
  readonly tables?: readonly string[] | undefined
  /** The tables whose rows get no markers, because programs create them by `UPDATE`. */
  readonly updateOnly?: readonly string[] | undefined
  /** One factor, or a factor for each datacenter. By default the source's replication is kept. */
  readonly replication?: number | ReadonlyMap<string, number> | undefined
}

export interface PlannedTable {
  /** The table as the import would create it. */
  readonly table: Table
  /** Whether the source tells the timestamp and the TTL of each element of a collection. */
  readonly hasElementTimes: boolean
  readonly hasMarkers: boolean
  /** The `gc_grace_seconds` of the cluster's table, or 0 if there is none yet. */
  readonly graceSeconds: number
}

export interface ImportPlan {
  readonly source: CqlCluster
  readonly keyspace: string
  readonly into: string
  readonly tables: readonly PlannedTable[]
  /** The statements that create what the cluster does not have yet. */
  readonly statements: readonly string[]
  /** The names of the tables that the cluster does not have yet. */
  readonly newTables: readonly string[]
  readonly gaps: readonly Gap[]
}

const REPEATED = Object.freeze({ isIdempotent: true })

/** Also lets both sessions discover their nodes. */
export async function planImport(
  sourceSession: CqlSession,
  targetSession: CqlSession,
  options: PlanOptions,
): Promise<ImportPlan> {
  const source = await sourceSession.discover()
  const target = await targetSession.discover()
  if (Number.parseInt(source.version, 10) < 3) {
    throw invalid(`the source is Cassandra ${source.version}, but the import needs 3.0 or later`)
  }
  const found = await findKeyspace(sourceSession, options.keyspace)
  const into = options.into ?? found.name
  if (source.name === target.name && into === found.name) {
    throw invalid('the source is this cluster itself', 'Name another keyspace with --into.')
  }
  const chosen = namesIn(found, options.tables)
  const updateOnly = namesIn(found, options.updateOnly)
  const translator = new SchemaTranslator(found, into, options)
  const translated = found.tables
    .filter(({ name }) => chosen.length === 0 || chosen.includes(name))
    .flatMap((table) => translator.translate(table) ?? [])
  const { gaps, types } = translator
  if (chosen.length === 0) {
    for (const type of found.types) translator.addType(type)
    for (const name of found.functions) {
      gaps.push({ kind: 'functions', subject: `function ${name}`, outcome: 'is left out' })
    }
  }
  if (source.partitioner !== loadClient().MURMUR3) {
    const outcome = 'rows get other tokens and another order, and each table is copied in one piece'
    gaps.push({ kind: 'partitioner', subject: source.partitioner, outcome })
  }

  const all = [...types.values(), ...translated.flatMap(({ statements }) => statements)]
  const schema = schemaFromStatements(all)
  // By an old schema, the plan would miss that a table exists, or has been imported before.
  if (!(await targetSession.awaitSchemaAgreement())) {
    const advice = 'A node may be cut off, or have a full disk. Mend or stop it: see cassio status.'
    throw new CassioError('CASSIO_UNAVAILABLE', 'the nodes have different schemas', { advice })
  }
  const present = await readKeyspace(targetSession, into)
  const tables: PlannedTable[] = []
  for (const { name, isCompact } of translated) {
    const table = schema.table(into, name)
    const hasElementTimes = await tellsElementTimes(sourceSession, found.name, table)
    const hasMarkers = !isCompact && !updateOnly.includes(name)
    const options = present?.tables.find((each) => each.name === name)?.row
    const graceSeconds = Number(options?.gc_grace_seconds ?? 0)
    tables.push({ table, hasElementTimes, hasMarkers, graceSeconds })
    if (table.hasCounters) {
      const outcome = 'is exact only if no program changes its counters during the import'
      gaps.push({ kind: 'counters', subject: `table ${name} has counters`, outcome })
    }
    if (!table.columns.some(({ kind }) => kind === 'regular')) gaps.push(keyOnlyGap(table))
    if (hasElementTimes) continue
    gaps.push({
      kind: 'element-times',
      subject: `Cassandra ${source.version} does not tell the times of the collections in ${name}`,
      outcome: "elements get the oldest possible timestamp, and the TTL of the row's oldest value",
    })
  }

  const isNew = (name: string, among: readonly { name: string }[] = []) =>
    !among.some((each) => each.name === name)
  const newTables = translated.filter(({ name }) => isNew(name, present?.tables))
  const statements = [
    ...[...types].filter(([{ name }]) => isNew(name, present?.types)).map(([, text]) => text),
    ...newTables.flatMap((table) => table.statements),
  ]
  if (present === undefined) {
    const replication = replicationFor(found, target, options.replication, gaps)
    const text = `${quoteName(into)} WITH replication = ${literalOf(replication)}`
    statements.unshift(`CREATE KEYSPACE IF NOT EXISTS ${text}`)
  } else {
    for (const subject of conflictsWith(present, translated, translator)) {
      const outcome = 'change it, or name another keyspace with --into'
      gaps.push({ kind: 'conflict', subject, outcome })
    }
    const filled = present.tables.filter(({ name }) => !isNew(name, translated))
    gaps.push(...(await repetitionGaps(targetSession, filled)))
  }
  if (statements.length > 0 && !gaps.some(({ kind }) => kind === 'conflict')) {
    gaps.push(...(await sizeGaps(targetSession, statements)))
  }
  const names = newTables.map(({ name }) => name)
  return { source, keyspace: found.name, into, tables, statements, newTables: names, gaps }
}

/** `ttl()` takes no column of the key, so no statement tells when such a row expires. */
function keyOnlyGap({ name, defaultTtlSeconds: seconds }: Table): Gap {
  return {
    kind: 'key-only',
    subject: `the rows of ${name} have only a key, and Cassandra does not tell their TTL`,
    outcome: seconds === 0 ? 'they never expire' : `they expire ${seconds} s after their import`,
  }
}

/** As in CQL, a name that is not found as it is written is taken in lower case. */
async function findKeyspace(session: CqlSession, name: string): Promise<FoundKeyspace> {
  if (isSystemKeyspace(name.toLowerCase())) throw invalid(`${name} is a keyspace of the system`)
  const found =
    (await readKeyspace(session, name)) ?? (await readKeyspace(session, name.toLowerCase()))
  if (found !== undefined) return found
  const rows = await session.run('SELECT keyspace_name FROM system_schema.keyspaces', [], REPEATED)
  const names = rows.map((row) => String(row.keyspace_name)).filter((each) => !/^system/.test(each))
  throw invalid(`the source has no keyspace ${name}; it has: ${names.sort().join(', ') || 'none'}`)
}

function namesIn(keyspace: FoundKeyspace, given: readonly string[] = []): string[] {
  const names = keyspace.tables.map(({ name }) => name)
  return given.map((name) => {
    const known = [name, name.toLowerCase()].find((each) => names.includes(each))
    if (known !== undefined) return known
    throw invalid(`${keyspace.name} has no table ${name}; it has: ${names.join(', ') || 'none'}`)
  })
}

/** Cassandra 5.0 answers with a list. Earlier versions refuse the statement, or give one number. */
async function tellsElementTimes(
  session: CqlSession,
  keyspace: string,
  { name, columns }: Table,
): Promise<boolean> {
  const selectors = columns
    .filter(({ type }) => hasElements(type))
    .map((column) => `writetime(${quoteName(column.name)})`)
  if (selectors.length === 0) return true
  const text = `SELECT ${selectors.join(', ')} FROM ${quoteName(keyspace)}.${quoteName(name)}`
  try {
    const { resultColumns } = await session.prepare(text, REPEATED)
    return resultColumns.every(({ type }) => type.kind === 'list')
  } catch (error) {
    if (error instanceof CqlError && error.code === CqlErrorCode.invalid) return false
    throw error
  }
}

/** Returns the option `replication` of the new keyspace, and adds a gap if it does not fit. */
function replicationFor(
  source: FoundKeyspace,
  { nodes }: CqlCluster,
  given: PlanOptions['replication'],
  gaps: Gap[],
): Map<string, string> {
  const sizes = new Map<string, number>()
  for (const { datacenter } of nodes) sizes.set(datacenter, (sizes.get(datacenter) ?? 0) + 1)
  const factors = new Map(
    typeof given === 'number'
      ? [['replication_factor', String(given)]]
      : [...(given ?? source.replication)]
          .map(([name, factor]) => [name, String(factor)] as const)
          .filter(([name, factor]) => name !== 'class' && factor !== '0'),
  )
  // With one datacenter on each side, their names do not matter.
  const isRenamed = given === undefined && factors.size === 1 && sizes.size === 1
  if (isRenamed && !factors.has('replication_factor')) {
    const [factor] = factors.values()
    factors.clear()
    factors.set(nodes[0]!.datacenter, factor!)
  }
  const isSimple = factors.has('replication_factor')
  const fits = ([name, factor]: [string, string]) =>
    Number(factor) <= (isSimple ? nodes.length : (sizes.get(name) ?? 0))
  if (factors.size === 0 || ![...factors].every(fits)) {
    const has = [...sizes].map(([name, count]) => `${name}=${count}`).join(',')
    gaps.push({
      kind: 'replication',
      subject: `the replication ${literalOf(given ?? source.replication)} does not fit`,
      outcome: `give --replication FACTOR or DATACENTER=FACTOR,…; the cluster's nodes are ${has}`,
    })
  }
  const strategy = isSimple ? 'SimpleStrategy' : 'NetworkTopologyStrategy'
  return new Map([['class', strategy], ...factors])
}

/** The cluster's tables and types may have further columns and fields, but no different ones. */
function* conflictsWith(
  present: FoundKeyspace,
  tables: readonly TranslatedTable[],
  { types }: SchemaTranslator,
): Generator<string> {
  const textOf = ({ name, type, kind, position, isDescending }: FoundColumn) =>
    JSON.stringify([name, type, kind, position, isDescending])
  for (const { name, columns } of tables) {
    const other = present.tables.find((table) => table.name === name)
    if (other === undefined) continue
    const [wanted, had] = [new Set(columns.map(textOf)), new Set(other.columns.map(textOf))]
    const column =
      columns.find((each) => !had.has(textOf(each))) ??
      other.columns.find((each) => isKey(each) && !wanted.has(textOf(each)))
    if (column !== undefined) yield `the cluster's table ${name} differs in column ${column.name}`
  }
  for (const { name, fields } of types.keys()) {
    const other = present.types.find((type) => type.name === name)?.fields ?? fields
    if (JSON.stringify(other.slice(0, fields.length)) === JSON.stringify(fields)) continue
    yield `the cluster's type ${name} has other fields`
  }
}

async function sizeGaps(target: CqlSession, statements: readonly string[]): Promise<Gap[]> {
  const described = await target.run('DESCRIBE SCHEMA', [], REPEATED)
  const present = described.map((row) => String(row.create_statement))
  const bytes = schemaBytesOf([...present, ...statements])
  if (bytes <= SCHEMA_BYTES_MAX) return []
  const subject = `the schema would have ${bytes} bytes, and may have ${SCHEMA_BYTES_MAX}`
  return [{ kind: 'size', subject, outcome: 'choose fewer tables with --table' }]
}
