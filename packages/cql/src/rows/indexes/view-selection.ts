/**
 * The `WHERE` clause of a *selective* view, as plain data. It restricts only the table's key, so
 * one cell decides whether its row gets a posting.
 */
import {
  type CollectionType,
  type CqlType,
  itemType,
  sortKeyOf,
  splitCollection,
} from '../../types'

/** From `lower` to below `upper`, in the form of `comparableOf`. */
export type ValueSpan = readonly [lower: string, upper: string]

/** Some neighbouring columns of the table's key must lie in one of the spans. */
export interface KeyCondition {
  /** The first column's index in the key. */
  readonly from: number
  readonly types: readonly CqlType[]
  /** For `CONTAINS`: one of these items of a frozen collection must lie in a span instead. */
  readonly items?: 'keys' | 'values'
  readonly spans: readonly ValueSpan[]
}

/** A text with this suffix sorts behind all that begin with that text. */
export const BEHIND_HEX = 'g'

/** Returns a text that sorts as a tuple of the values does. */
export function comparableOf(types: readonly CqlType[], values: readonly Buffer[]): string {
  return values.map((value, at) => sortKeyOf(types[at]!, value, false).toString('hex')).join('')
}

/** @param key The values of the table's primary key. */
export function meetsCondition(condition: KeyCondition, key: readonly Buffer[]): boolean {
  const { from, types, items, spans } = condition
  const isWithin = (text: string) => spans.some(([lower, upper]) => text >= lower && text < upper)
  if (items === undefined)
    return isWithin(comparableOf(types, key.slice(from, from + types.length)))
  const [type, value] = [types[0] as CollectionType, key[from]!]
  return (value.length === 0 ? [] : splitCollection(type, value)).some((item, at) => {
    const isKey = type.kind === 'map' && at % 2 === 0
    return isKey === (items === 'keys') && isWithin(comparableOf([itemType(type, at)], [item]))
  })
}
