import {
  type CqlType,
  hasElements,
  joinCollection,
  joinParts,
  NATIVE,
  typeText,
} from '@cassiopeia/cql'
import type { KeyedRandom } from '@cassiopeia/env'
import { type Drawn, drawType, drawValue, pick, type TermWriter, times } from './draw-values'

export interface DrawnColumn {
  readonly name: string
  readonly type: CqlType
  readonly isDescending: boolean
  /** The values that most statements use. */
  readonly usual: readonly Drawn[]
}

export interface DrawnTable {
  readonly name: string
  /** Conditions and counters take timestamps from the server, so those cannot be compared. */
  readonly kind: 'plain' | 'conditional' | 'counters'
  readonly partitionKey: readonly DrawnColumn[]
  readonly clustering: readonly DrawnColumn[]
  readonly statics: readonly DrawnColumn[]
  readonly regulars: readonly DrawnColumn[]
  readonly columns: readonly DrawnColumn[]
  readonly indexed: readonly DrawnColumn[]
  readonly create: readonly string[]
}

const FOLDINGS = ["'case_sensitive': 'false'", "'normalize': 'true'", "'ascii': 'true'"]

export function names(columns: readonly DrawnColumn[]): string {
  return columns.map(({ name }) => name).join(', ')
}

export function drawTable(random: KeyedRandom, name: string, indexedShare = 0.3): DrawnTable {
  const kind = pick(random, [
    'plain',
    'plain',
    'plain',
    'plain',
    'conditional',
    'counters',
  ] as const)
  const draw = (prefix: string, count: number, use: 'key' | 'column'): DrawnColumn[] =>
    times(count, (at) => {
      const type = use === 'column' && kind === 'counters' ? NATIVE.counter : drawType(random, use)
      return {
        name: random.chance(0.05) ? `"${prefix.toUpperCase()} ${at}"` : `${prefix}${at}`,
        type,
        isDescending: prefix === 'c' && random.chance(0.4),
        usual: times(prefix === 'k' && count === 1 ? 5 : 3, () => drawValue(random, type)),
      }
    })
  const partitionKey = draw('k', pick(random, [1, 1, 2]), 'key')
  const clustering = draw('c', pick(random, [0, 1, 1, 2, 2, 3]), 'key')
  const statics = draw('s', clustering.length === 0 ? 0 : random.below(3), 'column')
  const regulars = draw('v', 1 + random.below(4), 'column')
  const columns = [...partitionKey, ...clustering, ...statics, ...regulars]
  const definitions = columns.map(
    (column) =>
      `${column.name} ${typeText(column.type)}${statics.includes(column) ? ' STATIC' : ''}`,
  )
  const key = [`(${names(partitionKey)})`, ...clustering.map((column) => column.name)].join(', ')
  const order = clustering.map((one) => `${one.name} ${one.isDescending ? 'DESC' : 'ASC'}`)
  const options = order.length === 0 ? '' : ` WITH CLUSTERING ORDER BY (${order.join(', ')})`
  // Indexes on vectors are left out.
  const indexable = columns.filter(({ type }) => type.kind !== 'vector')
  const indexed = random.chance(indexedShare) ? indexable.filter(() => random.chance(0.5)) : []
  const using = random.chance(0.5) ? " USING 'sai'" : ''
  const folds = ({ type }: DrawnColumn) =>
    using !== '' && /^((list|set)<)?(text|ascii)>?$/.test(typeText(type)) && random.chance(0.6)
  const indexOptions = (column: DrawnColumn) =>
    regulars.includes(column) && folds(column) ? ` WITH OPTIONS = {${pick(random, FOLDINGS)}}` : ''
  const create = [
    `CREATE TABLE ${name} (${definitions.join(', ')}, PRIMARY KEY (${key}))${options}`,
    ...indexed.map(
      (one) => `CREATE INDEX ON ${name} (${indexTarget(random, one)})${using}${indexOptions(one)}`,
    ),
  ]
  return { name, kind, partitionKey, clustering, statics, regulars, columns, indexed, create }
}

function indexTarget(random: KeyedRandom, { name, type }: DrawnColumn): string {
  if (type.kind !== 'map' && !('element' in type)) return name
  if (!hasElements(type)) return `FULL(${name})`
  return type.kind === 'map' ? `${pick(random, ['KEYS', 'VALUES', 'ENTRIES'])}(${name})` : name
}

export function usualValue(random: KeyedRandom, column: DrawnColumn): Drawn {
  return random.chance(0.92) ? pick(random, column.usual) : drawValue(random, column.type)
}

export function usualTerm(terms: TermWriter, column: DrawnColumn): string {
  return terms.term(usualValue(terms.random, column))
}

function inList(terms: TermWriter, items: readonly Drawn[], each: (at: number) => string): string {
  terms.hasRepeatedItem ||= items.some(({ bytes }, at) => items[at + 1]?.bytes.equals(bytes))
  if (!terms.usesMarker()) return `IN (${items.map((_, at) => each(at)).join(', ')})`
  const type = { kind: 'list', element: NATIVE.blob, isFrozen: false } as const
  const list = joinCollection(
    type,
    items.map(({ bytes }) => bytes),
  )
  return `IN ${terms.marker(terms.slips() ? null : list)}`
}

