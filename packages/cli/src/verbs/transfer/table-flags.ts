import { invalid } from '@cassiopeia/protocol'
import { SEPARATORS } from '@cassiopeia/transfer'

/**
 * Parses `--separator`.
 * @throws CassioError CASSIO_INVALID for anything but a single character or a known name.
 */
export function separatorOf(text: string | undefined): string | undefined {
  if (text === undefined || text.length === 1) return text
  const named = (SEPARATORS as Readonly<Record<string, string>>)[text.toLowerCase()]
  if (named !== undefined) return named
  throw invalid(
    `--separator must be one character, or one of ${Object.keys(SEPARATORS).join(', ')}`,
  )
}

export function columnsOf(text: string | undefined): string[] | undefined {
  if (text === undefined) return undefined
  const names = text.split(',').map((name) => name.trim())
  if (!names.includes('')) return names
  throw invalid('--columns needs a name for each column, separated by commas: id,name,price')
}
