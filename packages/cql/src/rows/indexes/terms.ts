import { type CqlType, isStringOrBlob, sortKeyOf } from '../../types'

/** Longer terms are cut. A cut term is still no prefix of another, since sort keys are not. */
export const TERM_BYTES_MAX = 255
/** Stands for all terms of a cell, so every look-up reads it. No other term begins with 0. */
export const WILDCARD: Buffer = Buffer.of(0)

/** SAI's options for text. They apply in this order. */
export interface Folding {
  readonly lowersCase: boolean
  readonly normalizes: boolean
  readonly toAscii: boolean
  /** Another version of Unicode may fold differently, so its postings are built anew. */
  readonly unicode: string | undefined
}

/** Returns the form in which an index and a filter both compare a text. */
export function folded(value: Buffer, folding: Folding | undefined): Buffer {
  if (folding === undefined) return value
  let text = value.toString()
  if (folding.lowersCase) text = text.toLowerCase()
  if (folding.normalizes) text = text.normalize('NFC')
  if (folding.toAscii) {
    // This is Lucene's table, which Cassandra uses. Stored terms depend on the package's version.
    const table = require('fold-to-ascii') as { foldMaintaining(text: string): string }
    text = table.foldMaintaining(text)
  }
  return Buffer.from(text)
}

/** Returns the term of a value, or of a map's key and value. */
export function termOf(
  {
    types,
    folding,
  }: { readonly types: readonly CqlType[]; readonly folding?: Folding | undefined },
  first: Buffer,
  second?: Buffer,
): Buffer {
  const key = keyOf(types[0]!, folded(first, folding))
  return cutTerm(second ? Buffer.concat([key, keyOf(types[1]!, second)]) : key, TERM_BYTES_MAX)
}

export function cutTerm(term: Buffer, bytesMax: number): Buffer {
  return term.length > bytesMax ? term.subarray(0, bytesMax) : term
}

function keyOf(type: CqlType, value: Buffer): Buffer {
  return sortKeyOf(type, isStringOrBlob(type) ? cutTerm(value, TERM_BYTES_MAX) : value, false)
}
