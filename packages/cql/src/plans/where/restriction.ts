import { invalid } from '../../common/errors'
import type { Column, Table } from '../../schema'
import type { Marker, Relation, Term } from '../../syntax'
import { type Bindings, type PreparedTerm, prepareTerm, type TermScope } from '../../terms'
import {
  type BoundValue,
  type ColumnSpec,
  type CqlType,
  checkChoices,
  hasElements,
  type ListType,
  NATIVE,
  splitParts,
  typeText,
} from '../../types'

/** The most members that one collection is tested for. Each test passes all its items. */
const MEMBERS_MAX = 128

/** Returns one value for each column of a restriction. No value is null or unset. */
export type Values = (bindings: Bindings) => Buffer[]

export interface Bound {
  readonly values: Values
  readonly isInclusive: boolean
  /** Whether the bound is null, which `values` refuses. */
  isNull?(bindings: Bindings): boolean
}

/** `CONTAINS x` has the part 'values', `CONTAINS KEY x` 'keys', and `m[k] = v` 'entries'. */
export interface Member {
  readonly part: 'values' | 'keys' | 'entries'
  /** For an entry, its key and its value. */
  readonly values: Values
}

/** All relations on one column, on neighbouring clustering columns, or on the token. */
export type Restriction = {
  readonly columns: readonly Column[]
  /** Whether a relation has the form `(a, b) …`. */
  readonly isTuple: boolean
} & (
  | { readonly kind: 'equal'; readonly values: Values }
  | { readonly kind: 'in'; readonly choices: (bindings: Bindings) => Buffer[][] }
  | { readonly kind: 'slice'; readonly lower: Bound | undefined; readonly upper: Bound | undefined }
  | { readonly kind: 'contains'; readonly members: Member[] }
)

/** The restrictions of a clause. Each list is in the order of the table's columns. */
export interface Restrictions {
  readonly token: Restriction | undefined
  readonly partition: readonly Restriction[]
  readonly clustering: readonly Restriction[]
  /** On static and regular columns. */
  readonly others: readonly Restriction[]
  readonly partitionKeyIndexes: readonly number[]
}

export function firstColumn(restriction: Restriction): Column {
  return restriction.columns[0] as Column
}

export function columnNamed(table: Table, name: string): Column {
  const column = table.columnsByName.get(name)
  if (column !== undefined) return column
  throw invalid(`Undefined column name ${name} in table ${table.keyspace}.${table.name}`)
}

export function namesOf(columns: readonly Column[]): string {
  return columns.map((column) => column.name).join(', ')
}

/**
 * Checks the relations, and joins those that share a column.
 * @param mayFollowSlice Whether a clustering restriction may stand before or behind a slice.
 */
export function prepareRestrictions(
  where: readonly Relation[],
  table: Table,
  scope: TermScope,
  mayFollowSlice: (restriction: Restriction) => boolean,
): Restrictions {
  const reader = new RelationReader(table, scope)
  const byColumn = new Map<Column, Restriction>()
  let token: Restriction | undefined
  let lastClustering: Restriction | undefined
  for (const relation of where) {
    const added = reader.read(relation)
    if (relation.kind === 'token') {
      token = token === undefined ? added : join(token, added)
      continue
    }
    let joined = added
    for (const earlier of new Set(added.columns.map((column) => byColumn.get(column)))) {
      if (earlier !== undefined) joined = join(earlier, joined)
    }
    for (const column of joined.columns) byColumn.set(column, joined)
    if (firstColumn(added).kind !== 'clustering') continue
    if (lastClustering !== undefined && !mayFollowSlice(added)) checkOrder(lastClustering, added)
    const lastPosition = lastClustering === undefined ? -1 : firstColumn(lastClustering).position
    if (firstColumn(joined).position >= lastPosition) lastClustering = joined
  }
  const all = [...new Set(byColumn.values())]
  all.sort((a, b) => firstColumn(a).index - firstColumn(b).index)
  const keyMarkers = table.partitionKey.map((column) => reader.markers.get(column) ?? -1)
  return {
    token,
    partition: all.filter((one) => firstColumn(one).kind === 'partition'),
    clustering: all.filter((one) => firstColumn(one).kind === 'clustering'),
    others: all.filter((one) => firstColumn(one).position < 0),
    partitionKeyIndexes: keyMarkers.includes(-1) ? [] : keyMarkers,
  }
}

function checkOrder(last: Restriction, added: Restriction): void {
  const distance = firstColumn(added).position - firstColumn(last).position
  const [before, behind] = distance > 0 ? [last, added] : [added, last]
  if (distance === 0 || before.kind !== 'slice') return
  throw invalid(
    `Clustering column "${firstColumn(behind).name}" cannot be restricted (preceding column ` +
      `"${firstColumn(before).name}" is restricted by a non-EQ relation)`,
  )
}

