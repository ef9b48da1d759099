import type { KeyedRandom } from '@cassiopeia/env'

/**
 * Patterns of Redis commands, each with its weight.
 *
 *     word     is replaced by what the function of this name draws, or else stays
 *     a|b      one of these words
 *     [a b]    in half of the commands
 *     {a b}    repeated
 */
export type Patterns = Readonly<Record<string, number>>

export interface Vocabulary<Word> {
  readonly words: Readonly<Record<string, () => Word | string>>
  /** Draws how often the words in braces are repeated. */
  readonly repeats: () => number
}

const PART = /\[(.*?)\]|\{(.*?)\}|\S+/g

export function pick<Item>(random: KeyedRandom, items: readonly Item[]): Item {
  return items[random.below(items.length)]!
}

export function pickPattern(random: KeyedRandom, patterns: Patterns): string {
  const entries = Object.entries(patterns)
  let left = random.unit() * entries.reduce((sum, [, weight]) => sum + weight, 0)
  for (const [pattern, weight] of entries) {
    left -= weight
    if (left < 0) return pattern
  }
  return entries[0]![0]
}

/** Draws a command of a pattern. */
export function expand<Word>(
  random: KeyedRandom,
  pattern: string,
  vocabulary: Vocabulary<Word>,
): (Word | string)[] {
  return [...pattern.matchAll(PART)].flatMap(([part, optional, repeated]) => {
    const inner = optional ?? repeated
    if (inner !== undefined) {
      const length = optional === undefined ? vocabulary.repeats() : random.below(2)
      return Array.from({ length }).flatMap(() => expand(random, inner, vocabulary))
    }
    const word = pick(random, part.split('|'))
    return [vocabulary.words[word]?.() ?? word]
  })
}
