/**
 * Turns the tables and types of a source into statements for Cassiopeia, and lists what is left
 * out. Whether a type, an option or an index exists here is asked of the code that the nodes run,
 * so there is no second list of features. Pure.
 */
import {
  CqlError,
  checkViewFilters,
  parseType,
  quoteName,
  quoteString,
  quoteTypeName,
  schemaFromStatements,
  TABLE_OPTION_NAMES,
  type TypeSyntax,
} from '@cassiopeia/cql'
import type { Gap } from './gaps'
import type {
  FoundColumn,
  FoundIndex,
  FoundKeyspace,
  FoundTable,
  FoundType,
  FoundView,
} from './read-schema'

export interface TranslatedTable {
  readonly name: string
  readonly columns: readonly FoundColumn[]
  /** `CREATE TABLE`, and then its indexes and views. */
  readonly statements: readonly string[]
  /** Compact tables have no row markers: a row ends with its last value. */
  readonly isCompact: boolean
}

export interface TranslateOptions {
  /** The kinds of gaps that `--accept` names. */
  readonly accepted?: readonly string[] | undefined
}

export class SchemaTranslator {
  readonly gaps: Gap[] = []
  /** The user types of the tables so far, with their statements. Each follows those it uses. */
  readonly types = new Map<FoundType, string>()
  /** Most tables have the same options, so each clause is tried once. */
  private readonly optionRefusals = new Map<string, string | undefined>()

  constructor(
    private readonly source: FoundKeyspace,
    private readonly keyspace: string,
    private readonly options: TranslateOptions = {},
  ) {}

  /** @returns undefined if the table cannot be copied at all. */
  translate(table: FoundTable): TranslatedTable | undefined {
    const { name, flags } = table
    for (const trigger of table.triggers) {
      this.lack('triggers', `trigger ${trigger} of ${name}`, 'is left out')
    }
    if (flags.includes('super')) {
      return this.lack('compact', `table ${name} has super columns`, 'is left out')
    }
    const isCompact = flags.includes('dense') || !flags.includes('compound')
    if (isCompact) {
      this.lack('compact', `table ${name} has compact storage`, 'becomes an ordinary table')
    }
    const columns: FoundColumn[] = []
    for (const column of isCompact ? visibleColumns(table) : table.columns) {
      const subject = `column ${name}.${column.name}`
      if (!this.hasType(column.type)) {
        const outcome = isKey(column) ? 'the whole table is left out' : 'is left out'
        this.lack('types', `${subject} has the type ${column.type}`, outcome)
        if (isKey(column)) return undefined
        continue
      }
      columns.push(column)
      if (!column.isMasked) continue
      const outcome = 'loses its mask; without the permission UNMASK, masked values are copied'
      this.lack('masks', `${subject} is masked`, outcome)
    }
    const create = this.tableText(table, columns)
    const refusal = refusalOf([...this.types.values(), create])
    if (refusal !== undefined) return this.lack('types', `table ${name}`, `is left out: ${refusal}`)
    const attempt = (kind: Gap['kind'], subject: string, text: string) => {
      const statements = [...this.types.values(), create, text]
      const why = refusalOf(statements) ?? this.whyWithheld(kind)
      if (why === undefined) return text
      return this.lack(kind, `${subject} of ${name}`, `is left out: ${why}`) ?? []
    }
    const indexes = table.indexes.flatMap((index) =>
      attempt('indexes', `index ${index.name}`, indexText(index, this.nameOf(name))),
    )
    const views = table.views.flatMap((view) =>
      attempt('views', `materialized view ${view.name}`, this.viewText(view, name)),
    )
    return { name, columns, statements: [create, ...indexes, ...views], isCompact }
  }

  /** Adds a user type that perhaps no table uses. */
  addType({ name }: FoundType): void {
    if (!this.hasType(quoteTypeName(name))) this.lack('types', `type ${name}`, 'is left out')
  }

  /** `--accept views` leaves out all views, even those that could be created. */
  private whyWithheld(kind: Gap['kind']): string | undefined {
    const isWithheld = kind === 'views' && this.options.accepted?.includes(kind)
    return isWithheld ? '--accept names views' : undefined
  }

  private lack(kind: Gap['kind'], subject: string, outcome: string): undefined {
    this.gaps.push({ kind, subject, outcome })
  }

  /** Whether Cassiopeia has the type. Adds the user types in it to `types`. */
  private hasType(text: string): boolean {
    const has = (syntax: TypeSyntax): boolean => {
      if (syntax.kind === 'native') return true
      if (syntax.kind !== 'user') return syntax.parts.every(has)
      const type = this.source.types.find(({ name }) => name === syntax.name.name)
      if (type === undefined) return false
      if (this.types.has(type)) return true
      if (!type.fields.every(([, field]) => this.hasType(field))) return false
      const fields = type.fields.map(([name, field]) => `${quoteName(name)} ${field}`).join(', ')
      const name = `${quoteName(this.keyspace)}.${quoteTypeName(type.name)}`
      this.types.set(type, `CREATE TYPE IF NOT EXISTS ${name} (${fields})`)
      return true
    }
    try {
      return has(parseType(text))
    } catch (error) {
      if (error instanceof CqlError) return false
      throw error
    }
  }

