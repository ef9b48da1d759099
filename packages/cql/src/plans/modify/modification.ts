import { CqlError, CqlErrorCode, invalid } from '../../common/errors'
import type { Work } from '../../common/work'
import type { Entry, WriteTarget } from '../../rows'
import type { Column, Schema, Table } from '../../schema'
import type {
  Assignment,
  DeleteStatement,
  InsertStatement,
  Marker,
  ModifyStatement,
  Relation,
  Term,
  UpdateStatement,
} from '../../syntax'
import { type Bindings, prepareTerm, TermScope } from '../../terms'
import { type BoundValue, NATIVE, parseJsonRow } from '../../types'
import { type KeyRestrictions, restrictKeys } from '../where'
import type { Edit, RowCheck } from './change'
import { type PreparedCondition, prepareCondition } from './conditions'
import { type Drafts, sizeOfEffects } from './drafts'
import { type Operation, prepareAssignment, prepareDeletion } from './operations'
import { columnNamed, isKeyColumn, specOf } from './receivers'
import { prepareExpiry, prepareTimestamp, type TimestampOf } from './using'

/** Limits the operations on one column, because each edit of a list may pass over the list. */
const COLUMN_OPERATIONS_MAX = 1_024

const STATIC: WriteTarget = Object.freeze({ kind: 'static' })
const PARTITION: WriteTarget = Object.freeze({ kind: 'partition' })
/** The targets of a write to a table without clustering columns. */
const ONLY_ROW: readonly WriteTarget[] = [{ kind: 'row', clustering: [] }]
const DELETE: readonly Entry[] = Object.freeze([{ kind: 'delete' }])
const NO_EDITS: readonly Edit[] = Object.freeze([])

/** One `INSERT`, `UPDATE` or `DELETE`, checked against the schema by Cassandra's rules. */
export class Modification {
  readonly kind: ModifyStatement['kind']
  readonly table: Table
  readonly keys: KeyRestrictions
  /** The conditions on regular columns come first, as in Cassandra's results. */
  readonly conditions: 'EXISTS' | 'NOT EXISTS' | readonly PreparedCondition[] | undefined
  readonly timestampOf: TimestampOf | undefined
  private readonly expiryOf: (bindings: Bindings) => number
  private readonly statics: Operation[] = []
  private readonly regulars: Operation[] = []
  private readonly operationCounts = new Map<Column, number>()
  /** For `INSERT … JSON`: returns the members of the JSON as the values of markers. */
  private fromJson: ((bindings: Bindings) => Bindings) | undefined

  constructor(statement: ModifyStatement, scope: TermScope, keyspace: string | undefined) {
    const { kind, using, conditions } = statement
    const table = writableTable(scope.schema, statement, keyspace)
    this.kind = kind
    this.table = table
    this.timestampOf = using.timestamp && prepareTimestamp(using.timestamp, table, scope)
    this.expiryOf = prepareExpiry(using.ttl, table, scope)
    if (typeof conditions === 'object') {
      const all = conditions.map((each) => prepareCondition(each, table, scope))
      this.conditions = [...all.filter((each) => !isStatic(each)), ...all.filter(isStatic)]
    } else this.conditions = conditions
    if (statement.kind === 'insert') this.keys = this.prepareInsert(statement, scope)
    else if (statement.kind === 'update') this.keys = this.prepareUpdate(statement, scope)
    else this.keys = this.prepareDelete(statement, scope)
    checkClauses(statement, table)
    if (conditions !== undefined) this.checkSinglePlace()
  }

  get changesStatics(): boolean {
    return this.statics.length > 0
  }

  /** Whether the statement is about rows, and not only about static columns or a partition. */
  get changesRows(): boolean {
    return this.table.clustering.length === 0 || this.keys.restrictsClustering
  }

  /** @throws CqlError if the statement may name several partitions or rows. */
  checkSinglePlace(): void {
    const { hasKeyIn, hasClusteringIn } = this.keys
    if (!hasKeyIn && !hasClusteringIn) return
    const place = hasKeyIn ? 'partition key' : 'clustering key columns'
    const verbs = this.kind === 'delete' ? 'deletions' : 'updates'
    throw invalid(`IN on the ${place} is not supported with conditional ${verbs}`)
  }