/** `c = x`, or with the given probability `c IN …`. */
export function equalOrIn(terms: TermWriter, column: DrawnColumn, inShare: number): string {
  const { random } = terms
  if (!random.chance(inShare)) return `${column.name} = ${usualTerm(terms, column)}`
  const items = times(pick(random, [0, 1, 2, 3, 3, 4, 5]), () => usualValue(random, column))
  return `${column.name} ${inList(terms, items, (at) => terms.term(items[at]!))}`
}

export function sliceOperators(random: KeyedRandom): string[] {
  const lower = pick(random, ['>', '>='])
  const upper = pick(random, ['<', '<='])
  return pick(random, [[lower], [upper], [lower, upper], [upper, lower]])
}

function tupleRelation(
  terms: TermWriter,
  columns: readonly DrawnColumn[],
  operator: string,
): string {
  const { random } = terms
  const drawTuple = (): Drawn => {
    const parts = columns.map((column) => usualValue(random, column))
    const bytes = joinParts(parts.map((part) => part.bytes))
    return { text: `(${parts.map((part) => terms.term(part)).join(', ')})`, bytes }
  }
  const left = `(${names(columns)})`
  if (operator === 'IN') {
    const items = times(random.below(5), drawTuple)
    return `${left} ${inList(terms, items, (at) => items[at]!.text)}`
  }
  const { text, bytes } = drawTuple()
  return `${left} ${operator} ${terms.usesMarker() ? terms.marker(bytes) : text}`
}

/** Restricts the first `length` clustering columns by `=` or `IN`, and maybe slices the next. */
export function clusteringRelations(
  terms: TermWriter,
  table: DrawnTable,
  length: number,
  shares: { readonly in: number; readonly slice: number },
): string[] {
  const { random } = terms
  const relations: string[] = []
  for (let at = 0; at < length; ) {
    const columns = table.clustering.slice(at, at + 1 + random.below(length - at))
    const isTuple = random.chance(0.2)
    relations.push(
      isTuple
        ? tupleRelation(terms, columns, random.chance(shares.in) ? 'IN' : '=')
        : equalOrIn(terms, columns[0]!, shares.in),
    )
    at += isTuple ? columns.length : 1
  }
  const rest = table.clustering.slice(length)
  if (rest.length === 0 || !random.chance(shares.slice)) return relations
  const isUsuallyTuple = random.chance(0.5)
  const drawWidth = (): number => 1 + random.below(rest.length)
  // After a repeated value in an `IN`, Cassandra pairs up bounds of different lengths wrongly.
  const fixedWidth = terms.hasRepeatedItem ? (isUsuallyTuple ? drawWidth() : 1) : undefined
  for (const operator of sliceOperators(random)) {
    // Cassandra fails, or loses rows, if the bounds of a descending column differ in their form.
    // If those of a tuple column differ, it takes the tuple's parts for the values of columns.
    const canMix = !rest.some((column) => column.isDescending) && rest[0]!.type.kind !== 'tuple'
    const changesForm = canMix && (fixedWidth ?? 1) === 1 && random.chance(0.3)
    relations.push(
      isUsuallyTuple !== changesForm
        ? tupleRelation(terms, rest.slice(0, fixedWidth ?? drawWidth()), operator)
        : `${rest[0]!.name} ${operator} ${usualTerm(terms, rest[0]!)}`,
    )
  }
  return relations
}

/** Any relation on the column that suits its type, or now and then one that does not. */
export function anyRelation(terms: TermWriter, column: DrawnColumn): string {
  const { random } = terms
  const { name, type } = column
  if (terms.slips()) {
    const operator = pick(random, ['=', '!=', '<', 'CONTAINS', 'CONTAINS KEY'])
    return `${random.chance(0.2) ? 'unknown' : name} ${operator} ${usualTerm(terms, column)}`
  }
  if (hasElements(type) || random.chance(0.5)) {
    if (type.kind === 'list' || type.kind === 'set')
      return `${name} CONTAINS ${terms.of(type.element)}`
    if (type.kind === 'map') {
      return pick(random, [
        () => `${name} CONTAINS ${terms.of(type.value)}`,
        () => `${name} CONTAINS KEY ${terms.of(type.key)}`,
        () => `${name}[${terms.of(type.key)}] = ${terms.of(type.value)}`,
      ])()
    }
  }
  if (random.chance(0.6)) return equalOrIn(terms, column, 0.2)
  return sliceOperators(random)
    .map((operator) => `${name} ${operator} ${usualTerm(terms, column)}`)
    .join(' AND ')
}

/** Joins relations in a random order. Now and then it drops one, or adds one. */
export function whereClause(terms: TermWriter, table: DrawnTable, relations: string[]): string {
  const { random } = terms
  if (terms.slips()) relations.splice(random.below(relations.length), 1)
  if (terms.slips()) relations.push(anyRelation(terms, pick(random, table.columns)))
  if (random.chance(0.2)) relations.push(...relations.splice(random.below(relations.length), 1))
  return relations.length === 0 ? '' : ` WHERE ${relations.join(' AND ')}`
}
