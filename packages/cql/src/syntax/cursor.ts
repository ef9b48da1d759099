import { type CqlError, invalid } from '../common/errors'
import { MARKERS_MAX, NESTING_MAX } from '../common/limits'
import { mayBePassword, syntaxError, type Token, type TokenTally, tokenize } from './lexer'
import type { Marker, QualifiedName } from './tree'
import { quoteName, RESERVED_WORDS } from './words'

/** How much of a token an error quotes. */
const QUOTED_LENGTH_MAX = 60

export function isName(token: Token): boolean {
  return token.kind === 'word' ? !RESERVED_WORDS.has(token.key) : token.kind === 'quoted'
}

/** The parser's position in a statement. A `key` is a keyword in lower case, or a symbol. */
export class Cursor {
  readonly markers: Marker[] = []
  /** The next token. At the end of the statement, it stays the token of the kind 'end'. */
  token: Token
  private readonly tokens: readonly Token[]
  private index = 0
  /** How many expressions or types enclose the next token. */
  private depth = 0
  /** The depth of the deepest node of the current chain. See `beginChain`. */
  private deepest = 0

  constructor(
    private readonly text: string,
    tally?: TokenTally,
  ) {
    this.tokens = tokenize(text, tally)
    this.token = this.peek(0)
  }

  peek(distance: number): Token {
    return this.tokens[Math.min(this.index + distance, this.tokens.length - 1)] as Token
  }

  take(): Token {
    const taken = this.token
    if (taken.kind !== 'end') this.token = this.tokens[++this.index] as Token
    return taken
  }

  /** Returns the tokens that were taken from `first` on, as they are written. */
  textsSince(first: Token): string[] {
    const taken = this.tokens.slice(this.tokens.lastIndexOf(first, this.index), this.index)
    return taken.map(({ start, end }) => this.text.slice(start, end))
  }

  is(key: string): boolean {
    return this.token.key === key
  }

  accept(key: string): boolean {
    if (this.token.key !== key) return false
    this.take()
    return true
  }

  /** Takes both words or neither. This is for phrases whose first word may also be a name. */
  acceptPair(first: string, second: string): boolean {
    if (this.token.key !== first || this.peek(1).key !== second) return false
    this.take()
    this.take()
    return true
  }

  expect(key: string): void {
    if (this.accept(key)) return
    throw this.unexpected(/^[a-z]/.test(key) ? key.toUpperCase() : `'${key}'`)
  }

  /** Takes the symbol that ends a list. */
  close(key: string): void {
    if (!this.accept(key)) throw this.unexpected(`',' or '${key}'`)
  }

  /** Reads one item or more. */
  list<T>(item: (cursor: Cursor) => T, separator = ','): T[] {
    const items = [item(this)]
    while (this.accept(separator)) items.push(item(this))
    return items
  }

  /** Reads one item or more, in parentheses. */
  group<T>(item: (cursor: Cursor) => T): T[] {
    this.expect('(')
    const items = this.list(item)
    this.close(')')
    return items
  }

  /** Reads any number of items, and the closing symbol. */
  listUntil<T>(closing: string, item: (cursor: Cursor) => T): T[] {
    if (this.accept(closing)) return []
    const items = this.list(item)
    this.close(closing)
    return items
  }

  /** @param what Completes "expecting …". */
  name(what: string): string {
    const { token } = this
    if (isName(token) && token.text !== '') return this.take().text
    if (token.kind !== 'word') throw this.unexpected(what)
    throw this.unexpected(`${what}; as a name, this word needs quotes: ${quoteName(token.text)}`)
  }

  qualifiedName(what: string): QualifiedName {
    const first = this.schemaName(what)
    if (!this.accept('.')) return { keyspace: undefined, name: first }
    return { keyspace: first, name: this.schemaName(what) }
  }

  /** Reads the name of a keyspace, or of something in a keyspace. */
  schemaName(what: string): string {
    if (this.is('?')) throw this.error('Bind variables cannot be used for keyspace or table names')
    return this.name(what)
  }

  /** Reads a bind marker, if one follows. */
  marker(): Marker | undefined {
    if (!this.is('?') && !this.is(':')) return undefined
    const name = this.take().key === ':' ? this.name('the name of a bind marker') : undefined
    if (this.markers.length === MARKERS_MAX) {
      throw invalid(`Too many markers(?). A statement may have ${MARKERS_MAX} bind markers.`)
    }
    const marker: Marker = { kind: 'marker', index: this.markers.length, name }
    this.markers.push(marker)
    return marker
  }

  /** Every recursion of the grammar passes `enter` and `leave`. */
  enter(): void {
    if (++this.depth > this.deepest) this.deepen()
  }

  leave(): void {
    this.depth--
  }

  /**
   * A chain such as `a + b + c` or `a.b.c` is read by a loop, but each link moves all that the
   * chain has so far one level down in the tree. The loop calls `deepen` for each link.
   * @returns What `endChain` needs.
   */
  beginChain(): number {
    const outer = this.deepest
    this.deepest = this.depth
    return outer
  }

  deepen(): void {
    if (++this.deepest <= NESTING_MAX) return
    throw invalid(
      `An expression or type has more than ${NESTING_MAX} levels. Each operator counts as a level.`,
    )
  }

  endChain(outer: number): void {
    if (outer > this.deepest) this.deepest = outer
  }

  error(message: string, token: Token = this.token): CqlError {
    return syntaxError(this.text, token.start, message)
  }

  unexpected(expected: string): CqlError {
    const { kind, start, end } = this.token
    if (kind !== 'end' && mayBePassword(this.text, end, this.tokens)) {
      return this.error(`mismatched input (hidden, as it may be a password) expecting ${expected}`)
    }
    const shownEnd = Math.min(end, start + QUOTED_LENGTH_MAX)
    const found = kind === 'end' ? '<EOF>' : this.text.slice(start, shownEnd)
    const ellipsis = shownEnd < end ? '...' : ''
    return this.error(`mismatched input '${found}${ellipsis}' expecting ${expected}`)
  }
}

export function columnName(cursor: Cursor): string {
  return cursor.name('the name of a column')
}

export function fieldName(cursor: Cursor): string {
  return cursor.name('the name of a field')
}

export function tableName(cursor: Cursor): QualifiedName {
  return cursor.qualifiedName('the name of a table')
}

export function keyspaceName(cursor: Cursor): string {
  return cursor.schemaName('the name of a keyspace')
}

export function ifExists(cursor: Cursor): boolean {
  if (!cursor.accept('if')) return false
  cursor.expect('exists')
  return true
}

export function ifNotExists(cursor: Cursor): boolean {
  if (!cursor.accept('if')) return false
  cursor.expect('not')
  cursor.expect('exists')
  return true
}
