/** Ties a test to the advice that it follows. `test/advice.test.ts` looks for these calls. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Turns a quoted sentence into the source of a regular expression. `…` stands for any words. */
export function patternOf(sentence: string): string {
  return sentence.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll('…', '(.+?)')
}

/**
 * Asserts that `shown` has this whole sentence of an advice. The caller must then do what it says.
 * @returns the words for which each `…` stands.
 */
export function heed(sentence: string, shown: string): string[] {
  const pattern = new RegExp(
    `${patternOf(sentence)}${sentence.endsWith('.') ? '(?=\\s|$)' : '$'}`,
    'm',
  )
  expect(shown).toMatch(pattern)
  return pattern.exec(shown)!.slice(1)
}

/** The sections of the page on disasters, by heading. */
export function readDisasters(): Map<string, string> {
  const page = readFileSync(join(__dirname, '../../docs/operating/disasters.md'), 'utf8')
  const sections = page.split(/^## /m).slice(1)
  return new Map(sections.map((section) => [section.split('\n', 1)[0]!, section]))
}

/**
 * Opens a section of the page on disasters. Its nodes 10.0.0.N get the simulated names N.invalid.
 * @returns a function that finds the whole command, or other code, that begins with some words.
 */
export function heedSection(heading: string): (beginning: string) => string {
  const section = readDisasters()
    .get(heading)!
    .replace(/\b10\.0\.0\.(\d+)/g, '$1.invalid')
  return (beginning) => {
    const pattern = new RegExp(`(?:\`|^ *)(${patternOf(beginning)}[^\`#\\n]*)`, 'm')
    expect(section).toMatch(pattern)
    return pattern.exec(section)![1]!.trim()
  }
}
