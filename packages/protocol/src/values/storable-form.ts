import {
  isAnyArrayBuffer,
  isBoxedPrimitive,
  isDate,
  isMap,
  isNativeError,
  isPromise,
  isRegExp,
  isSet,
  isSharedArrayBuffer,
} from 'node:util/types'
import { DEPTH_MAX, ELEMENTS_MAX, unpack } from './message-pack'
import { PackedBinary, PackedMap } from './packed-types'

/**
 * Finds the parts of a value that MessagePack cannot carry, before anything is sent, and reports
 * their path. If they were stored as `{}`, the loss would be noticed only when the value is read.
 * Objects are recognised by their built-in type and not by their class, because they may come from
 * another realm (global object), as those of Node.js's modules do in a test runner. Pure.
 */

/** The packer's own `Date` class, the only one that it recognises. Found by decoding a date. */
const OwnDate = (unpack(Buffer.from([0xd6, 0xff, 0, 0, 0, 0])) as object).constructor as new (
  epochMs: number,
) => object

/** The path to a part of a value, from the outside in. */
type Path = (string | number)[]
/** An error shows at most this many parts of a path. */
const PATH_PARTS_MAX = 8

class Unstorable extends Error {
  readonly path: Path = []
}

interface Budget {
  elements: number
}

/**
 * @returns the value, or a copy in which the packer recognises every part.
 * @throws TypeError for a value that would change in more ways than `encodeValue` allows.
 */
export function storableForm(value: unknown): unknown {
  try {
    return formOf(value, DEPTH_MAX, { elements: ELEMENTS_MAX })
  } catch (error) {
    const { path, message, cause } = unstorable(error)
    const steps = path.slice(0, PATH_PARTS_MAX).map((part) => `[${JSON.stringify(part)}]`)
    if (path.length > PATH_PARTS_MAX) steps.push('…')
    const at = path.length === 0 ? '' : `, at ${steps.join('')}`
    throw new TypeError(`the value cannot be stored: ${message}${at}`, { cause })
  }
}

function formOf(value: unknown, depthLeft: number, budget: Budget): unknown {
  if (typeof value === 'string') {
    if (value.isWellFormed()) return value
    throw new Unstorable('a string with a lone surrogate')
  }
  if (typeof value === 'function' || typeof value === 'symbol') {
    throw new Unstorable(`a ${typeof value}`)
  }
  if (typeof value !== 'object' || value === null) return value
  if (depthLeft === 0) throw new Unstorable('cyclic or nested too deep')
  if (Array.isArray(value)) return formOfArray(value, depthLeft, budget)
  const prototype: unknown = Object.getPrototypeOf(value)
  // Every realm has its own Object.prototype, which has no prototype itself.
  const isPlain =
    prototype === Object.prototype ||
    prototype === null ||
    Object.getPrototypeOf(prototype) === null
  if (isPlain) return formOfRecord(value as Record<string, unknown>, depthLeft, budget)
  return formOfInstance(value, depthLeft, budget)
}

function formOfArray(array: unknown[], depthLeft: number, budget: Budget): unknown[] {
  spend(budget, array.length)
  let copy: unknown[] | undefined
  let i = 0
  try {
    for (; i < array.length; i += 1) {
      const part = array[i]
      const form = formOf(part, depthLeft - 1, budget)
      if (Object.is(form, part)) continue
      copy ??= Array.from(array)
      copy[i] = form
    }
  } catch (error) {
    throw unstorable(error, i)
  }
  return copy ?? array
}

function formOfRecord(record: Record<string, unknown>, depthLeft: number, budget: Budget): object {
  const keys = Object.keys(record)
  if (keys.length === 0 && hidesState(record)) {
    throw new Unstorable(`${nameOf(record)}, whose state cannot be seen`)
  }
  spend(budget, 2 * keys.length)
  let copy: Record<string, unknown> | undefined
  let at: string | undefined
  try {
    for (const key of keys) {
      at = key
      if (!key.isWellFormed()) throw new Unstorable('a string with a lone surrogate')
      // The decoder would rename this key.
      if (key === '__proto__') throw new Unstorable('a key __proto__')
      const part = record[key]
      const form = formOf(part, depthLeft - 1, budget)
      if (Object.is(form, part)) continue
      copy ??= { ...record }
      copy[key] = form
    }
  } catch (error) {
    throw unstorable(error, at)
  }
  return copy ?? record
}

function formOfInstance(value: object, depthLeft: number, budget: Budget): unknown {
  if (Buffer.isBuffer(value)) return value
  if (ArrayBuffer.isView(value)) {
    const packed = PackedBinary.ofView(value)
    if (packed !== undefined) return packed
    throw new Unstorable(`${nameOf(value)}, which not every version of Node can read`)
  }
  if (isDate(value)) return value instanceof OwnDate ? value : new OwnDate(value.getTime())
  if (isMap(value)) {
    return new PackedMap(formOfArray([...value].flat(), depthLeft - 1, budget))
  }
  if (isSet(value)) return new Set(formOfArray([...value], depthLeft - 1, budget))
  if (isAnyArrayBuffer(value) && !isSharedArrayBuffer(value)) return PackedBinary.ofBuffer(value)
  if (isNativeError(value) || value instanceof Error) throw new Unstorable('an error')
  if (isRegExp(value)) throw new Unstorable('a regular expression')
  if (isBoxedPrimitive(value)) {
    throw new Unstorable(`${nameOf(value)}, an object around a primitive`)
  }
  const { then, toJSON } = value as { then?: unknown; toJSON?: unknown }
  if (isPromise(value) || typeof then === 'function') {
    throw new Unstorable('a promise that was not awaited')
  }
  if (typeof toJSON === 'function') return formOf(toJSON.call(value), depthLeft - 1, budget)
  return formOfRecord(value as Record<string, unknown>, depthLeft, budget)
}

/**
 * Whether an object without enumerable properties still has state: a built-in object, or an
 * instance of a class with private state.
 */
function hidesState(value: object): boolean {
  if (Object.prototype.toString.call(value) !== '[object Object]') return true
  if (Reflect.ownKeys(value).length > 0) return true
  let prototype: object | null = Object.getPrototypeOf(value)
  while (prototype !== null) {
    const next: object | null = Object.getPrototypeOf(prototype)
    if (next === null) return false
    // A prototype with more than a `constructor` has methods or getters, which imply state.
    if (Reflect.ownKeys(prototype).length > 1) return true
    if (/#[\p{ID_Start}$_]/u.test(String(prototype.constructor))) return true
    prototype = next
  }
  return false
}

function spend(budget: Budget, elements: number): void {
  budget.elements -= elements
  if (budget.elements < 0) throw new Unstorable(`more than ${ELEMENTS_MAX} elements`)
}

function nameOf(value: object): string {
  const { name } = (value.constructor ?? {}) as { name?: unknown }
  return `an instance of ${typeof name === 'string' && name !== '' ? name : 'a class'}`
}

/** Adds `part` to an error's path. An error from a getter, proxy or `toJSON` is wrapped. */
function unstorable(error: unknown, part?: string | number): Unstorable {
  const found =
    error instanceof Unstorable
      ? error
      : new Unstorable(`a part that cannot be read: ${String(error)}`, { cause: error })
  if (part !== undefined) found.path.unshift(part)
  return found
}
