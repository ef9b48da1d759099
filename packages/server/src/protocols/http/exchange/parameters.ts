import { isUtf8 } from 'node:buffer'
import { DEFAULT_EXPIRY, EXPIRY_MS_MAX, parseDuration } from '@cassiopeia/protocol'
import { HttpProblem } from './problem'

/** A parameter of a route: `ttl=5m` in the query, or the header `Cassio-Ttl: 5m`. Pure. */
export type Parameter = { readonly doc: string } & (
  | { readonly type: 'text' | 'flag' }
  /** With `mayBeNever`, the text `never` is accepted, and means Infinity. */
  | { readonly type: 'duration'; readonly mayBeNever?: true }
  /** Any bytes. In the query, `%FF` is one byte. */
  | { readonly type: 'key' }
  | { readonly type: 'choice'; readonly choices: readonly string[] }
  | { readonly type: 'integer'; readonly min: number; readonly max: number }
)
export type Parameters = Readonly<Record<string, Parameter>>

type ValueOf<P extends Parameter> = P extends { readonly choices: readonly (infer Choice)[] }
  ? Choice
  : P['type'] extends 'integer' | 'duration'
    ? number
    : P['type'] extends 'flag'
      ? boolean
      : P['type'] extends 'key'
        ? Buffer
        : string

export type ParameterValues<P extends Parameters> = {
  readonly [Name in keyof P]?: ValueOf<P[Name]>
}

const HEADER_PREFIX = 'cassio-'

/**
 * Parses the parameters of a request. Unknown ones are refused, because a mistyped parameter would
 * otherwise be ignored.
 * @param query The part of the URL after the question mark.
 * @throws HttpProblem 400.
 */
export function parseParameters<P extends Parameters>(
  known: P,
  query: string,
  headers: Readonly<Record<string, unknown>>,
): ParameterValues<P> {
  const given = new Map<string, Buffer>()
  const add = (name: string, value: Buffer, shown: string) => {
    if (!Object.hasOwn(known, name)) throw unknownParameter(shown, Object.keys(known))
    if (given.has(name)) throw new HttpProblem(400, `${name} is given twice`, {}, INVALID)
    given.set(name, value)
  }
  for (const part of query.split('&')) {
    if (part === '') continue
    const [name, ...rest] = part.split('=')
    const value = decodePercent(rest.join('=').replaceAll('+', ' '))
    add(decodePercent(name!).toString('utf8'), value, name!)
  }
  for (const [header, value] of Object.entries(headers)) {
    if (!header.startsWith(HEADER_PREFIX)) continue
    const name = header.slice(HEADER_PREFIX.length)
    add(name, decodePercent(String(value)), header)
  }
  const entries = [...given].map(([name, value]) => [name, parseValue(name, known[name]!, value)])
  return Object.fromEntries(entries) as ParameterValues<P>
}

/** Reads one parameter early, without validation, which is left to `parseParameters`. */
export function peekParameter(
  name: string,
  query: string,
  headers: Readonly<Record<string, unknown>>,
): string | undefined {
  const header = headers[HEADER_PREFIX + name]
  const all = header === undefined ? query : `${query}&${name}=${header}`
  if (!all.includes(name) && !all.includes('%')) return undefined
  return new URLSearchParams(`&${all}`).get(name) ?? undefined
}

function unknownParameter(name: string, known: readonly string[]): HttpProblem {
  if (/^(cassio-)?keyspace$/.test(name)) {
    const message = 'this path has no keyspace; files and SQL tables are in the keyspace "default"'
    return new HttpProblem(400, message, {}, INVALID)
  }
  const others = known.length === 0 ? 'this path has none' : `this path has ${known.join(', ')}`
  return new HttpProblem(400, `unknown parameter ${JSON.stringify(name)}; ${others}`, {}, INVALID)
}

function parseValue(name: string, parameter: Parameter, bytes: Buffer): unknown {
  if (parameter.type === 'key') return bytes
  const wrong = (expected: string) =>
    new HttpProblem(400, `${name} must be ${expected}, not ${JSON.stringify(text)}`, {}, INVALID)
  const text = bytes.toString('utf8')
  if (!isUtf8(bytes)) throw wrong('UTF-8 text')
  switch (parameter.type) {
    case 'text':
      return text
    case 'flag':
      if (text === '' || text === 'true' || text === '1') return true
      if (text === 'false' || text === '0') return false
      throw wrong('true or false')
    case 'duration':
      if (parameter.mayBeNever && text === 'never') return Number.POSITIVE_INFINITY
      try {
        return Math.min(parseDuration(text), EXPIRY_MS_MAX)
      } catch (error) {
        throw new HttpProblem(400, `${name}: ${(error as Error).message}`, {}, INVALID)
      }
    case 'choice': {
      const choice = parameter.choices.find((each) => each.toLowerCase() === text.toLowerCase())
      if (choice === undefined) throw wrong(`one of ${parameter.choices.join(', ')}`)
      return choice
    }
    case 'integer': {
      const { min, max } = parameter
      const number = /^-?\d{1,16}$/.test(text) ? Number(text) : Number.NaN
      if (number >= min && number <= max) return number
      throw wrong(`a whole number from ${min} to ${max}`)
    }
  }
}

export const INVALID = Object.freeze({ code: 'CASSIO_INVALID' })

/**
 * Decodes percent-encoding. The result need not be text.
 * @throws HttpProblem 400.
 */
export function decodePercent(text: string): Buffer {
  if (!text.includes('%')) return Buffer.from(text, 'latin1')
  if (/%(?![\da-f]{2})/i.test(text)) {
    throw new HttpProblem(400, 'a % must be followed by two hexadecimal digits', {}, INVALID)
  }
  const bytes = text.replace(/%([\da-f]{2})/gi, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  )
  return Buffer.from(bytes, 'latin1')
}

/** Returns the expiry time for a time to live. If that is undefined, the keyspace decides. */
export function expiryAfter(ttlMs: number | undefined, wallMs: number): number {
  if (ttlMs === undefined) return DEFAULT_EXPIRY
  return Number.isFinite(ttlMs) ? Math.min(Math.floor(wallMs) + ttlMs, EXPIRY_MS_MAX) : 0
}
