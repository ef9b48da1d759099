// biome-ignore lint/style/noRestrictedImports: this function is pure.
import { isDeepStrictEqual } from 'node:util'
import { CassioError } from '@cassiopeia/protocol'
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
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] }

/** One reason for which a schema refuses a value. */
export interface SchemaIssue {
  readonly message: string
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
   * Returns what to store, so that `read` gives the schema's output for `given`. That is the output
   * itself, which keeps generated defaults and lacks stripped fields. But if a read would refuse the
   * output or transform it again, it is `given`.
   * @throws CassioError CASSIO_INVALID.
   */
  write(key: Key, given: unknown): Soon<unknown> {
    return andThen(this.parse(key, given, 'the new value'), (output) => {
      if (isDeepStrictEqual(output, given)) return output
      const choose = (again: SchemaResult<unknown>) =>
        !again.issues && isDeepStrictEqual(again.value, output) ? output : given
      // A transform may throw at its own output.
      try {
        const again = this.schema['~standard'].validate(output)
        return isPending(again) ? again.then(choose, () => given) : choose(again)
      } catch {
        return given
      }
    })
  }

  private parse(key: Key, value: unknown, what: string): Soon<unknown> {
    return andThen(this.schema['~standard'].validate(value), (verdict: SchemaResult<unknown>) => {
      if (!verdict.issues) return verdict.value
      const name = JSON.stringify([this.prefix, key].map((part) => Buffer.from(part)).join(''))
      const issues = verdict.issues.slice(0, ISSUES_SHOWN_MAX).map(describeIssue).join('; ')
      const message = `${what} of ${name} does not fit the schema: ${issues}`
      const advice = 'Correct the value, or change the schema so that it accepts the value.'
      throw new CassioError('CASSIO_INVALID', message, { advice }, { cause: verdict.issues })
    })
  }
}

function describeIssue({ message, path = [] }: SchemaIssue): string {
  const names = Array.from(path, (step) => String(typeof step === 'object' ? step.key : step))
  return names.length === 0 ? message : `${names.join('.')}: ${message}`
}