function join(earlier: Restriction, added: Restriction): Restriction {
  const names = namesOf(earlier.columns)
  if (earlier.kind === 'contains' && added.kind === 'contains') {
    if (earlier.members.push(...added.members) <= MEMBERS_MAX) return earlier
    throw invalid(`Column ${names} has more than ${MEMBERS_MAX} CONTAINS or map-entry relations`)
  }
  if (earlier.kind === 'contains' || added.kind === 'contains') {
    throw invalid(
      `Collection column ${names} can only be restricted by CONTAINS, CONTAINS KEY, or ` +
        'map-entry equality if one of these restricts it',
    )
  }
  if (earlier.kind !== 'slice') {
    const what = earlier.kind === 'equal' ? 'an Equal' : 'a IN'
    throw invalid(`${names} cannot be restricted by more than one relation if it includes ${what}`)
  }
  if (added.kind !== 'slice') {
    throw invalid(
      `Column "${names}" cannot be restricted by both an equality and an inequality relation`,
    )
  }
  if (firstColumn(earlier) !== firstColumn(added)) {
    throw invalid(
      `Column "${names}" cannot be restricted by two inequalities not starting with the same ` +
        'column',
    )
  }
  if ((earlier.lower && added.lower) || (earlier.upper && added.upper)) {
    const side = earlier.lower && added.lower ? 'start' : 'end'
    throw invalid(`More than one restriction was found for the ${side} bound on ${names}`)
  }
  return {
    kind: 'slice',
    columns: earlier.columns.length > added.columns.length ? earlier.columns : added.columns,
    isTuple: earlier.isTuple || added.isTuple,
    lower: earlier.lower ?? added.lower,
    upper: earlier.upper ?? added.upper,
  }
}

function present(value: BoundValue, name: string): Buffer {
  if (value === undefined) throw invalid(`Invalid unset value for column ${name}`)
  if (value === null) throw invalid(`Invalid null value in condition for column ${name}`)
  return value
}

function isNull(term: Term, { values }: Bindings): boolean {
  return term.kind === 'null' || (term.kind === 'marker' && values[term.index] === null)
}

/** An `IN` outside the primary key may list null. That matches no row. */
function mayListNull([column]: readonly Column[]): boolean {
  return column!.position < 0
}

function hasDuration(type: CqlType): boolean {
  if ('parts' in type) return type.parts.some(hasDuration)
  if ('element' in type) return hasDuration(type.element)
  return type.kind === 'map' ? hasDuration(type.value) : type.kind === 'duration'
}

/** Splits a bound tuple. Parts that it lacks are null. */
function partsOf(tuple: Buffer, columns: readonly Column[]): Buffer[] {
  const parts = splitParts(tuple)
  return columns.map((column, at) => present(parts[at] ?? null, column.name))
}

/** Turns single relations into restrictions. */
class RelationReader {
  /** The index of the last marker that a column is compared with. */
  readonly markers = new Map<Column, number>()

  constructor(
    private readonly table: Table,
    private readonly scope: TermScope,
  ) {}

  read(relation: Relation): Restriction {
    if (relation.operator === '!=') {
      throw invalid('Unsupported "!=" relation: a WHERE clause has =, <, <=, >, >=, IN or CONTAINS')
    }
    if (relation.kind === 'column') return this.readColumn(relation)
    const columns = relation.columns.map((name) => columnNamed(this.table, name))
    if (relation.kind === 'token') return this.readToken(relation, columns)
    for (const [at, column] of columns.entries()) {
      if (column.kind !== 'clustering') {
        throw invalid(
          'Multi-column relations can only be applied to clustering columns but was applied to: ' +
            column.name,
        )
      }
      if (column.position !== (columns[0] as Column).position + at) {
        throw invalid(
          'Clustering columns must appear in the PRIMARY KEY order in multi-column relations, ' +
            `and each once: (${namesOf(columns)})`,
        )
      }
    }
    return this.compare(relation, columns, true, (term) => this.tuple(term, columns))
  }

  private readToken(relation: Relation, columns: readonly Column[]): Restriction {
    const key = this.table.partitionKey
    if (columns.length !== key.length || columns.some((column, at) => column !== key[at])) {
      throw invalid(
        'The token() function must be applied to all partition key components, and only to ' +
          `them, in the partition key order: ${namesOf(key)}`,
      )
    }
    if (relation.operator === 'IN') throw invalid('IN cannot be used with the token function')
    return this.compare(relation, columns, false, (term) =>
      this.single(term, 'partition key token', NATIVE.bigint),
    )
  }

  private readColumn(relation: Relation & { kind: 'column' }): Restriction {
    const column = columnNamed(this.table, relation.column)
    const { name, type } = column
    const member = this.readMember(relation, column)
    if (member) return { kind: 'contains', columns: [column], isTuple: false, members: [member] }
    if (hasElements(type)) {
      const subject = `column '${name}' (${typeText(type)}) cannot be restricted by`
      throw invalid(
        type.kind === 'user'
          ? `Non-frozen UDT ${subject} any relation`
          : `Collection ${subject} a '${relation.operator}' relation`,
      )
    }
    if (relation.operator !== '=' && relation.operator !== 'IN' && hasDuration(type)) {
      throw invalid(`Slice restrictions are not supported on duration columns, such as ${name}`)
    }
    return this.compare(relation, [column], false, (term) => {
      let bare = term
      while (bare.kind === 'hint') bare = bare.of
      if (bare.kind === 'marker') this.markers.set(column, bare.index)
      return this.single(term, name, type)
    })
  }

