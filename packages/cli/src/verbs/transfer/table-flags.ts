import { invalid } from '@cassiopeia/protocol'
import { FileLayout, SEPARATORS } from '@cassiopeia/transfer'
import type { VerbInput } from '../verb'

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

/** Parses the flags in `LAYOUT_OPTIONS`. A backslash before a comma makes it a part of a name. */
export function layoutOf(input: VerbInput): FileLayout {
  const listOf = (flag: string) =>
    input
      .text(flag)
      ?.split(/(?<!\\),/)
      .map((item) => item.replaceAll('\\,', ',').trim())
  const rename = listOf('rename')?.map((pair): [string, string] => {
    const [, from, to] = /^(.+?)\s*=\s*([^=]+)$/s.exec(pair) ?? []
    if (from !== undefined) return [from, to!]
    throw invalid('--rename needs OLD=NEW, separated by commas: _id=id,title=name')
  })
  const header = input.flag('header') || undefined
  return new FileLayout({ header, null: input.text('null'), omit: listOf('omit'), rename })
}

export function columnsOf(text: string | undefined): string[] | undefined {
  if (text === undefined) return undefined
  const names = text.split(',').map((name) => name.trim())
  if (!names.includes('')) return names
  throw invalid('--columns needs a name for each column, separated by commas: id,name,price')
}
