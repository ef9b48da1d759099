import { invalid } from './open-input'

/**
 * Corrects cells with quotes that violate RFC 4180, as written by programs that put quotes around
 * text without doubling those inside. The parser returns such a cell as it is in the file, with its
 * outer quotes. Pure.
 *
 * @param raw The row as it is in the file.
 * @param separator The character between cells.
 * @throws CassioError CASSIO_INVALID when the end of a cell is ambiguous.
 */
export function withoutStrayQuotes(
  cells: readonly string[],
  raw: string,
  separator: string,
  location: string,
): readonly string[] {
  const isStray = cells.map((cell) => cell.trimStart().startsWith('"') && !isQuoted(cell, raw))
  if (!isStray.includes(true)) return cells
  return cells.map((cell, i) => {
    if (!isStray[i]) {
      // The cell may be the end of the one before, as in `"5" nail, 7" pipe"`.
      if (!cell.endsWith('"') || isQuoted(cell, raw)) return cell
      throw unclear(location)
    }
    const whole = cell.trimEnd()
    if (whole.length < 2 || !whole.startsWith('"') || !whole.endsWith('"')) throw unclear(location)
    const inner = whole.slice(1, -1)
    // Only spaces follow the last quote.
    if (isQuoted(inner, raw)) return inner
    if (inner.includes(separator) || /[\r\n]/.test(inner)) throw unclear(location)
    return inner
  })
}

/** Whether the file has this cell in quotes, with those inside doubled. */
function isQuoted(cell: string, raw: string): boolean {
  return raw.includes(`"${cell.replaceAll('"', '""')}"`)
}

function unclear(location: string): Error {
  return invalid(
    `${location} has quotes inside a quoted value, or a space before the opening quote`,
    'Double the quotes inside values. --trim ignores spaces around values.',
  )
}
