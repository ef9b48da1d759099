/** The name that is most like a mistyped `text`; undefined if none is similar. */
export function nearest(text: string, names: readonly string[]): string | undefined {
  const typed = text.toLowerCase()
  const allowed = typed.length <= 3 ? 1 : 2
  let best: string | undefined
  let bestDistance = allowed + 1
  for (const name of names) {
    const distance = editDistance(typed, name.toLowerCase())
    if (distance < bestDistance) {
      best = name
      bestDistance = distance
    }
  }
  // If no name is similar, accept a prefix: `con` for `consistency`, or `delete` for `del`.
  const isAbbreviated = (name: string) => typed.length > 1 && isEitherAPrefix(name, typed)
  return best ?? withSameWords(text, names) ?? names.find(isAbbreviated)
}

/** The name that has the words of `text` in any order: `valueBytesMax` for `max-value-bytes`. */
export function withSameWords(text: string, names: readonly string[]): string | undefined {
  const words = sortedWords(text)
  return names.find((name) => sortedWords(name) === words)
}

function sortedWords(name: string): string {
  const words = name.split(/[-_]|(?<=[a-z])(?=[A-Z])/)
  return words
    .map((word) => word.toLowerCase())
    .sort()
    .join(' ')
}

/** The fewest insertions, deletions, replacements and adjacent swaps that turn `a` into `b`. */
function editDistance(a: string, b: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i += 1) {
    const row = [i]
    for (let j = 1; j <= b.length; j += 1) {
      const changed = last[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1)
      let distance = Math.min(changed, last[j]! + 1, row[j - 1]! + 1)
      const swapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
      if (swapped) distance = Math.min(distance, beforeLast[j - 2]! + 1)
      row.push(distance)
    }
    beforeLast = last
    last = row
  }
  return last[b.length]!
}

function isEitherAPrefix(name: string, typed: string): boolean {
  return name.toLowerCase().startsWith(typed) || (name.length > 2 && typed.startsWith(name))
}
