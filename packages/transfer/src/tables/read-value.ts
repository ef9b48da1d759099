/**
 * Reads collections, tuples, user types and vectors from JSON or from the literals of cqlsh. Pure.
 *
 * The type guides the parser, because cqlsh's literals are not valid CQL: dates and times have no
 * quotes, and a null field is written as nothing.
 */
import {
  type BoundValue,
  type CqlType,
  checkElements,
  collectionValue,
  isStringOrBlob,
  joinParts,
  joinVector,
  type Value,
} from '@cassiopeia/cql'
import { abbreviate, invalid } from '@cassiopeia/protocol'
import { indexOfName } from './find-table'
import { readScalar, type Spelling } from './read-scalar'
import { isNative } from './write-rows'

const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"|'[^']*(?:''[^']*)*'/y
const WORD = /blob_as_\w+\(\w+\)|\d\d:\d\d:\d\d[.\d]*|[^,:()[\]{}"'\n]*/y
const CLOSING: Readonly<Record<string, string>> = { '[': ']', '{': '}', '(': ')' }

/** Elements are counted while they are read, because each takes far more memory than its text. */
interface Tally {
  elements: number
}

/** @param tally Counts the elements of the whole value, if the text is a part of one. */
export function readValue(
  type: CqlType,
  text: string,
  spelling: Spelling,
  isCell: boolean,
  tally?: Tally,
): Value {
  if (isNative(type)) return readScalar(type, text, spelling, isCell)
  const reader = new ValueReader(text, spelling)
  const value = reader.value(type, tally)
  if (reader.peek() !== undefined) throw reader.expected('the end')
  return value
}

/** Adds a line's number or a column's name to an error in the input. */
export function located(place: string, error: unknown): Error {
  const { message, advice } = error as Error & { advice?: string }
  return invalid(`${place}: ${message}`, advice)
}

export class ValueReader {
  private at = 0

  constructor(
    private readonly text: string,
    private readonly spelling: Spelling,
  ) {}

  value(type: CqlType, tally: Tally = { elements: 0 }): Value {
    const string = this.string()
    // Any value may be in a string, as the keys of a JSON object must be.
    if (string !== undefined) return readValue(type, string, this.spelling, false, tally)
    if (CLOSING[this.peek() ?? ''] === undefined) {
      const word = this.take(WORD)!.trim()
      if (word === '' && this.spelling.format === 'json') throw this.expected('a value')
      if (word === '' || /^null$/i.test(word)) return null
      if (
        this.spelling.format === 'json' &&
        isStringOrBlob(type) &&
        !/^(?:-?\d|true$|false$)/.test(word)
      ) {
        throw invalid(`${abbreviate(word)} has no quotes`, 'Write a missing value as null.')
      }
      if (isNative(type)) return readScalar(type, word, this.spelling, false)
      throw invalid(`${abbreviate(word)} lacks the brackets of a ${type.kind}`)
    }
    if (isNative(type)) throw this.expected(`a value of type ${type.kind}`)
    if (type.kind === 'user') {
      if (this.peek() === '[') return this.value({ kind: 'tuple', parts: type.parts }, tally)
      return joinParts(this.fields(type.fieldNames, type.parts, tally).map((part) => part ?? null))
    }
    const items: Value[] = []
    // As on a node, a vector of vectors counts as one flat vector.
    const isCounted =
      type.kind === 'vector' ? type.element.kind !== 'vector' : type.kind !== 'tuple'
    this.forEachItem(() => {
      if (isCounted) checkElements(++tally.elements)
      if (type.kind === 'map') {
        items.push(this.value(type.key, tally))
        this.expect(':')
        items.push(this.value(type.value, tally))
      } else if (type.kind !== 'tuple') items.push(this.value(type.element, tally))
      else if (items.length < type.parts.length)
        items.push(this.value(type.parts[items.length]!, tally))
      else throw this.expected('the end of the tuple')
    })
    if (type.kind === 'tuple') return joinParts(items)
    if (type.kind === 'vector') return joinVector(type, items)
    if (items.includes(null)) throw invalid(`a ${type.kind} cannot contain null`)
    return collectionValue(type, items as Buffer[])
  }

  /** Reads an object. The fields that it lacks are undefined. */
  fields(names: readonly string[], types: readonly CqlType[], tally?: Tally): BoundValue[] {
    const values: BoundValue[] = names.map(() => undefined)
    this.forEachItem(() => {
      const name = this.string() ?? this.take(WORD)!
      this.expect(':')
      const at = indexOfName(names, name)
      if (at < 0) throw invalid(`${abbreviate(name)} is not one of ${names.join(', ')}`)
      if (values[at] !== undefined) throw invalid(`${names[at]} is given twice`)
      try {
        values[at] = this.value(types[at]!, tally)
      } catch (error) {
        throw located(names[at]!, error)
      }
    })
    return values
  }

  /** Returns the next character that is not a space. */
  peek(): string | undefined {
    while (this.text.charCodeAt(this.at) <= 0x20) this.at++
    return this.text[this.at]
  }

  expected(what: string): Error {
    const rest = this.text.slice(this.at)
    return invalid(`expected ${what}, but found ${rest === '' ? 'the end' : abbreviate(rest)}`)
  }

  private forEachItem(read: () => void): void {
    const closing = CLOSING[this.text[this.at++]!]
    for (let isFirst = true; this.peek() !== closing; isFirst = false) {
      if (!isFirst) this.expect(',')
      read()
    }
    this.at++
  }

  private expect(symbol: string): void {
    if (this.peek() !== symbol) throw this.expected(`"${symbol}"`)
    this.at++
  }

  private string(): string | undefined {
    const quote = this.peek()
    if (quote !== '"' && quote !== "'") return undefined
    const text = this.take(STRING)
    if (text === undefined) throw this.expected('a text with a closing quote')
    if (quote === "'") return text.slice(1, -1).replaceAll("''", "'")
    return text.includes('\\') ? (JSON.parse(text) as string) : text.slice(1, -1)
  }

  private take(pattern: RegExp): string | undefined {
    const from = this.at
    pattern.lastIndex = from
    if (!pattern.test(this.text)) return undefined
    this.at = pattern.lastIndex
    return this.text.slice(from, this.at)
  }
}