  /** Adds the statement's writes to `drafts`. @param timestamp Applies without `USING`. */
  bind(given: Bindings, timestamp: bigint, drafts: Drafts): void {
    const bindings = this.fromJson?.(given) ?? given
    const { keys } = this
    this.bindAt(
      given,
      bindings,
      keys.partitionKeys(bindings),
      this.targets(bindings),
      timestamp,
      drafts,
    )
  }

  /**
   * Like `bind`, for a statement that `checkSinglePlace` has passed. It also adds the statement's
   * conditions to `checks`. The key is evaluated only once, because it may call `uuid()`.
   * An error in the written values is not thrown, but kept in `drafts.refusal`.
   * @returns the partition key.
   */
  bindWithChecks(given: Bindings, drafts: Drafts, checks: RowCheck[]): Buffer {
    const bindings = this.fromJson?.(given) ?? given
    const { conditions, keys } = this
    const [partitionKeys, targets] = [keys.partitionKeys(bindings), this.targets(bindings)]
    try {
      if (!drafts.refusal) this.bindAt(given, bindings, partitionKeys, targets, 0n, drafts)
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      drafts.refusal = error
    }
    const [target] = targets
    // Without clustering columns, the delete of a partition is that of its only row.
    const clustering =
      target?.kind === 'row' ? target.clustering : this.changesRows ? [] : undefined
    if (typeof conditions === 'string') checks.push({ clustering, test: conditions })
    else if (conditions !== undefined) {
      const ofRow = conditions.filter((each) => !isStatic(each)).map((each) => each.bind(given))
      const ofStatics = conditions.filter(isStatic).map((each) => each.bind(given))
      if (ofRow.length > 0) checks.push({ clustering, test: ofRow })
      if (ofStatics.length > 0) checks.push({ clustering: undefined, test: ofStatics })
    }
    return partitionKeys[0]!
  }

  private get deletesRows(): boolean {
    return this.kind === 'delete' && !this.changesStatics && this.regulars.length === 0
  }

  private targets(bindings: Bindings): readonly WriteTarget[] {
    const { keys } = this
    if (this.deletesRows) {
      if (!keys.restrictsClustering) return [PARTITION]
      if (!keys.namesRows) return keys.ranges(bindings).map((range) => ({ kind: 'range', range }))
    } else if (!this.changesRows) return [STATIC]
    else if (this.table.clustering.length === 0) return ONLY_ROW
    return keys.clusterings(bindings).map((clustering) => ({ kind: 'row', clustering }))
  }

  private bindAt(
    given: Bindings,
    bindings: Bindings,
    partitionKeys: readonly Buffer[],
    targets: readonly WriteTarget[],
    fallback: bigint,
    drafts: Drafts,
  ): void {
    const { table, statics, regulars } = this
    // A statement with an empty `IN` or an empty range writes no row. Its values are then not
    // checked, because Cassandra does not check them.
    if (targets.length === 0) return
    const timestamp = this.timestampOf?.(given, fallback) ?? fallback
    const expiry = this.expiryOf(given)
    if (partitionKeys.length === 0) return
    const add = (places: readonly WriteTarget[], entries: readonly Entry[], edits = NO_EDITS) => {
      if (entries.length === 0 && edits.length === 0) return
      const count = partitionKeys.length * places.length
      if (count > 1) drafts.countCopies(count - 1)
      // A single write is checked by the store.
      if (drafts.all.length + count > 1) {
        drafts.countBytes(partitionKeys, places, sizeOfEffects(entries, edits))
      }
      for (const partitionKey of partitionKeys) {
        for (const target of places) {
          drafts.all.push({ table, partitionKey, target, timestamp, entries, edits })
        }
      }
    }
    const run = (operations: Operation[], places: readonly WriteTarget[], entries: Entry[]) => {
      const edits: Edit[] = []
      for (const operation of operations) operation(bindings, expiry, entries, edits)
      add(places, entries, edits)
      return edits
    }
    if (this.deletesRows) {
      add(targets, DELETE)
      return
    }
    if (this.changesStatics) {
      // Cassandra applies the static operations once for each row, which shows in counters and in
      // added items of lists. Each repetition needs paths of its own for those items.
      const entries: Entry[] = []
      const edits = run(statics, table.hasCounters ? targets.map(() => STATIC) : [STATIC], entries)
      if (targets.length > 1 && edits.some((edit) => 'paths' in edit)) {
        drafts.countCopies((targets.length - 1) * partitionKeys.length)
        for (let i = 1; i < targets.length; i++) run(statics, [STATIC], [])
      }
    }
    if (!this.changesRows) return
    run(regulars, targets, this.kind === 'insert' ? [{ kind: 'marker', expiry }] : [])
  }

