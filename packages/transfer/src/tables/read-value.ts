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
import { type FileLayout, indexOfName } from '../formats/file-layout'
import { readScalar, type Spelling } from './read-scalar'
import { isNative } from './write-rows'

const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"|'[^']*(?:''[^']*)*'/y
const WORD = /blob_as_\w+\(\w+\)|\d\d:\d\d:\d\d[.\d]*|[^,:()[\]{}"'\n]*/y
/** Matches the text up to the next quote, comma or bracket. */
const PLAIN_TEXT = /[^"',[\]{}]*/y
/** The most unknown fields of a row that one error names. */
const UNKNOWN_FIELDS_MAX = 50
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
export function located(place: string, error: unknown, betterAdvice?: string): Error {
  const { message, advice } = error as Error & { advice?: string }
  return invalid(`${place}: ${message}`, betterAdvice ?? advice)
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

  /**
   * Reads an object. The fields that it lacks are undefined.
   * @param layout Given for a whole row, and not for a user type within it.
   */
  fields(
    names: readonly string[],
    types: readonly CqlType[],
    tally?: Tally,
    layout?: FileLayout,
  ): BoundValue[] {
    const values: BoundValue[] = names.map(() => undefined)
    const unknown: string[] = []
    const refusal = () =>
      invalid(
        `${abbreviate(unknown[0])} is not one of ${names.join(', ')}`,
        layout?.adviceOnUnknown(unknown),
      )
    this.forEachItem(() => {
      const given = this.string() ?? this.take(WORD)!
      this.expect(':')
      const name = layout ? layout.nameOf(given) : given
      if (name === null) return this.skipValue()
      const at = indexOfName(names, name)
      if (at < 0) {
        if (unknown.push(name) === UNKNOWN_FIELDS_MAX || !layout) throw refusal()
        return this.skipValue()
      }
      if (values[at] !== undefined) throw invalid(`${names[at]} is given twice`)
      try {
        values[at] = this.value(types[at]!, tally)
      } catch (error) {
        throw located(names[at]!, error)
      }
    })
    if (unknown.length > 0) throw refusal()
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

  /** Passes over a JSON value of any type, without building it. */
  private skipValue(): void {
    for (let depth = 0; ; ) {
      this.take(PLAIN_TEXT)
      if (this.string() !== undefined) continue
      const symbol = this.peek()
      if (symbol === undefined) throw this.expected('a closing bracket')
      if (CLOSING[symbol] !== undefined) depth++
      else if (depth === 0) return
      else if (symbol !== ',') depth--
      this.at++
    }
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