  private tableText(table: FoundTable, columns: readonly FoundColumn[]): string {
    const definitions = columns.map(
      ({ name, type, kind }) => `${quoteName(name)} ${type}${kind === 'static' ? ' STATIC' : ''}`,
    )
    const [key, clauses] = this.keyAndClauses({ ...table, columns })
    const name = this.nameOf(table.name)
    return `CREATE TABLE IF NOT EXISTS ${name} (${definitions.join(', ')}, ${key})${clauses}`
  }

  private viewText({ name, row, columns }: FoundView, table: string): string {
    const names = row.include_all_columns ? ['*'] : columns.map((column) => quoteName(column.name))
    // Views of Cassandra 3 may have a default TTL, which has no effect.
    const options = { ...row, default_time_to_live: undefined }
    const [key, clauses] = this.keyAndClauses({ name, row: options, columns })
    return (
      `CREATE MATERIALIZED VIEW IF NOT EXISTS ${this.nameOf(name)} AS SELECT ${names.join(', ')} ` +
      `FROM ${this.nameOf(table)} WHERE ${row.where_clause} ${key}${clauses}`
    )
  }

  private keyAndClauses(table: FoundTable | FoundView): [key: string, clauses: string] {
    const ofKind = (kind: FoundColumn['kind']) => table.columns.filter((each) => each.kind === kind)
    const namesOf = (kind: FoundColumn['kind']) => ofKind(kind).map(({ name }) => quoteName(name))
    const key = [`(${namesOf('partition_key').join(', ')})`, ...namesOf('clustering')].join(', ')
    const order = ofKind('clustering').map(
      ({ name, isDescending }) => `${quoteName(name)} ${isDescending ? 'DESC' : 'ASC'}`,
    )
    const clauses = this.optionClauses(table)
    if (order.length > 0) clauses.unshift(`CLUSTERING ORDER BY (${order.join(', ')})`)
    return [`PRIMARY KEY (${key})`, clauses.length > 0 ? ` WITH ${clauses.join(' AND ')}` : '']
  }

  private optionClauses({ name: table, row }: FoundTable | FoundView): string[] {
    return TABLE_OPTION_NAMES.flatMap((name) => {
      const value = row[name] ?? undefined
      if (value === undefined || name === 'extensions') return []
      const clause = `${name} = ${literalOf(value)}`
      if (!this.optionRefusals.has(clause)) {
        // The intervals limit each other, so the trial leaves room for either.
        const room = name === 'min_index_interval' ? 'max_index_interval = 2147483647' : ''
        const other = name === 'max_index_interval' ? 'min_index_interval = 1' : room
        const options = other === '' ? clause : `${clause} AND ${other}`
        const trial = `CREATE TABLE trial.t (k int PRIMARY KEY) WITH ${options}`
        this.optionRefusals.set(clause, refusalOf([trial]))
      }
      const why = this.optionRefusals.get(clause)
      if (why === undefined) return clause
      return this.lack('options', `option ${name} of ${table}`, `gets its default: ${why}`) ?? []
    })
  }

  private nameOf(name: string): string {
    return `${quoteName(this.keyspace)}.${quoteName(name)}`
  }
}

export function isKey({ kind }: FoundColumn): boolean {
  return kind === 'partition_key' || kind === 'clustering'
}

export function literalOf(value: unknown): string {
  if (typeof value === 'string') return quoteString(value)
  if (!(value instanceof Map)) return String(value)
  return `{${[...value].map(([key, each]) => `${literalOf(key)}: ${literalOf(each)}`).join(', ')}}`
}

/**
 * The columns of a compact table as statements see them. Without a clustering key, such a table
 * keeps its columns as static ones, beside a hidden clustering column and a hidden value. A table
 * that has only a key has a hidden value of the type `empty`.
 */
function visibleColumns({ columns, flags }: FoundTable): FoundColumn[] {
  if (flags.includes('dense')) return columns.filter(({ type }) => type !== 'empty')
  return columns.flatMap((column): FoundColumn[] => {
    if (column.kind === 'static') return [{ ...column, kind: 'regular' }]
    return column.kind === 'partition_key' ? [column] : []
  })
}

function indexText({ name, isCustom, options }: FoundIndex, table: string): string {
  const text = `INDEX IF NOT EXISTS ${quoteName(name)} ON ${table} (${options.get('target') ?? ''})`
  if (!isCustom) return `CREATE ${text}`
  const rest = new Map([...options].filter(([key]) => key !== 'target' && key !== 'class_name'))
  const clause = rest.size > 0 ? ` WITH OPTIONS = ${literalOf(rest)}` : ''
  return `CREATE CUSTOM ${text} USING ${quoteString(options.get('class_name') ?? '')}${clause}`
}

/** Returns why a node would refuse the statements, or undefined. */
function refusalOf(statements: readonly string[]): string | undefined {
  try {
    const schema = schemaFromStatements(statements)
    for (const { keyspace } of schema.tables) checkViewFilters(schema, keyspace)
    return undefined
  } catch (error) {
    if (error instanceof CqlError) return error.message
    throw error
  }
}
