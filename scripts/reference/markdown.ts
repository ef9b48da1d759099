/** The pieces that generated pages are made of. Each is a block: a paragraph, a table or code. */

/** @param source Where a contributor changes the page's content. */
export function page(title: string, source: string, blocks: readonly string[]): string {
  const notice = `Generated from ${source} by \`npm run reference\`.`
  return `${[`# ${title}`, notice, ...blocks].filter((block) => block !== '').join('\n\n')}\n`
}

/** @returns '' if there are no rows. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return ''
  const cell = (text: string) => text.replaceAll(/\s*\n\s*/g, ' ').replaceAll('|', '\\|')
  const line = (cells: readonly string[]) => `| ${cells.map(cell).join(' | ')} |`
  return [head, head.map(() => '---'), ...rows].map(line).join('\n')
}

export function list(items: readonly string[]): string {
  return items.map((item) => `- ${item.replaceAll(/\n+/g, '\n  ')}`).join('\n')
}

export function code(text: string): string {
  return `\`${text}\``
}

/** The manual's tests run every fence that names a language. */
export function fence(text: string, language = ''): string {
  return `\`\`\`${language}\n${text}\n\`\`\``
}

/** The anchor that GitHub gives a heading. */
function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-')
}

/** Links to a heading of the same page. */
export function linkTo(heading: string, label: string = heading): string {
  return `[${label}](#${anchorOf(heading)})`
}

/** Escapes plain text, such as that of `--help`. Parts between backticks are code already. */
export function prose(text: string): string {
  return text.replaceAll(/`[^`]*`|[\\*<[]/g, (part) => (part.length > 1 ? part : `\\${part}`))
}
