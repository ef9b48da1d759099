import {
  CONSISTENCY_LEVELS,
  type ConsistencyLevel,
  DEFAULT_KEYSPACE,
  invalid,
  type Keyspace,
  nearest,
  parseConsistencyLevel,
} from '@cassiopeia/protocol'
import {
  type HelpEntry,
  type HelpTopic,
  helpEntryOf,
  renderHelp,
  renderTopic,
  renderVerbHelp,
} from '../output/help'
import type { Style } from '../output/style'
import { renderText } from '../output/value'
import { findVerb, VERB_GROUPS, VERBS } from '../verbs'
import { foreignWord } from './foreign-words'

/** The part of a session that the built-in commands read and change. */
export interface ShellState {
  consistency: ConsistencyLevel | undefined
  /** Undefined for the default keyspace. */
  keyspace: string | undefined
  /** The keyspaces that the client knows of. */
  readonly keyspaces: readonly Keyspace[]
  /** @throws CassioError CASSIO_NO_KEYSPACE, which lists the existing keyspaces. */
  checkKeyspace(name: string, signal: AbortSignal): Promise<void>
  timing: boolean
  readonly interactive: boolean
  readonly style: Style
  write(text: string): void
}

/** A command that affects only the shell, not the cluster. */
export interface Builtin extends HelpEntry {
  readonly name: string
  /** The words that may follow, for completion. */
  readonly choices: (keyspaces: readonly string[]) => readonly string[]
  /** @returns true to end the shell. */
  run(session: ShellState, words: readonly string[], stop: AbortSignal): boolean | Promise<boolean>
}

const quit = (name: string): Builtin => ({
  name,
  usage: name,
  summary: 'end the shell',
  choices: () => [],
  run: () => true,
})

export const BUILTINS: readonly Builtin[] = Object.freeze([
  {
    name: 'consistency',
    usage: 'consistency [LEVEL]',
    summary: 'show or set the consistency level of later verbs',
    choices: () => CONSISTENCY_LEVELS,
    run(session, [level]) {
      if (level !== undefined) session.consistency = parseLevel(level)
      const keyspace = session.keyspaces.find(({ name }) => name === session.keyspace)
      session.write(`${session.consistency ?? keyspace?.level ?? 'QUORUM'}\n`)
      return false
    },
  },
  {
    // `keyspace` is also a verb (a command for the cluster). A line with options runs the verb.
    name: 'keyspace',
    usage: 'keyspace [NAME]',
    summary: 'show or set the keyspace of later verbs on keys',
    choices: (keyspaces) => keyspaces,
    async run(session, [name], stop) {
      // The session has already switched to the keyspace.
      if (name !== undefined) await session.checkKeyspace(name, stop)
      session.write(`${session.keyspace ?? DEFAULT_KEYSPACE}\n`)
      return false
    },
  },
  {
    name: 'timing',
    usage: 'timing [on|off]',
    summary: 'turn the time after each verb on or off',
    choices: () => ['on', 'off'],
    run(session, [state]) {
      if (state !== undefined && state !== 'on' && state !== 'off') {
        throw invalid(`timing must be on or off, not ${JSON.stringify(state)}`)
      }
      if (state !== undefined) session.timing = state === 'on'
      session.write(`${session.timing ? 'on' : 'off'}\n`)
      return false
    },
  },
  {
    name: 'help',
    usage: 'help [VERB|TOPIC]',
    summary: 'list all verbs, or explain a verb or a topic',
    choices: wordsOfHelp,
    run(session, [name]) {
      const { style } = session
      session.write(
        `${name === undefined ? renderHelp(HELP_TOPICS, style) : helpOn(name, style)}\n`,
      )
      return false
    },
  },
  {
    name: 'clear',
    usage: 'clear',
    summary: 'clear the screen',
    choices: () => [],
    run(session) {
      // Moves the cursor home, and clears the screen. @see ECMA-48, 8.3.21 and 8.3.39
      if (session.interactive) session.write('\u001b[H\u001b[2J')
      return false
    },
  },
  quit('quit'),
  quit('exit'),
])

/** The topics of `help`. A group of verbs is named by the first word of its title. */
export const HELP_TOPICS: readonly HelpTopic[] = Object.freeze([
  ...Object.entries(VERB_GROUPS).map(([title, verbs]) => ({
    name: title.split(' ')[0]!.toLowerCase(),
    entries: verbs.map(helpEntryOf),
  })),
  {
    name: 'shell',
    entries: BUILTINS,
    notes:
      'Quote words with spaces: \'…\' is taken literally, "…" decodes \\n \\" \\\\ \\uNNNN and ' +
      '\\xNN for a byte.',
  },
])

function wordsOfHelp(): string[] {
  return [...new Set([...wordsOfShell(), ...HELP_TOPICS.map(({ name }) => name), 'all'])]
}

/** Returns the names of all verbs and built-in commands. */
export function wordsOfShell(): string[] {
  return [...new Set([...VERBS, ...BUILTINS].map((each) => each.name))]
}

function helpOn(name: string, style: Style): string {
  const verb = findVerb(name.toLowerCase())
  const builtin = BUILTINS.find((each) => each.name === name.toLowerCase())
  const topics = HELP_TOPICS.filter((each) => [each.name, 'all'].includes(name.toLowerCase()))
  const texts = [
    ...topics.map((topic) => renderTopic(topic, style)),
    ...(builtin === undefined ? [] : [`usage: ${builtin.usage}\n${builtin.summary}`]),
    ...(verb === undefined ? [] : [renderVerbHelp(verb, style)]),
  ]
  if (texts.length > 0) return texts.join('\n\n')
  throw unknownVerb(name, wordsOfHelp())
}

export function unknownVerb(name: string, known: readonly string[] = wordsOfShell()): Error {
  const foreign = foreignWord(name)
  const near = nearest(name, known)
  const hint = near === undefined ? 'type help for a list of verbs' : `did you mean ${near}?`
  return invalid(
    `unknown verb ${renderText(name)}; ${foreign === undefined ? hint : `cassio has this instead: ${foreign}`}`,
  )
}

function parseLevel(text: string) {
  try {
    return parseConsistencyLevel(text)
  } catch (error) {
    throw invalid((error as Error).message)
  }
}
