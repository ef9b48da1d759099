import { optionsOf, optionUsage, usageOf, type Verb } from '../verbs/verb'
import type { Style } from './style'

export interface HelpEntry {
  readonly usage: string
  readonly summary: string
}

/** Help is wrapped at this width even on a wider terminal: long lines are hard to read. */
const WIDTH_MAX = 100

/** Renders the output of `help`: one entry for each verb (a command such as `get`). Pure. */
export function renderHelp(
  groups: Readonly<Record<string, readonly Verb[]>>,
  builtins: readonly HelpEntry[],
  { width }: Style,
): string {
  const entryOf = (verb: Verb) => {
    const operands = usageOf(verb).replace(/ \[--.*$/, '')
    return { usage: operands, summary: verb.summary }
  }
  const section = (title: string, entries: readonly HelpEntry[]) => {
    return [`${title}:`, ...renderEntries(entries, width), '']
  }
  return [
    ...Object.entries(groups).flatMap(([title, verbs]) => section(title, verbs.map(entryOf))),
    ...section('The shell', builtins),
    ...wrap(HINTS, Math.min(width, WIDTH_MAX)),
  ].join('\n')
}

const HINTS =
  'Type help VERB for details. Quote words with spaces: \'…\' is taken literally, "…" decodes \\n \\" \\\\ \\uNNNN ' +
  'and \\xNN for a byte. Ctrl-C interrupts a command, Ctrl-D ends the shell.'

/** The description of `cassio VERB --help`: what the verb does, then its notes. Pure. */
export function describeVerb({ summary, notes }: Verb): string {
  return [
    sentenceOf(summary),
    ...(notes === undefined ? [] : ['', ...wrap(notes, WIDTH_MAX)]),
  ].join('\n')
}

/** Makes a sentence of a summary, which begins in lower case and has no full stop. */
export function sentenceOf(summary: string): string {
  return `${summary[0]!.toUpperCase()}${summary.slice(1)}.`
}

/** The text of `help VERB`. Pure. */
export function renderVerbHelp(verb: Verb, { width }: Style): string {
  const paragraph = (text: string) => wrap(text, Math.min(width, WIDTH_MAX))
  const options = optionsOf(verb).map((option) => ({
    usage: optionUsage(option),
    summary: option.summary,
  }))
  return [
    ...paragraph(`usage: ${usageOf(verb)}`),
    ...paragraph(sentenceOf(verb.summary)),
    ...(verb.notes === undefined ? [] : ['', ...paragraph(verb.notes)]),
    '',
    'options:',
    ...renderEntries(options, width),
    '',
    'examples:',
    ...verb.examples.map((example) => `  ${example}`),
  ].join('\n')
}

function renderEntries(entries: readonly HelpEntry[], lineWidth: number): string[] {
  const width = Math.max(...entries.map((entry) => entry.usage.length))
  const indent = ' '.repeat(width + 4)
  const summaryWidth = Math.min(lineWidth, WIDTH_MAX) - indent.length
  // If long usages leave too little space beside them, each summary goes below its usage.
  if (summaryWidth < SUMMARY_WIDTH_MIN) {
    return entries.flatMap(({ usage, summary }) => [
      `  ${usage}`,
      ...wrap(summary, lineWidth - 6).map((line) => `      ${line}`),
    ])
  }
  return entries.flatMap(({ usage, summary }) => {
    const [first, ...more] = wrap(summary, summaryWidth)
    return [`  ${usage.padEnd(width)}  ${first}`, ...more.map((line) => indent + line)]
  })
}

const SUMMARY_WIDTH_MIN = 24

/** Wraps text at `width` characters. A word longer than that gets a line of its own. */
export function wrap(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else {
      line = line === '' ? word : `${line} ${word}`
    }
  }
  return [...lines, line]
}
