/**
 * Reads the format of AWS's files `config` and `credentials`. Pure.
 *
 * AWS's library skips what it does not understand, and a skipped `endpoint_url` sends a user's
 * requests to Amazon. So this parser also takes what AWS's command line takes and what editors on
 * Windows write, and it reports the lines that it cannot read.
 *
 * @see https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html
 */

export interface IniLine {
  /** The section's title with single spaces, such as 'profile night'. */
  readonly section: string
  /** In lower case, and like 's3.endpoint_url' if it is nested. Empty if the line is no setting. */
  readonly name: string
  /** The value, or the whole line if it is no setting. */
  readonly text: string
  readonly number: number
}

/** Returns the lines with a value, in their order. It never throws. */
export function parseIni(bytes: Buffer): IniLine[] {
  const found: IniLine[] = []
  let section = ''
  let parent: { readonly name: string; readonly indent: number } | undefined
  for (const [index, whole] of decode(bytes)
    .split(/\r\n?|\n/)
    .entries()) {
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

/** Windows PowerShell writes UTF-16. These files begin with ASCII, unless they have a mark. */
function decode(bytes: Buffer): string {
  const isBigEndian = bytes[0] === 0 || bytes[0] === 0xfe
  if (!isBigEndian && bytes[1] !== 0 && bytes[0] !== 0xff) return bytes.toString()
  const units = Buffer.from(bytes.subarray(0, bytes.length & ~1))
  return (isBigEndian ? units.swap16() : units).toString('utf16le')
}
