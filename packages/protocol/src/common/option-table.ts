import { CassioError } from './errors'
import { nearest } from './nearest'

/** One option: its type, limits, default and meaning. */
export type OptionRow = {
  readonly doc: string
} & (
  | { readonly type: 'text'; readonly default?: string; readonly optional?: boolean }
  | { readonly type: 'texts'; readonly default?: readonly string[]; readonly optional?: boolean }
  | { readonly type: 'function'; readonly optional?: boolean }
  | { readonly type: 'object'; readonly optional?: boolean }
  | {
      readonly type: 'flag'
      readonly default: boolean
      /** If the option also accepts a whole number of at least 1: what that number means. */
      readonly number?: string
    }
  | { readonly type: 'choice'; readonly default: string; readonly choices: readonly string[] }
  | {
      readonly type: 'integer'
      readonly default: number
      readonly min: number
      readonly max: number
    }
)

export type OptionTable<Options> = { readonly [Name in keyof Options]-?: OptionRow }

/**
 * Fills in defaults and checks all values. Unknown names are violations too.
 * @param what The name of the thing for the error message, such as 'store'.
 * @param check Finds violations that concern several options. It also gets values that have failed
 *   their own check.
 * @throws CassioError CASSIO_CONFIG, which names all violations at once.
 */
export function parseOptionTable<Options extends object, Settings>(
  table: OptionTable<Options>,
  options: Options,
  what: string,
  check?: (settings: Settings) => readonly string[],
): Settings {
  if (Object.hasOwn(options, 0))
    throw wrongOptions(what, ['expected an object, not text or a list'])
  const rows = table as Readonly<Record<string, OptionRow>>
  const given = options as Readonly<Record<string, unknown>>
  const violations = Object.keys(given)
    .filter((name) => !Object.hasOwn(rows, name))
    .map((name) => {
      const meant = nearest(name, Object.keys(rows))
      return `${name} is not an option of a ${what}${meant ? ` (did you mean ${meant}?)` : ''}`
    })
  const settings: Record<string, unknown> = {}
  for (const [name, row] of Object.entries(rows)) {
    const value = given[name] ?? ('default' in row ? row.default : undefined)
    const violation = violationOf(row, value)
    if (violation !== undefined) violations.push(`${name} ${violation}`)
    settings[name] = value
  }
  if (check !== undefined) violations.push(...check(settings as Settings))
  if (violations.length > 0) throw wrongOptions(what, violations)
  return settings as Settings
}

/** The error for wrong options, worded as `parseOptionTable` does. */
export function wrongOptions(what: string, violations: readonly string[]): CassioError {
  return new CassioError('CASSIO_CONFIG', `wrong ${what} options: ${violations.join('; ')}`)
}

function violationOf(row: OptionRow, value: unknown): string | undefined {
  if (value === undefined && 'optional' in row && row.optional) return undefined
  switch (row.type) {
    case 'text':
      return typeof value === 'string' && value !== '' ? undefined : 'must be a non-empty text'
    case 'texts':
      return isTexts(value) ? undefined : 'must be a list of one or more non-empty texts'
    case 'function':
      return typeof value === 'function' ? undefined : 'must be a function'
    case 'object':
      return typeof value === 'object' && value !== null ? undefined : 'must be an object'
    case 'flag':
      if (row.number !== undefined && Number.isSafeInteger(value) && Number(value) > 0)
        return undefined
      if (typeof value === 'boolean') return undefined
      return row.number === undefined ? 'must be true or false' : 'must be true, false or a number'
    case 'choice':
      return row.choices.includes(value as string)
        ? undefined
        : `must be one of ${row.choices.join(', ')}, not ${shown(value)}`
    case 'integer':
      return Number.isInteger(value) && Number(value) >= row.min && Number(value) <= row.max
        ? undefined
        : `must be an integer from ${row.min} to ${row.max}, not ${shown(value)}`
  }
}

/** Formats a value for a message. Objects are not converted, because `String` may throw. */
function shown(value: unknown): string {
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}

function isTexts(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.length > 0 &&
    value.every((each) => typeof each === 'string' && each !== '')
  )
}