  private readMember(relation: Relation & { kind: 'column' }, column: Column): Member | undefined {
    const { name, type } = column
    if (relation.key !== undefined) {
      if (type.kind !== 'map') throw invalid(`Column ${name} cannot be used as a map`)
      if (type.isFrozen) {
        throw invalid(
          `Map-entry equality predicates on frozen map column ${name} are not supported`,
        )
      }
      if (relation.operator !== '=') throw invalid('Only EQ relations are supported on map entries')
      const key = this.single(relation.key, `key(${name})`, type.key)
      const value = this.single(relation.value, `value(${name})`, type.value)
      return { part: 'entries', values: (bindings) => key(bindings).concat(value(bindings)) }
    }
    if (relation.operator === 'CONTAINS KEY') {
      if (type.kind !== 'map') throw invalid(`Cannot use CONTAINS KEY on non-map column ${name}`)
      return { part: 'keys', values: this.single(relation.value, `key(${name})`, type.key) }
    }
    if (relation.operator !== 'CONTAINS') return undefined
    if (type.kind !== 'map' && type.kind !== 'list' && type.kind !== 'set') {
      throw invalid(`Cannot use CONTAINS on non-collection column ${name}`)
    }
    const itemType = type.kind === 'map' ? type.value : type.element
    return { part: 'values', values: this.single(relation.value, `value(${name})`, itemType) }
  }

  private compare(
    relation: Relation,
    columns: readonly Column[],
    isTuple: boolean,
    prepare: (term: Term) => Values,
  ): Restriction {
    if (relation.operator === 'IN') {
      if ('kind' in relation.values) {
        const choices = this.boundChoices(relation.values, columns, isTuple)
        return { kind: 'in', columns, isTuple, choices }
      }
      const terms = relation.values
      const all = terms.map(prepare)
      if (all.length === 1) return { kind: 'equal', columns, isTuple, values: all[0] as Values }
      const choices = (bindings: Bindings): Buffer[][] => {
        const kept = mayListNull(columns)
          ? all.filter((_, at) => !isNull(terms[at]!, bindings))
          : all
        return kept.map((one) => one(bindings))
      }
      return { kind: 'in', columns, isTuple, choices }
    }
    const { operator } = relation
    if (operator === 'CONTAINS' || operator === 'CONTAINS KEY') {
      throw invalid(`${operator} cannot be used for multi-column relations or the token function`)
    }
    const values = prepare(relation.value)
    if (operator === '=') return { kind: 'equal', columns, isTuple, values }
    const bound: Bound = {
      values,
      isInclusive: operator === '<=' || operator === '>=',
      isNull: (bindings) => isNull(relation.value, bindings),
    }
    return operator === '>' || operator === '>='
      ? { kind: 'slice', columns, isTuple, lower: bound, upper: undefined }
      : { kind: 'slice', columns, isTuple, lower: undefined, upper: bound }
  }

  /** Prepares `IN ?`, whose marker is a list. */
  private boundChoices(
    marker: Marker,
    columns: readonly Column[],
    isTuple: boolean,
  ): (bindings: Bindings) => Buffer[][] {
    const names = columns.map((column) => column.name).join(',')
    const parts = columns.map((column) => column.type)
    const element: CqlType = isTuple ? { kind: 'tuple', parts } : (parts[0] as CqlType)
    const type: ListType = { kind: 'list', element, isFrozen: false }
    // This only declares the marker. As an ordinary term, the list could not hold null.
    this.term(marker, `in(${names})`, type)
    return ({ values, work }) =>
      checkChoices(type, present(values[marker.index], names), work)
        .filter((item) => item !== null || !mayListNull(columns))
        .map((item) => (isTuple ? partsOf(present(item, names), columns) : [present(item, names)]))
  }

  private tuple(term: Term, columns: readonly Column[]): Values {
    if (term.kind !== 'tuple') {
      const name = `(${columns.map((column) => column.name).join(',')})`
      const whole = this.term(term, name, { kind: 'tuple', parts: columns.map(({ type }) => type) })
      return (bindings) => partsOf(present(whole(bindings), name), columns)
    }
    if (term.items.length !== columns.length) {
      throw invalid(
        `Expected ${columns.length} elements in value tuple, but got ${term.items.length}`,
      )
    }
    const parts = columns.map(({ name, type }, at) => this.term(term.items[at] as Term, name, type))
    return (bindings) =>
      parts.map((part, at) => present(part(bindings), (columns[at] as Column).name))
  }

  private single(term: Term, name: string, type: CqlType): Values {
    const prepared = this.term(term, name, type)
    return (bindings) => [present(prepared(bindings), name)]
  }

  private term(term: Term, name: string, type: CqlType): PreparedTerm {
    const receiver: ColumnSpec = {
      keyspace: this.table.keyspace,
      table: this.table.name,
      name,
      type,
    }
    return prepareTerm(term, receiver, this.scope)
  }
}
