// biome-ignore lint/style/noRestrictedImports: this function is pure.
import { isDeepStrictEqual } from 'node:util'
import { CassioError, decodeValue, encodeValue } from '@cassiopeia/protocol'
import type { Key } from '../keys/keys'
import { type Origin, type Restoration, StoredParts } from './stored-parts'
import { inputWhereConverted } from './value-parts'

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

/** What a read returns for a value that was stored in place of the schema's output. */
type Reading = 'same' | 'changed' | 'refused'

/** A value that was read in order to be changed. */
export interface Basis {
  /** The schema's output. */
  readonly value: unknown
  /** A copy of that output. Absent if it is the stored value itself, or cannot be stored. */
  readonly copy?: unknown
  readonly origin?: Origin
}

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

  /** Like `read`, and notes in `parts` what a later `write` needs to keep the rest of the value. */
  readToChange(key: Key, stored: unknown, parts: StoredParts): Soon<Basis> {
    if (stored === undefined) return { value: undefined }
    // A transform may change its input in place, so the schema gets a copy.
    return andThen(this.read(key, asStored(stored)), (value) => {
      const copy = isDeepStrictEqual(value, stored) ? undefined : copyOf(value)
      return { value, copy, origin: parts.note(stored, value) }
    })
  }

  /**
   * Returns what to store, so that `read` gives the schema's output for `value`. That is the output
   * itself, with its defaults and without stripped fields.
   *
   * A schema must not change its own output. Otherwise its transform would apply again whenever a
   * program writes back what it has read. A schema may refuse its output, as one does that converts
   * text to a Date. The converted parts are then stored as they were given.
   * @param basis The value that this one was made from. Its unchanged and unknown parts are kept.
   * @throws CassioError CASSIO_INVALID.
   */
  write(key: Key, value: unknown, basis?: Basis, parts = new StoredParts()): Soon<unknown> {
    // The schema or the caller may change `value` in place, so `given` is a copy that neither sees.
    const copy = copyOf(value)
    const given = copy ?? value
    const isExact = copy !== undefined && isDeepStrictEqual(copy, value)
    parts.follow(value, given)
    return andThen(this.parse(key, isExact ? asStored(copy) : value, 'the new value'), (output) => {
      const isAsGiven = isExact && isDeepStrictEqual(output, given)
      return andThen(isAsGiven ? given : this.storable(key, given, output), (fresh) => {
        if (!parts.differsFromStored) return fresh
        const seen = basis?.copy
        return andThen(seen === undefined ? 'same' : this.reading(seen, seen), (reading) => {
          if (reading === 'changed') throw this.unstable(key)
          const box = [asStored(fresh)]
          const kept = parts.restorations(basis?.origin, given, box)
          if (kept === undefined) throw this.ambiguous(key)
          return andThen(this.restore(key, box, kept, output), () => box[0])
        })
      })
    })
  }

  /** Returns a value that is read back as `output`. */
  private storable(key: Key, given: unknown, output: unknown): Soon<unknown> {
    const converted = (withDefaults: boolean, otherwise: (form: unknown) => Soon<unknown>) => {
      const form = inputWhereConverted(output, given, withDefaults)
      return andThen(this.reading(form, output), (is) => (is === 'same' ? form : otherwise(form)))
    }
    const refuse = (form: unknown) =>
      andThen(this.parse(key, asStored(form), 'once stored, the new value'), () => {
        throw this.unstable(key)
      })
    return andThen(this.reading(output, output), (reading) => {
      if (reading === 'same') return output
      if (reading === 'changed') throw this.unstable(key)
      // A default that has been converted is refused too. Each read then supplies it again.
      return converted(true, () => converted(false, refuse))
    })
  }

  /**
   * Puts stored parts back into `box[0]`. A part that would change what a read returns is left out:
   * the schema knows it, as one does that has renamed a field.
   */
  private restore(key: Key, box: unknown[], parts: Restoration[], output: unknown): Soon<void> {
    if (parts.length === 0) return
    const undos = parts.map((apply) => apply())
    return andThen(this.validate(key, asStored(box[0]), 'the new value'), (result) => {
      if (readingOf(result, output) === 'same') return
      for (const undo of undos) undo()
      if (parts.length === 1) return
      const half = Math.floor(parts.length / 2)
      return andThen(this.restore(key, box, parts.slice(0, half), output), () =>
        this.restore(key, box, parts.slice(half), output),
      )
    })
  }

  /** Compares `output` with what a read would return if `value` were stored. */
  private reading(value: unknown, output: unknown): Soon<Reading> {
    return attempt(
      () =>
        andThen(this.schema['~standard'].validate(asStored(value)), (result) =>
          readingOf(result, output),
        ),
      (error) => {
        if (error instanceof CassioError) throw error
        // The value cannot be stored, or a transform throws at its own output.
        return 'refused'
      },
    )
  }

  private parse(key: Key, value: unknown, what: string): Soon<unknown> {
    return andThen(this.validate(key, value, what), (result) => {
      if (!result.issues) return result.value
      const shown = result.issues.slice(0, ISSUES_SHOWN_MAX)
      throw this.misfit(key, what, shown.map(describeIssue).join('; '), result.issues)
    })
  }

  private validate(key: Key, value: unknown, what: string): Soon<SchemaResult<unknown>> {
    return attempt<SchemaResult<unknown>>(
      () => this.schema['~standard'].validate(value),
      (error) => {
        // An async check may have called the cluster, and that failure says nothing of the value.
        if (error instanceof CassioError) throw error
        throw this.misfit(key, what, `it threw ${error}`, error)
      },
    )
  }

  private misfit(key: Key, what: string, reason: string, cause: unknown): CassioError {
    const message = `${what} of ${this.nameOf(key)} does not fit the schema: ${reason}`
    const advice = what.startsWith('once stored')
      ? 'Let the schema accept its own output as plain data, or transform values outside of it.'
      : 'Correct the value, or change the schema so that it accepts the value.'
    return new CassioError('CASSIO_INVALID', message, { advice }, { cause })
  }

  private unstable(key: Key): CassioError {
    const message = `${this.nameOf(key)} cannot be written: the schema changes its own output`
    const advice = 'Move the transform out of the schema, and apply it before you write.'
    return new CassioError('CASSIO_INVALID', message, { advice })
  }

  private ambiguous(key: Key): CassioError {
    const message =
      `${this.nameOf(key)} cannot be written: items of a list have fields that the schema does ` +
      'not know, and it is unclear which new items they belong to'
    const advice =
      'Change the items in place, or remove and add items in separate updates. ' +
      'To give up those fields, replace the value with set.'
    return new CassioError('CASSIO_INVALID', message, { advice })
  }

  private nameOf(key: Key): string {
    return JSON.stringify([this.prefix, key].map((part) => Buffer.from(part)).join(''))
  }
}

function readingOf(result: SchemaResult<unknown>, output: unknown): Reading {
  if (result.issues) return 'refused'
  // A transform may return what cannot be stored, such as a RegExp.
  const [read, wanted] = [result.value, output].map((value) => copyOf(value) ?? value)
  return isDeepStrictEqual(read, wanted) ? 'same' : 'changed'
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

/** Like `asStored`, but undefined for a value that cannot be stored. */
function copyOf(value: unknown): unknown {
  return attempt(
    () => asStored(value),
    () => undefined,
  )
}

function describeIssue({ message, path = [] }: SchemaIssue): string {
  const names = Array.from(path, (step) => String(typeof step === 'object' ? step.key : step))
  return names.length === 0 ? message : `${names.join('.')}: ${message}`
}
