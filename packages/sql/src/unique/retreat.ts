import { type SqlToken, splitTokens, textOfTokens, tokenizeSql } from '@cassiopeia/protocol'
import type { Database } from '../database'
import { Mistakes } from '../schema/mistakes'
import { parseSchema } from '../schema/parse-schema'
import { planSchema, withHistory } from '../schema/plan-schema'
import type { Schema, Table, Unique } from '../schema/schema'
import { claimedBeyond } from './own-keys'

/**
 * Chooses the schema to fall back to when a newly added UNIQUE finds a duplicate.
 *
 * Meanwhile, writes have been acknowledged under the new schema. The old schema would hide their
 * rows if the schema change also added a table or a column, or removed a constraint. In that case
 * this returns the new schema without its new UNIQUEs. Otherwise it returns the old schema.
 */
export function retreatOf(old: Schema, next: Schema, open: () => Database): Schema {
  const removed = new Set<SqlToken>()
  const tokens = tokenizeSql(next.sql)
  const statements = new Map(
    splitTokens(tokens, ';', 0).map((each) => [textOfTokens(next.sql, each), each]),
  )
  for (const table of next.tables.values()) {
    const before = old.tables.get(table.name) ?? table
    const areNew = (uniques: readonly Unique[]) =>
      claimedBeyond({ ...table, uniques }, before).length > 0
    if (!areNew(table.uniques)) continue
    const indexes = table.indexes
      .filter(({ name }) => areNew(table.uniques.filter(({ index }) => index === name)))
      .map(({ sql }) => statements.get(sql)!)
    const create = statements.get(table.sql)!
    const clauses = uniqueClausesIn(create)
    // To learn what a UNIQUE clause means, parse the table without its other UNIQUE clauses.
    const isNew = (clause: readonly SqlToken[]) => {
      const others = new Set(clauses.filter((each) => each !== clause).flat())
      const { tables } = parseSchema(textWithout(next.sql, create, others), open())
      return areNew(tables.get(table.name)!.uniques)
    }
    for (const token of [...indexes, ...clauses.filter(isNew)].flat()) removed.add(token)
  }
  const rest = withHistory(next, parseSchema(textWithout(next.sql, tokens, removed), open()))
  return allowsSameRows(old, rest) ? old : rest
}

/** Whether `old` shows every row that `other` accepts. */
function allowsSameRows(old: Schema, other: Schema): boolean {
  const keepsUniques = (table: Table) =>
    claimedBeyond(old.tables.get(table.name)!, table).length === 0
  const { steps } = planSchema(old, other, new Mistakes())
  return (
    steps.every(
      ({ action, kind }) => kind !== 'column' && (kind !== 'table' || action === 'drop'),
    ) && [...other.tables.values()].every(keepsUniques)
  )
}

/** The tokens of each `[CONSTRAINT name] UNIQUE [(columns)]` in a CREATE TABLE. */
function uniqueClausesIn(create: readonly SqlToken[]): SqlToken[][] {
  return create.flatMap(({ text }, at) => {
    if (text !== 'UNIQUE') return []
    const first = create[at - 2]!.text === 'CONSTRAINT' ? at - 2 : at
    const isEnd = (token: SqlToken, i: number) => i > at && token.text === ')' && token.depth === 1
    const last = create[at + 1]!.text === '(' ? create.findIndex(isEnd) : at
    return [create.slice(first, last + 1)]
  })
}

/** The text of `tokens` without the `removed` tokens, and without commas left dangling. */
function textWithout(
  sql: string,
  tokens: readonly SqlToken[],
  removed: ReadonlySet<SqlToken>,
): string {
  const rest = tokens.filter((token) => !removed.has(token))
  const isNeeded = ({ text }: SqlToken, i: number) =>
    text !== ',' || ![',', ')'].includes(rest[i + 1]?.text ?? '')
  const kept = new Set(rest.filter(isNeeded))
  const textOf = (token: SqlToken, i: number) =>
    sql.slice(tokens[i - 1]?.to ?? token.from, kept.has(token) ? token.to : token.from)
  return tokens.map(textOf).join('')
}
