import { CassioError, isObject } from '@cassiopeia/protocol'
import { quoted } from '../catalog/records'
import { notOffered } from '../http/exchange'

/** Reads the JSON bodies of Consul's clients by the rules of Go's JSON decoder. Pure. */

/** The fields of a JSON object, keyed by their names in lower case and without underscores. */
export type Fields = Readonly<Record<string, unknown>>

/** Returns an object's fields, without the unset ones: null, '', 0, false or empty. */
export function fieldsOf(value: unknown, what: string): Fields {
  if (!isObject(value)) throw new CassioError('CASSIO_INVALID', `${what} must be a JSON object`)
  const entries = Object.entries(value).filter(
    ([, each]) => Boolean(each) && !(typeof each === 'object' && Object.keys(each!).length === 0),
  )
  return Object.fromEntries(entries.map(([name, each]) => [normalizeName(name), each]))
}

/**
 * Finds the fields that the caller would silently ignore.
 * @param known The names that the caller reads, separated by spaces.
 * @param unoffered Names of unsupported fields that must not be ignored, separated by spaces.
 * @returns a message for each unknown field.
 * @throws HttpError 501 if a field in `unoffered` is set.
 */
export function strayFields(fields: Fields, known: string, unoffered = ''): string[] {
  const given = Object.entries(fields).filter(([, value]) => !isBlank(value))
  const { namespace = 'default', partition = 'default', ...rest } = Object.fromEntries(given)
  if (namespace !== 'default' || partition !== 'default') {
    throw notOffered('namespaces or partitions')
  }
  const refused = unoffered
    .split(' ')
    .find((name) => name && Object.hasOwn(rest, normalizeName(name)))
  if (refused !== undefined) throw notOffered(`the field ${refused}`)
  const names = known.split(' ').map(normalizeName)
  return Object.keys(rest)
    .filter((name) => !names.includes(name))
    .map((name) => `unknown field ${quoted(name)}`)
}

/** Whether a value is an object whose fields are all unset, such as `{ Native: false }`. */
export function isBlank(value: unknown): boolean {
  return isObject(value) && Object.keys(fieldsOf(value, '')).length === 0
}

/**
 * Converts a Go duration, which is text with a unit or a number of nanoseconds, to text.
 * @returns undefined for a duration of 0, which stands for the default.
 */
export function durationText(value: unknown): string | undefined {
  const text = typeof value === 'number' ? `${Math.ceil(value / 1e6)}ms` : textOf(value ?? 0)
  return /^0+(\.0+)?[a-z]*$/.test(text) ? undefined : text
}

function normalizeName(name: string): string {
  return name.replaceAll('_', '').toLowerCase()
}

/** Converts any JSON value to text. `String` would throw for an object with a field `toString`. */
export function textOf(value: unknown): string {
  return typeof value === 'object' ? JSON.stringify(value) : String(value)
}
