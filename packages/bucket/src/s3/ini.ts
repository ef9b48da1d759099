/**
 * Parses the format of AWS's files `config` and `credentials`. Pure.
 *
 * AWS's SDK skips lines that it does not understand, and a skipped `endpoint_url` sends a user's
 * requests to Amazon. So this parser also accepts what the AWS CLI accepts and what editors on
 * Windows write, and it reports the lines that it cannot parse.
 *
 * @see https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html
 */

export interface IniLine {
  /** The section's title with single spaces, such as 'profile night'. */
  readonly section: string
  /** The setting's name in lower case: 's3.endpoint_url' if nested, '' if the line is invalid. */
  readonly name: string
  /** The setting's value, or the whole line if the line is invalid. */
  readonly text: string
  readonly number: number
}

/** Returns the lines that have a value, including invalid lines, in order. It never throws. */
export function parseIni(file: string): IniLine[] {
  const found: IniLine[] = []
  let section = ''
  let parent: { readonly name: string; readonly indent: number } | undefined
  for (const [index, whole] of file.split(/\r\n?|\n/).entries()) {
    const line = whole.replace(/(^|\s|(?<=\]))[#;].*/s, '').trim()
    if (line === '') continue
    if (line.startsWith('[') && line.endsWith(']')) {
      section = line.slice(1, -1).replace(/["']/g, '').trim().replace(/\s+/g, ' ')
      parent = undefined
      continue
    }
    const indent = whole.length - whole.trimStart().length
    if (parent !== undefined && indent <= parent.indent) parent = undefined
    const [, key = '', value = line] = /^([\w.-]+)\s*(?:=|:(?!\/\/))\s*(.*)$/s.exec(line) ?? []
    const own = key.toLowerCase().replaceAll('-', '_')
    const name = own !== '' && parent !== undefined ? `${parent.name}.${own}` : own
    const text = value.replace(/^(["'])(.*)\1$/, '$2')
    if (text === '') parent ??= { name, indent }
    else found.push({ section, name, text, number: index + 1 })
  }
  return found
}
