import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from '../integration/processes'

/**
 * The code in the pages of the manual. Comments beside a snippet, which no reader sees, add what a
 * test needs:
 *
 *     <!-- with: const order = { book: 'Momo' } -->          code before the snippet
 *     <!-- then: expect(printed).toEqual(['jiang']) -->      code after it; stands below it
 *     <!-- not run: there is no cluster of Kubernetes -->    types are checked all the same
 */

export const TUTORIAL = 'docs/start.md'

/** The snippets of these pages need each other and real processes: see `tutorial.slow.test.ts`. */
export const FOLLOWED_PAGES: readonly string[] = ['README.md', TUTORIAL]

export type Language = 'ts' | 'sh' | 'html' | 'json' | 'yaml'

export interface Snippet {
  readonly page: string
  /** The line of its fence, from 1. */
  readonly line: number
  readonly language: Language
  /** With what comes before and after it, on the lines that these have in the page. */
  readonly code: string
  readonly notRun: string | undefined
}

const LANGUAGES: Readonly<Record<string, Language>> = {
  ts: 'ts',
  js: 'ts',
  sh: 'sh',
  html: 'html',
  json: 'json',
  yaml: 'yaml',
}

const NOT_CODE = ['', 'text', 'mermaid', 'liquid']

/** A comment of ours, or a fence with all that is in it. */
const PART =
  /^ *<!-- (?<kind>with|then|not run):(?<note>[\s\S]*?)\s*-->$|^ *```(?<language>\w*)\n(?<code>[\s\S]*?)^ *```$/gm

/** Leaves out the changelog, which describes the past. */
export function pages(): string[] {
  const parts = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })
  const folders = ['.', 'bench', 'examples']
  const projects = ['packages', 'examples'].flatMap((parent) =>
    readdirSync(join(ROOT, parent), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => join(parent, name)),
  )
  return [...folders, ...projects]
    .flatMap((folder) => readdirSync(join(ROOT, folder)).map((name) => join(folder, name)))
    .concat(parts.sort().map((path) => join('docs', path)))
    .filter((path) => path.endsWith('.md') && path !== 'CHANGELOG.md')
}

export function snippetsOf(page: string): Snippet[] {
  return parseSnippets(page, readFileSync(join(ROOT, page), 'utf8').replaceAll('\r\n', '\n'))
}

/** @throws Error naming the line of a comment without its snippet, or of an unknown language. */
export function parseSnippets(page: string, text: string): Snippet[] {
  const snippets: Snippet[] = []
  let before = ''
  let notRun: string | undefined
  for (const match of text.matchAll(PART)) {
    const { kind, note = '', language = '', code = '' } = match.groups!
    const line = text.slice(0, match.index).split('\n').length
    if (kind === 'with') {
      before = onLine(before, line, note)
    } else if (kind === 'not run') {
      notRun = note.trim()
    } else if (kind === 'then') {
      const last = snippets.pop()
      if (last === undefined) throw new Error(`${page}:${line}: there is no snippet above`)
      snippets.push({ ...last, code: onLine(last.code, line, note) })
    } else {
      const known = languageOf(language, code)
      // A diagram, a template, or what a program prints.
      if (NOT_CODE.includes(language) && known === undefined) continue
      // Code in another language needs a reason why it is not run.
      if (known === undefined && notRun !== undefined) {
        notRun = undefined
        continue
      }
      if (known === undefined) throw new Error(`${page}:${line}: no test knows ${language}`)
      const commands = code.replaceAll(/^(?:\$ (.*)|.*)$/gm, '$1')
      const own = isTranscript(code) ? commands : code
      snippets.push({ page, line, language: known, code: onLine(before, line + 1, own), notRun })
      before = ''
      notRun = undefined
    }
  }
  const unknown = /^ *<!-- (?!(with|then|not run):).*/m.exec(text)?.[0]
  if (unknown !== undefined) throw new Error(`${page}: no test knows this comment: ${unknown}`)
  if (before + (notRun ?? '') !== '')
    throw new Error(`${page}: no snippet follows the last comment`)
  return snippets
}

/** Has commands behind a prompt, and what they print. */
function isTranscript(code: string): boolean {
  return /^\$ /m.test(code)
}

function languageOf(name: string, code: string): Language | undefined {
  return name === '' && isTranscript(code) ? 'sh' : LANGUAGES[name]
}

/** Adds a part to a text so that it begins on this line. */
function onLine(text: string, line: number, part: string): string {
  return text + '\n'.repeat(line - text.split('\n').length) + part
}