  private add(column: Column, operation: Operation): void {
    const count = (this.operationCounts.get(column) ?? 0) + 1
    if (count > COLUMN_OPERATIONS_MAX) {
      throw invalid(`A statement may change a column at most ${COLUMN_OPERATIONS_MAX} times`)
    }
    this.operationCounts.set(column, count)
    const operations = column.kind === 'static' ? this.statics : this.regulars
    operations.push(operation)
  }

  /** Whether the statement needs no row: it names static columns, and no regular ones. */
  private get namesOnlyStatics(): boolean {
    const conditions = typeof this.conditions === 'object' ? this.conditions : []
    if (this.regulars.length > 0 || !conditions.every(isStatic)) return false
    return this.changesStatics
  }

  private prepareInsert({ row }: InsertStatement, scope: TermScope): KeyRestrictions {
    const { table } = this
    if (table.hasCounters) {
      throw invalid('INSERT statements are not allowed on counter tables, use UPDATE instead')
    }
    if ('columns' in row) return this.prepareValues(row.columns, row.values, scope)
    const receiver = specOf(table, { name: '[json]', type: NATIVE.text })
    const json = prepareTerm(row.json, receiver, scope)
    const omitted = row.omitted === 'null' ? null : undefined
    this.fromJson = (bindings) => {
      const { wallMs, source, work } = bindings
      return { values: jsonValues(table, json(bindings), omitted, work), wallMs, source }
    }
    scope.countTerms(table.columns.length)
    const names = table.columns.map(({ name }) => name)
    const markers = names.map((_, index): Marker => ({ kind: 'marker', index, name: undefined }))
    const keys = this.prepareValues(names, markers, new TermScope(scope.schema, markers))
    return { ...keys, partitionKeyIndexes: [] }
  }

  private prepareValues(
    names: readonly string[],
    values: readonly Term[],
    scope: TermScope,
  ): KeyRestrictions {
    const { table } = this
    if (names.length !== values.length) throw invalid('Unmatched column names/values')
    if (new Set(names).size < names.length) throw invalid('The column names contains duplicates')
    const where: Relation[] = []
    let hasClustering = false
    names.forEach((name, at) => {
      const [column, value] = [columnNamed(table, name), values[at]!]
      hasClustering ||= column.kind === 'clustering'
      if (isKeyColumn(column)) {
        where.push({ kind: 'column', column: name, key: undefined, operator: '=', value })
      } else {
        const assignment = { operation: 'set', key: undefined, field: undefined, value } as const
        this.add(column, prepareAssignment(assignment, column, table, scope))
      }
    })
    const changesOnlyStatics = !hasClustering && this.namesOnlyStatics
    return restrictKeys(where, table, scope, { kind: 'update', changesOnlyStatics })
  }

  private prepareUpdate({ assignments, where }: UpdateStatement, scope: TermScope) {
    const { table } = this
    const hasConditions = this.conditions !== undefined
    checkCompatible(assignments)
    for (const assignment of assignments) {
      const column = columnNamed(table, assignment.column)
      if (isKeyColumn(column)) throw invalid(`PRIMARY KEY part ${column.name} found in SET part`)
      this.add(column, prepareAssignment(assignment, column, table, scope, hasConditions))
    }
    const changesOnlyStatics = this.namesOnlyStatics
    return restrictKeys(where, table, scope, { kind: 'update', changesOnlyStatics })
  }

