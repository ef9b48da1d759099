/**
 * Wide integers: whole numbers from 2^53 on, which a `number` would round. Pure.
 *
 * A stored `bigint` reaches a template as text. A wide integer that a template contains, parses or
 * computes is a `WideInteger`. It cannot be a `bigint`: the template engine would refuse to write a
 * `bigint` as JSON, and would never find it equal to a string of the same digits.
 */

/** The field name that `markInteger` uses. No ordinary field has a zero byte in its name. */
const MARK = '\0integer'
/** Bounds the time and memory of arithmetic, since each multiplication may double the digits. */
const DIGITS_MAX = 1_000
const INTEGER = new RegExp(`^\\s*[-+]?\\d{1,${DIGITS_MAX}}\\s*$`)
const LIMIT = 10n ** BigInt(DIGITS_MAX)

/** The template engine calls these comparison methods. A template itself cannot call them. */
export class WideInteger {
  readonly #value: bigint

  constructor(value: bigint) {
    this.#value = value
  }

  toString(): string {
    return String(this.#value)
  }

  toJSON(): string {
    return this.toString()
  }

  valueOf(): bigint {
    return this.#value
  }

  equals(other: unknown): boolean {
    return this.compare(other) === 0
  }

  gt(other: unknown): boolean {
    return this.compare(other) > 0
  }

  geq(other: unknown): boolean {
    return this.compare(other) >= 0
  }

  lt(other: unknown): boolean {
    return this.compare(other) < 0
  }

  leq(other: unknown): boolean {
    return this.compare(other) <= 0
  }

  /** @returns -1, 0 or 1; NaN if `other` is not a number. */
  private compare(other: unknown): number {
    const isNumeric = typeof other === 'number' || typeof other === 'string'
    const number = integerIn(other) ?? (isNumeric ? Number(other) : Number.NaN)
    if (this.#value < number) return -1
    if (this.#value > number) return 1
    return Number.isNaN(number) ? Number.NaN : 0
  }
}

/** @returns the exact value of a whole number, also if it is text; else undefined. */
export function integerIn(value: unknown): bigint | undefined {
  if (value instanceof WideInteger) return value.valueOf()
  if (typeof value === 'string') return INTEGER.test(value) ? BigInt(value) : undefined
  return Number.isSafeInteger(value) ? BigInt(value as number) : undefined
}

/** Converts a computed integer for use in a template. @throws Error if it is too long. */
export function fromInteger(value: bigint): number | WideInteger {
  if (value >= LIMIT || value <= -LIMIT) throw new Error(`a number has over ${DIGITS_MAX} digits`)
  return Number.isSafeInteger(Number(value)) ? Number(value) : new WideInteger(value)
}

/** Encodes a wide integer as JSON data, because the parameters of queries are saved as JSON. */
export function markInteger(value: WideInteger): object {
  return { [MARK]: String(value) }
}

/** @returns the integer that `markInteger` has marked; any other value unchanged. */
export function unmarkInteger(value: unknown): unknown {
  const digits = (value as Record<string, unknown> | null | undefined)?.[MARK]
  return typeof digits === 'string' && /^-?\d+$/.test(digits) ? BigInt(digits) : value
}

/** Copies parsed JSON for a template. Equal bigints share one `WideInteger`, so grouping works. */
export function withWideIntegers(data: unknown): unknown {
  const made = new Map<bigint, WideInteger>()
  return mapValues(data, (value) => {
    if (typeof value !== 'bigint') return value
    if (!made.has(value)) made.set(value, new WideInteger(value))
    return made.get(value)
  })
}

/** Serializes `data` with `stringify`, but writes wide integers as numbers, without quotes. */
export function exactJson(data: unknown, stringify: (data: unknown) => string): string {
  const text = stringify(data)
  if (!/"-?\d{16,}"/.test(text)) return text
  let mark = '#'
  while (text.includes(mark)) mark += mark
  const marked = mapValues(data, (each) => (each instanceof WideInteger ? mark + each : each))
  return stringify(marked).replace(/"(#+)(-?\d+)"/g, (all, found, digits) =>
    found === mark ? digits : all,
  )
}

/** Deep-copies arrays and objects, replacing each value with the result of `change`. */
function mapValues(data: unknown, change: (value: unknown) => unknown): unknown {
  const changed = change(data)
  if (changed !== data || typeof data !== 'object' || data === null) return changed
  if (typeof (data as { toJSON?: unknown }).toJSON === 'function') return data
  if (Array.isArray(data)) return data.map((each) => mapValues(each, change))
  return Object.fromEntries(Object.entries(data).map(([k, each]) => [k, mapValues(each, change)]))
}
