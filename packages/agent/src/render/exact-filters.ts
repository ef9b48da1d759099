import { InexactNumberError, readJson } from '@cassiopeia/protocol'
import type { Liquid } from 'liquidjs'
import { exactJson, fromInteger, integerIn, WideInteger, withWideIntegers } from './integers'

/** Makes literals, arithmetic and JSON exact for integers of any size in the LiquidJS engine. */

type Engine = typeof import('liquidjs')
type Filter = (this: unknown, value: unknown, ...rest: unknown[]) => unknown

/** Marks a function of the engine that has been replaced. */
const IS_EXACT = Symbol('exact')

/** Exact filters of two operands. If one returns undefined, the engine computes the result. */
const BINARY: Readonly<
  Record<string, (a: bigint, b: bigint, rest: unknown) => bigint | undefined>
> = {
  plus: (a, b) => a + b,
  minus: (a, b) => a - b,
  times: (a, b) => a * b,
  at_least: (a, b) => (a > b ? a : b),
  at_most: (a, b) => (a < b ? a : b),
  modulo: (a, b) => (b === 0n ? undefined : modulo(a, b)),
  divided_by(a, b, isWhole) {
    if (b === 0n) return undefined
    const floor = (a - modulo(a, b)) / b
    // From 2^53 on, a `number` has no fraction either, so `floor` beats the engine's quotient.
    return isWhole || a % b === 0n || !Number.isSafeInteger(Number(floor)) ? floor : undefined
  },
}

/**
 * Infinity or NaN. It fails when it is printed, and not before: a template may divide by the size
 * of an empty list, and then use the result only in a loop over that list.
 */
export class NoResult {
  readonly #value: number

  constructor(value: number) {
    this.#value = value
  }

  valueOf(): number {
    return this.#value
  }

  toString(): never {
    throw new Error('a calculation has no result: it divides by zero, or reads text such as 4G')
  }

  toJSON(): never {
    return this.toString()
  }
}

export function addExactFilters(liquid: Liquid, engine: Engine): void {
  const wrap = (name: string, make: (original: Filter) => Filter) =>
    liquid.registerFilter(name, make(engine.filters[name] as Filter))
  /** Wraps a filter: `exact` is tried first, and the engine's filter if it returns undefined. */
  const arithmetic = (name: string, exact: (a: bigint, ...rest: unknown[]) => bigint | undefined) =>
    wrap(name, (original) => {
      return function (value, ...rest) {
        const first = integerIn(value)
        const result = first === undefined ? undefined : exact(first, ...rest.map(engine.toValue))
        if (result !== undefined) return fromInteger(result)
        // A bound after a calculation is how a template provides for one without a result.
        const isBounded = value instanceof NoResult && ['at_least', 'at_most'].includes(name)
        if ((isBounded ? rest : [value, ...rest]).some(isMalformed)) return new NoResult(Number.NaN)
        return finite(original.call(this, asNumber(value), ...rest.map(asNumber)))
      }
    })
  for (const [name, exact] of Object.entries(BINARY)) {
    arithmetic(name, (a, other, rest) => {
      const b = integerIn(other)
      return b === undefined ? undefined : exact(a, b, rest)
    })
  }
  arithmetic('abs', (a) => (a < 0n ? -a : a))
  for (const name of ['ceil', 'floor']) arithmetic(name, (a) => a)
  arithmetic('round', (a, places = 0) => (Number(places) >= 0 ? a : undefined))
  wrap('sum', (original) => {
    return function* (list, field) {
      const map = engine.filters.map as Filter
      const items: unknown = field ? yield map.call(this, list, field) : list
      const integers = [items].flat().map((each) => integerIn(each ?? 0))
      if ([items].flat().some(isMalformed)) return new NoResult(Number.NaN)
      if (integers.includes(undefined)) return finite(yield original.call(this, list, field))
      return fromInteger((integers as bigint[]).reduce((sum, each) => sum + each, 0n))
    }
  })
  for (const name of ['json', 'jsonify', 'inspect']) {
    wrap(name, (original) => {
      return function (value, ...rest) {
        return exactJson(value, (data) => original.call(this, data, ...rest) as string)
      }
    })
  }
  wrap('to_integer', (original) => (value) => {
    const integer = integerIn(value)
    return integer === undefined ? finite(original.call(undefined, value)) : fromInteger(integer)
  })
  liquid.registerFilter('parse_json', parseJson)
  readLiteralsExactly(engine)
}

function parseJson(text: unknown): unknown {
  try {
    return withWideIntegers(readJson(String(text)))
  } catch (error) {
    const isInexact = error instanceof InexactNumberError
    const rule = isInexact ? 'no number that would lose digits' : 'only text that is JSON'
    throw new Error(`the filter parse_json takes ${rule}`)
  }
}

/**
 * Patches the tokenizer, as the engine has no option for exact literals. A pass over the parsed
 * template would miss the expressions that filters such as `where_exp` parse later.
 */
function readLiteralsExactly({ Tokenizer: { prototype } }: Engine): void {
  const { readNumber } = prototype
  if (IS_EXACT in readNumber) return
  prototype.readNumber = function () {
    const token = readNumber.call(this)
    const integer = integerIn(token?.getText())
    return integer === undefined ? token : Object.assign(token!, { content: fromInteger(integer) })
  }
  Object.assign(prototype.readNumber, { [IS_EXACT]: true })
}

/** The result has the sign of `b`, as in Liquid. */
function modulo(a: bigint, b: bigint): bigint {
  return ((a % b) + b) % b
}

function finite(value: unknown): unknown {
  return typeof value === 'number' && !Number.isFinite(value) ? new NoResult(value) : value
}

/** Whether the engine would read 0 where a number was meant. Text without digits is 0 in Liquid. */
function isMalformed(value: unknown): boolean {
  const isMeant = value instanceof NoResult || (typeof value === 'string' && /\d/.test(value))
  return isMeant && Number.isNaN(Number(value))
}

function asNumber(value: unknown): unknown {
  return value instanceof WideInteger ? Number(value) : value
}