  private prepareDelete({ columns, where }: DeleteStatement, scope: TermScope): KeyRestrictions {
    const { table } = this
    for (const part of columns) {
      const column = columnNamed(table, part.column)
      if (isKeyColumn(column)) {
        throw invalid(
          `Invalid identifier ${column.name} for deletion (should not be a PRIMARY KEY part)`,
        )
      }
      this.add(column, prepareDeletion(part, column, table, scope))
    }
    const changesOnlyStatics = this.namesOnlyStatics
    const keys = restrictKeys(where, table, scope, { kind: 'delete', changesOnlyStatics })
    if (keys.namesRows || changesOnlyStatics) return keys
    if (this.conditions !== undefined) {
      const hasOnlyStatics = this.changesStatics && this.regulars.length === 0
      throw invalid(
        'DELETE statements must restrict all PRIMARY KEY columns with equality relations in ' +
          `order to ${hasOnlyStatics ? 'use IF condition on' : 'delete'} non static columns`,
      )
    }
    if (columns.length > 0) throw invalid('Range deletions are not supported for specific columns')
    return keys
  }
}

function isStatic({ column }: PreparedCondition): boolean {
  return column.kind === 'static'
}

function writableTable(
  schema: Schema,
  { table: name }: ModifyStatement,
  keyspace: string | undefined,
): Table {
  const table = schema.table(name.keyspace ?? keyspace, name.name)
  if (table.viewOf !== undefined) throw invalid('Cannot directly modify a materialized view')
  if (!table.isSystem) return table
  throw new CqlError(
    CqlErrorCode.unauthorized,
    `${table.keyspace} keyspace is not user-modifiable.`,
  )
}

function checkClauses({ using, conditions }: ModifyStatement, { hasCounters }: Table): void {
  if (conditions !== undefined) {
    if (hasCounters) throw invalid('Conditional updates are not supported on counter tables')
    if (using.timestamp) throw invalid('Cannot provide custom timestamp for conditional updates')
  } else if (hasCounters) {
    if (using.timestamp) throw invalid('Cannot provide custom timestamp for counter updates')
    if (using.ttl) throw invalid('Cannot provide custom TTL for counter updates')
  }
}

/** A column or field that is set as a whole permits no other assignment. */
function checkCompatible(assignments: readonly Assignment[]): void {
  const isWholeBy = new Map<string, boolean>()
  const fields = new Set<string>()
  for (const { column, key, field, operation } of assignments) {
    const isWhole = operation === 'set' && key === undefined && field === undefined
    const wasWhole = isWholeBy.get(column)
    const fieldName = field === undefined ? undefined : JSON.stringify([column, field])
    const isRepeated = fieldName !== undefined && fields.has(fieldName)
    if (isRepeated || (wasWhole !== undefined && (wasWhole || isWhole))) {
      // Cassandra finds this in its parser, hence the code.
      throw new CqlError(CqlErrorCode.syntax, `Multiple incompatible setting of column ${column}`)
    }
    isWholeBy.set(column, isWhole)
    if (fieldName !== undefined) fields.add(fieldName)
  }
}

/** Returns the members of a JSON row, by `Column.index`. */
function jsonValues(
  table: Table,
  json: BoundValue,
  omitted: null | undefined,
  work: Work | undefined,
): BoundValue[] {
  if (!json) throw invalid('Got null for INSERT JSON values')
  const values: BoundValue[] = table.columns.map(() => omitted)
  for (const member of parseJsonRow(json.toString(), work)) {
    const { name } = member
    const isQuoted = name.length > 1 && name.startsWith('"') && name.endsWith('"')
    const columnName = isQuoted ? name.slice(1, -1).replaceAll('""', '"') : name.toLowerCase()
    const column = table.columnsByName.get(columnName)
    if (column === undefined) {
      throw invalid(`JSON values map contains unrecognized column: ${columnName.slice(0, 256)}`)
    }
    try {
      values[column.index] = member.read(column.type)
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      throw invalid(`Error decoding JSON value for ${column.name}: ${error.message}`)
    }
  }
  return values
}
