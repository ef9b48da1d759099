import { abbreviate } from '@cassiopeia/protocol'

interface Found {
  count: number
  readonly first: string
}

/** Collects warnings about suspicious input, with a count and the first location of each. */
export class InputWarnings {
  private spacedKeys: Found | undefined
  private shortRows: Found | undefined
  private readonly others = new Set<string>()

  /** Records a key that begins or ends with a space. @param location Such as `line 3`. */
  spacedKey(key: string, location: string): void {
    this.spacedKeys = counted(this.spacedKeys, () => `${location}, ${abbreviate(key)}`)
  }

  /** Records a row that has fewer cells than there are columns. */
  shortRow(location: string): void {
    this.shortRows = counted(this.shortRows, () => location)
  }

  /** Records that lines above the column names were skipped. `title` is the first of them. */
  skippedTitle(lines: number, title: string): void {
    const which = lines === 1 ? 'Line 1 was' : `Lines 1 to ${lines} were`
    const begin = abbreviate(title.replace(/[,;\t|]+$/, ''))
    this.add(`${which} skipped (${begin}), as the column names are in line ${lines + 1}.`)
  }

  removedApostrophes(): void {
    this.add('Apostrophes that keep texts from becoming formulas were removed.')
  }

  /** @param remark A whole sentence, reported once however often it is added. */
  add(remark: string): void {
    this.others.add(remark)
  }

  remarks(): string[] {
    const { spacedKeys, shortRows } = this
    const remarks = [...this.others]
    if (spacedKeys !== undefined) {
      remarks.push(
        `${countPhrase(spacedKeys, 'key begins or ends', 'keys begin or end')} with a space, the first in ` +
          `${spacedKeys.first}. Such a key is found only if the space is typed, too. --trim removes these spaces.`,
      )
    }
    if (shortRows !== undefined) {
      remarks.push(
        `${countPhrase(shortRows, 'row has', 'rows have')} fewer cells than there are columns, the first in ` +
          `${shortRows.first}. The missing cells were read as empty.`,
      )
    }
    return remarks
  }
}

function counted(found: Found | undefined, first: () => string): Found {
  if (found === undefined) return { count: 1, first: first() }
  found.count += 1
  return found
}

function countPhrase({ count }: Found, one: string, many: string): string {
  return count === 1 ? `1 ${one}` : `${count.toLocaleString('en')} ${many}`
}
