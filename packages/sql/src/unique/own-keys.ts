import {
  asciiUpper,
  KEY_BYTES_MAX,
  type SqlValue,
  sha256Hex,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { keyPart } from '../key-parts'
import { type Fields, prefixOf, SQL_PREFIX, writeMarkIn } from '../rows'
import { definitionOf } from '../schema/read-table'
import type { Table, Unique } from '../schema/schema'

/**
 * A table's "own keys", which are not rows: one claim for each UNIQUE value (`claims.ts`), and the
 * AUTOINCREMENT sequence. They lie under the table's prefix, so grants, exports and DROP cover
 * them. Each contains an `@`, which never occurs in a row's key. See docs/internals/formats/sql.md.
 */

const CLAIMS = '@unique/'
const SEQUENCE = '@sequence'
const CONSTRAINT_DIGITS = 8
/** The hex digits of the value's hash in a claim's key. 128 bits practically never collide. */
const VALUE_DIGITS = 32

/** A UNIQUE constraint that is enforced by claims. */
export interface Claimed extends Unique {
  /** The key prefix of its claims. It depends on the definition, not on the index's name. */
  readonly prefix: string
}

export interface ClaimingRow {
  readonly table: Table
  readonly key: readonly SqlValue[]
}

/** A write of a claim or a sequence. If `fields` is undefined, it releases the claim. */
export interface OwnWrite {
  readonly name: string
  readonly table: Table
  readonly fields: Fields | undefined
}

const claimed = new WeakMap<Table, readonly Claimed[]>()

/** The UNIQUEs of a table that need claims: all but those that its primary key implies. */
export function claimedOf(table: Table): readonly Claimed[] {
  let all = claimed.get(table)
  if (all === undefined) {
    const named = table.uniques
      .filter((unique) => !includesKey(unique, table))
      .map((unique) => ({ ...unique, prefix: claimPrefixOf(table, unique) }))
    all = [...new Map(named.map((unique) => [unique.prefix, unique])).values()]
    claimed.set(table, all)
  }
  return all
}

/** The UNIQUEs with claims that `table` has and `other` lacks. */
export function claimedBeyond(table: Table, other: Table): Claimed[] {
  const known = claimedOf(other).map(({ prefix }) => prefix)
  return claimedOf(table).filter(({ prefix }) => !known.includes(prefix))
}

/** @param values One value for each of `parts`. None may be NULL. */
export function claimKey({ prefix, parts }: Claimed, values: readonly SqlValue[]): string {
  const texts = values.map((value, i) => keyPart(value, 'BLOB', parts[i]!.collation))
  return prefix + digest(texts.join('/'), VALUE_DIGITS)
}

export function sequenceKey(table: string): string {
  return prefixOf(table) + SEQUENCE
}

/** @param name A key below `SQL_PREFIX`. @returns undefined for the key of a row. */
export function ownKindOf(name: string): 'claim' | 'sequence' | undefined {
  const at = name.indexOf('/', SQL_PREFIX.length) + 1
  if (name.startsWith(CLAIMS, at)) return 'claim'
  return name.length === at + SEQUENCE.length && name.endsWith(SEQUENCE) ? 'sequence' : undefined
}

/** The fields to store in a claim. They name `holder`, the row that has the unique value. */
export function claimFields(table: Table, holder: string): Fields {
  return { row: holder.slice(prefixOf(table.name).length) }
}

/** Returns the key of the row that a claim names. Validates it: any client can write a claim. */
export function holderIn(claim: string, fields: Fields | undefined): string | undefined {
  if (typeof fields?.row !== 'string' || !/^[^@\P{ASCII}]*$/u.test(fields.row)) return undefined
  const name = claim.slice(0, claim.indexOf(CLAIMS)) + fields.row
  return name.length <= KEY_BYTES_MAX ? name : undefined
}

/** Whether a claim was released: its value then has only a `WriteMark`, and names no row. */
export function isReleased(fields: Fields | undefined): boolean {
  return fields?.row === undefined && writeMarkIn(fields) !== undefined
}

/** The highest AUTOINCREMENT number used so far, from the value of the sequence's key. */
export function lastNumberIn(fields: Fields | undefined): number | bigint {
  const last = fields?.last
  if (typeof last === 'bigint') return BigInt.asIntN(64, last) === last ? last : 0
  return Number.isSafeInteger(last) ? (last as number) : 0
}

function includesKey({ parts }: Unique, { key, keyCollations }: Table): boolean {
  const isAsStrict = (collation: string, i: number) =>
    collation === 'BINARY' || collation === keyCollations[i]
  return key.every((at, i) => parts.some((p) => p.column === at && isAsStrict(p.collation, i)))
}

function claimPrefixOf(table: Table, { parts, where = '' }: Unique): string {
  const plain = (sql: string) => definitionOf(tokenizeSql(sql))
  const texts = [...parts.map(({ sql, collation }) => `${plain(sql)} ${collation}`), plain(where)]
  // A generated column's expression determines the unique values, so include it in the hash.
  const generated = table.columns.filter(({ isGenerated }) => isGenerated)
  if (generated.some(({ name }) => texts.some((text) => text.includes(asciiUpper(name))))) {
    texts.push(...generated.map(({ definition }) => definition))
  }
  return `${prefixOf(table.name)}${CLAIMS}${digest(JSON.stringify(texts), CONSTRAINT_DIGITS)}/`
}

function digest(text: string, digits: number): string {
  return sha256Hex(text).slice(0, digits)
}
