// biome-ignore lint/style/noRestrictedImports: this function is pure.
import { isDeepStrictEqual } from 'node:util'
import { CassioError, decodeValue, encodeValue } from '@cassiopeia/protocol'
import type { Key } from '../keys/keys'

/** A schema of any library that follows Standard Schema 1, such as zod, valibot or ArkType. */
export interface StandardSchema<Input = unknown, Output = Input> {
  /** The part that the standard defines. */
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

/** What a schema answers: the value, or why it is refused. */
export type SchemaResult<Output> =
  | {
      /** The accepted value, with defaults and transforms applied. */
      readonly value: Output
      /** Absent on success. */
      readonly issues?: undefined
    }
  | {
      /** The reasons for the refusal. */
      readonly issues: readonly SchemaIssue[]
    }

/** One reason for which a schema refuses a value. */
export interface SchemaIssue {
  /** What is wrong. */
  readonly message: string
  /** The fields that lead to the wrong part of the value. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** A result, or with an async schema its promise. */
export type Soon<Value> = Value | Promise<Value>

/** A message lists this many issues. The error's `cause` has all. */
const ISSUES_SHOWN_MAX = 3

/** Calls `next` in the same turn if `value` is there already, so that calls keep their order. */
export function andThen<Value, Next>(
  value: Value | PromiseLike<Value>,
  next: (value: Value) => Soon<Next>,
): Soon<Next> {
  return isPending(value) ? Promise.resolve(value).then(next) : next(value)
}

export function isPending<Value>(value: Value | PromiseLike<Value>): value is PromiseLike<Value> {
  return typeof (value as PromiseLike<Value> | undefined)?.then === 'function'
}

/** Checks the values of the keys with one prefix. */
export class ValueChecker {
  /** @throws TypeError if `schema` is no Standard Schema. */
  constructor(
    readonly schema: StandardSchema,
    private readonly prefix: Key,
  ) {
    if (typeof schema?.['~standard']?.validate !== 'function') {
      throw new TypeError('schema must be a Standard Schema, as of zod 3.24 or valibot 1 and later')
    }
  }

  /** Returns the schema's output for a stored value. @throws CassioError CASSIO_INVALID. */
  read(key: Key, stored: unknown): Soon<unknown> {
    return stored === undefined ? undefined : this.parse(key, stored, 'the stored value')
  }

  /**
   * Returns what to store, so that `read` gives the schema's output for `given`. The first choice is
   * the output itself, which keeps generated defaults and lacks stripped fields. If a read would
   * refuse or change it, as after a transform, the choices are the output's fields with the given
   * values, and then `given`. If a read of `given` would generate other defaults, the output's
   * fields are stored beside the given ones, which a transform may have renamed.
   * @throws CassioError CASSIO_INVALID, also if no read could accept the value.
   */
  write(key: Key, value: unknown): Soon<unknown> {
    // A transform may change its input in place, so `given` is a copy that the schema never sees.
    const copy = attempt(
      () => asStored(value),
      () => undefined,
    )
    const given = copy ?? value
    const isExact = copy !== undefined && isDeepStrictEqual(copy, value)
    // The caller may change its value during an async check, so an exact copy replaces the value.
    return andThen(this.parse(key, isExact ? asStored(copy) : value, 'the new value'), (output) => {
      if (isExact && isDeepStrictEqual(output, given)) return given
      const choose = (choice: unknown, otherwise: () => Soon<unknown>) =>
        andThen(this.readsAs(choice, output), (fits) => (fits ? choice : otherwise()))
      const asGiven = () =>
        andThen(this.parse(key, asStored(given), 'once stored, the new value'), () => given)
      // The copy lacks what the schema has read through the getters of a class.
      const withGetters = () =>
        isExact ? asGiven() : choose(withGivenValues(output, value), asGiven)
      const withAllFields = () => choose(withGivenValues(output, given, true), withGetters)
      return choose(output, () =>
        choose(withGivenValues(output, given), () => choose(given, withAllFields)),
      )
    })
  }

  /** Whether a read would return `output` if `value` were stored. */
  private readsAs(value: unknown, output: unknown): Soon<boolean> {
    const compare = (again: SchemaResult<unknown>) =>
      !again.issues &&
      attempt(
        () => isDeepStrictEqual(asStored(again.value), asStored(output)),
        // A transform may return what cannot be stored, such as a RegExp.
        () => isDeepStrictEqual(again.value, output),
      )
    // A transform may throw at its own output.
    return attempt(
      () => andThen(this.schema['~standard'].validate(asStored(value)), compare),
      () => false,
    )
  }

  private parse(key: Key, value: unknown, what: string): Soon<unknown> {
    const refuse = (reason: string, cause: unknown): never => {
      const name = JSON.stringify([this.prefix, key].map((part) => Buffer.from(part)).join(''))
      const message = `${what} of ${name} does not fit the schema: ${reason}`
      const advice = 'Correct the value, or change the schema so that it accepts the value.'
      throw new CassioError('CASSIO_INVALID', message, { advice }, { cause })
    }
    const verdict = attempt<SchemaResult<unknown>>(
      () => this.schema['~standard'].validate(value),
      (error) => {
        // An async check may have called the cluster, and that failure says nothing of the value.
        if (error instanceof CassioError) throw error
        return refuse(`it threw ${error}`, error)
      },
    )
    return andThen(verdict, (result: SchemaResult<unknown>) => {
      if (!result.issues) return result.value
      const shown = result.issues.slice(0, ISSUES_SHOWN_MAX)
      return refuse(shown.map(describeIssue).join('; '), result.issues)
    })
  }
}

/** Like try and catch, for work that may be async. */
function attempt<Value>(work: () => Soon<Value>, onError: (error: unknown) => Value): Soon<Value> {
  try {
    const result = work()
    return isPending(result) ? Promise.resolve<Value>(result).catch(onError) : result
  } catch (error) {
    return onError(error)
  }
}

/** Returns `value` as a read would decode it. An instance of a class becomes a plain object. */
function asStored(value: unknown): unknown {
  const { kind, bytes } = encodeValue(value)
  return decodeValue(kind, bytes)
}

/**
 * Returns the fields of `output` at every depth, with the values of `given` where it has them.
 * @param keepsAll Whether the fields that only `given` has are returned too.
 */
function withGivenValues(output: unknown, given: unknown, keepsAll = false): unknown {
  if (given === undefined) return output
  if (Array.isArray(output) && Array.isArray(given)) {
    return given.map((item, i) => withGivenValues(output[i], item, keepsAll))
  }
  if (output instanceof Set && given instanceof Set) {
    return new Set(withGivenValues([...output], [...given], keepsAll) as unknown[])
  }
  if (output instanceof Map && given instanceof Map) {
    return new Map(
      Array.from(given, ([name, item]) => [
        name,
        withGivenValues(output.get(name), item, keepsAll),
      ]),
    )
  }
  const isRecord = (value: unknown): value is Record<string, unknown> =>
    Object.prototype.toString.call(value) === '[object Object]'
  if (!isRecord(output) || !isRecord(given)) return given
  const names = Object.keys(keepsAll ? { ...output, ...given } : output)
  return Object.fromEntries(
    names.map((name) => [name, withGivenValues(output[name], given[name], keepsAll)]),
  )
}

function describeIssue({ message, path = [] }: SchemaIssue): string {
  const names = Array.from(path, (step) => String(typeof step === 'object' ? step.key : step))
  return names.length === 0 ? message : `${names.join('.')}: ${message}`
}
