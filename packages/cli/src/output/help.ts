import { optionsOf, optionUsage, usageOf, type Verb } from '../verbs/verb'
import type { Style } from './style'

export interface HelpEntry {
  readonly usage: string
  readonly summary: string
}

/** Help is wrapped at this width even on a wider terminal: long lines are hard to read. */
const WIDTH_MAX = 100

/** A page of `help TOPIC`. */
export interface HelpTopic {
  readonly name: string
  readonly entries: readonly (HelpEntry & { readonly name: string })[]
  readonly notes?: string
}

/** Returns a verb's line in a list: its operands, without the options. Pure. */
export function helpEntryOf(verb: Verb): HelpTopic['entries'][number] {
  return { name: verb.name, usage: usageOf(verb).replace(/ \[--.*$/, ''), summary: verb.summary }
}

/** Renders `help`: the first three verbs, then the names by topic. It fits 80 by 24. Pure. */
export function renderHelp(topics: readonly HelpTopic[], { width }: Style): string {
  const names = topics.map(({ name, entries }) => ({
    usage: name,
    summary: entries.map((entry) => entry.name).join(' '),
  }))
  return [
    ...renderEntries(topics[0]!.entries.slice(0, 3), width),
    '',
    'Topics and their verbs:',
    ...renderEntries(names, width),
    '',
    ...wrap(HINTS, Math.min(width, WIDTH_MAX)),
  ].join('\n')
}

const HINTS =
  'Type help VERB or help TOPIC for details, and help all for every topic. ' +
  'Ctrl-R searches the history, Ctrl-C interrupts a verb, Ctrl-D ends the shell.'

/** The text of `help TOPIC`. Pure. */
export function renderTopic({ name, entries, notes }: HelpTopic, { width }: Style): string {
  const more = notes === undefined ? [] : ['', ...wrap(notes, Math.min(width, WIDTH_MAX))]
  return [`${name}:`, ...renderEntries(entries, width), ...more].join('\n')
}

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
