/** Fits the files of other programs to an import of keys, SQL rows or CQL rows. Pure. */
import { abbreviate, invalid } from '@cassiopeia/protocol'
import type { InputWarnings } from './input-warnings'

/** How MySQL, ClickHouse and PostgreSQL's text format write null. */
const MYSQL_NULL = '\\N'
const NULL_ADVICE = "If \\N means null, add --null '\\N'."

export interface LayoutFlags {
  /** Whether the first row of CSV has names, even if they differ from `--columns`. */
  readonly header?: boolean | undefined
  /** The text of a CSV cell that means null. */
  readonly null?: string | undefined
  readonly omit?: readonly string[] | undefined
  readonly rename?: readonly (readonly [from: string, to: string])[] | undefined
}

/** Applies `--header`, `--null`, `--omit` and `--rename`. */
export class FileLayout {
  /** The new name of each field that a flag names; null if the field is left out. */
  private readonly targets = new Map<string, string | null>()
  /** The names in `targets` that the file has not shown yet. */
  private readonly unseen: Set<string>

  constructor(readonly flags: LayoutFlags = {}) {
    const omitted = (flags.omit ?? []).map((name) => [name, null] as const)
    for (const [from, to] of [...omitted, ...(flags.rename ?? [])]) {
      if (this.targets.has(from)) throw invalid(`--omit and --rename name ${from} twice`)
      this.targets.set(from, to)
    }
    this.unseen = new Set(this.targets.keys())
  }

  /** Returns the first of these flags that was given. */
  given(among = Object.keys(this.flags)): string | undefined {
    return among.find((name) => this.flags[name as keyof LayoutFlags] !== undefined)
  }

  /** @param what Such as `an export`. @throws CassioError CASSIO_INVALID if a flag was given. */
  refuseFor(what: string, among?: (keyof LayoutFlags)[]): void {
    const flag = this.given(among)
    if (flag !== undefined) throw invalid(`--${flag} is not for ${what}`, 'Leave it out.')
  }

  /** Returns a field's new name, or null. Only exact names match, so `_id` is never `id`. */
  nameOf(name: string): string | null {
    const target = this.targets.get(name)
    if (target === undefined) return name
    this.unseen.delete(name)
    return target
  }

  /**
   * Applies `nameOf` to the columns of CSV. Nameless ones are called `column1`, and so on.
   * @throws CassioError CASSIO_INVALID if a flag names a column that the file lacks.
   */
  namesOf(cells: readonly string[], place: string): (string | null)[] {
    const labels = cells.map((cell, at) => cell.trim() || `column${at + 1}`)
    const missing = [...this.targets.keys()].find((name) => !labels.includes(name))
    if (missing !== undefined) {
      throw invalid(
        `${place} has no column ${abbreviate(missing)}`,
        `Give --omit and --rename the file's names: ${labels.slice(0, 50).map(word).join(', ')}.`,
      )
    }
    return labels.map((label, at) => (this.targets.has(label) ? this.nameOf(label) : cells[at]!))
  }

  /** Returns a row of lower-case names with their new names, for `findHeader`. */
  renamed(cells: readonly string[]): string[] {
    const targets = new Map([...this.targets].map(([from, to]) => [from.toLowerCase(), to]))
    return cells.flatMap((cell) => (targets.has(cell) ? (targets.get(cell) ?? []) : cell))
  }

  /** Applies `nameOf` to the fields of a JSON object. Other values are returned unchanged. */
  objectOf(value: unknown, place: string): unknown {
    const isObject = typeof value === 'object' && value !== null && !Array.isArray(value)
    if (this.targets.size === 0 || !isObject) return value
    const fields = new Map<string, unknown>()
    for (const [from, field] of Object.entries(value)) {
      const name = this.nameOf(from)
      if (name === null) continue
      if (fields.has(name)) throw invalid(`${place}: ${name} is given twice`, 'Correct --rename.')
      fields.set(name, field)
    }
    return Object.fromEntries(fields)
  }

  /** Warns of misspelled names. In JSON they show only at the end of the file. */
  noteUnseen(warnings: InputWarnings): void {
    for (const name of this.unseen) {
      warnings.add(`No object has the field ${abbreviate(name)} that --omit or --rename names.`)
    }
  }

  /** Whether a CSV cell without quotes is null. Warns of MySQL's notations that stay text. */
  isNull(cell: string, warnings: InputWarnings): boolean {
    const { null: text } = this.flags
    if (cell === text) return true
    if (text === undefined && cell === MYSQL_NULL) {
      warnings.add(`Cells with \\N were read as text. ${NULL_ADVICE}`)
    } else if (text === MYSQL_NULL && cell.includes('\\')) {
      warnings.add("Backslashes in other cells were kept, although they may be MySQL's escapes.")
    }
    return false
  }

  /** Returns advice for a refused row, if `\N` may be the cause. */
  adviceOnNull(cells: readonly unknown[]): string | undefined {
    return this.flags.null === undefined && cells.includes(MYSQL_NULL) ? NULL_ADVICE : undefined
  }

  /** Returns advice for fields that the table lacks. Its flags include those already given. */
  adviceOnUnknown(names: readonly string[]): string {
    const list = (items: readonly string[]) =>
      word(items.map((item) => item.replaceAll(',', '\\,')).join())
    const { omit = [], rename = [] } = this.flags
    if (rename.some(([, to]) => names.includes(to))) return 'Correct the new name in --rename.'
    const pairs = [...rename, ...names.map((name) => [name, 'COLUMN'])].map((p) => p.join('='))
    return `Use --rename ${list(pairs)}, or --omit ${list([...omit, ...names])}.`
  }
}

/** The layout without any flag. */
export const PLAIN_LAYOUT = new FileLayout()

export const COLUMNS_ADVICE =
  'Or name all columns with --columns, and add --header if the first row has other names.'

/** Returns the warning for a file with `--columns` whose first row does not repeat the names. */
export function readAsValues(place: string): string {
  return `The first row, in ${place}, was read as values, not names. --header skips it.`
}

/** Quotes a text for a shell, if necessary. */
function word(text: string): string {
  return /^[\w,=.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`
}

/**
 * Finds a name as a file spells it, or returns -1. `Created At` and `createdAt` mean `created_at`,
 * unless that is ambiguous. Leading underscores count, so MongoDB's `__v` is not `v`.
 */
export function indexOfName(names: readonly string[], given: string): number {
  const exact = names.indexOf(given)
  if (exact >= 0) return exact
  const bare = given.trim().replace(/^"(.*)"$/, '$1')
  const plain = (name: string) =>
    name
      .normalize()
      .toLowerCase()
      .replace(/[\s-]+/g, '_')
  const joined = (name: string) => plain(name).replace(/(?<=[^_])_(?=[^_])/g, '')
  for (const spell of [plain, joined]) {
    const wanted = spell(bare)
    const alike = names.filter((name) => spell(name) === wanted)
    if (alike.length > 0) return names.indexOf(alike.length === 1 ? alike[0]! : bare)
  }
  return -1
}

/** Returns the sign of an infinity as Python, R, Java or SQLite write it; else undefined. */
export function signOfInfinity(text: string): string | undefined {
  return /^\s*\+?(-?)inf(?:inity)?\s*$/i.exec(text)?.[1]
}
