/** A parser of JSON that keeps the digits of numbers, which `JSON.parse` would round. */
import { invalid } from '../common/errors'
import type { Work } from '../common/work'

export type Json =
  | null
  | boolean
  | string
  | { readonly digits: string }
  | Json[]
  | Map<string, Json>

/** Limits the nesting of arrays and objects, and so the parser's recursion. */
const DEPTH_MAX = 128

/** Like Cassandra, this ignores what follows the value, unless `isWhole` is set. */
export function parseJson(text: string, work: Work, isWhole = false): Json {
  const number = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y
  let at = 0

  const fail = (problem: string): Error =>
    invalid(`Could not decode JSON string: ${problem} at character ${at + 1}`)

  function skipSpace(): void {
    while (at < text.length && ' \t\r\n'.includes(text[at] as string)) at++
  }

  function accept(token: string): boolean {
    skipSpace()
    if (!text.startsWith(token, at)) return false
    at += token.length
    return true
  }

  function expect(token: string): void {
    if (!accept(token)) throw fail(`expected ${token}`)
  }

  /** Reads a string whose opening quote has been read. */
  function string(): string {
    const start = at - 1
    while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1
    try {
      return JSON.parse(text.slice(start, ++at)) as string
    } catch {
      at = start
      throw fail('a malformed string')
    }
  }

  function value(depth: number): Json {
    if (depth > DEPTH_MAX) throw fail(`more than ${DEPTH_MAX} levels of nesting`)
    work.countElements(1)
    if (accept('"')) return string()
    if (accept('[')) {
      const items: Json[] = []
      if (accept(']')) return items
      do items.push(value(depth + 1))
      while (accept(','))
      expect(']')
      return items
    }
    if (accept('{')) {
      const members = new Map<string, Json>()
      if (accept('}')) return members
      do {
        expect('"')
        const name = string()
        expect(':')
        members.set(name, value(depth + 1))
      } while (accept(','))
      expect('}')
      return members
    }
    number.lastIndex = at
    const digits = number.exec(text)?.[0]
    if (digits !== undefined) {
      at += digits.length
      if (/[\w.]/.test(text[at] ?? '')) throw fail('a malformed number')
      return { digits }
    }
    for (const word of [null, true, false]) if (accept(String(word))) return word
    throw fail('expected a value')
  }

  const json = value(0)
  skipSpace()
  if (isWhole && at < text.length) throw fail('expected the end')
  return json
}
