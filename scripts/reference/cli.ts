import { PassThrough } from 'node:stream'
import type { Command, Option } from 'commander'
import { CONNECT_OPTIONS } from '../../packages/cli/src/commands/login-options'
import { sentenceOf } from '../../packages/cli/src/output/help'
import {
  commandsOf,
  keyOf,
  type NamedCommand,
  notesOf,
} from '../../packages/cli/src/output/man-page'
import { makeIo } from '../../packages/cli/src/process/io'
import { makeProgram } from '../../packages/cli/src/program/program'
import { VERBS } from '../../packages/cli/src/verbs'
import { code, fence, linkTo, page, prose, table } from './markdown'

const CONNECTING = 'Flags for connecting'

const INTRODUCTION = `[The guide](../guides/command-line.md) shows the common tasks. \`--help\` prints the
usual flags of a command. If the command has further flags, \`--help-all\` prints those too.`

/**
 * Returns the reference of `cassio`, made from the objects that print `--help`. Each flag is
 * described once. Later commands with the same flag link to that description.
 */
export function renderCli(): string {
  const program = wholeProgram()
  const all = commandsOf(program)
  const verbs = all.filter(({ name }) => VERBS.some((verb) => verb.name === name))
  const others = all.filter((each) => !verbs.includes(each))
  const ofFirstVerb = flagsOf(verbs[0]!.command)
  const connecting = ofFirstVerb.filter(({ long }) =>
    CONNECT_OPTIONS.some(({ name }) => long === `--${name}`),
  )
  const ofAllVerbs = ofFirstVerb.filter(
    (option) => !connecting.includes(option) && verbs.every(({ command }) => has(command, option)),
  )
  const describedIn = new Map<string, string>()
  const index = (commands: readonly NamedCommand[]) =>
    commands.map(({ name }) => linkTo(`cassio ${name}`, code(name))).join(', ')
  return page('The cassio command', 'the definitions behind `cassio --help`', [
    INTRODUCTION,
    `Commands: ${index(others)}.`,
    `Verbs: ${index(verbs)}.`,
    '## The program',
    flagTable(program.options),
    ...renderNotes(program),
    `## ${CONNECTING}`,
    'If a command has a flag of its own with one of these names, its own meaning applies.',
    flagTable(connecting),
    '## Commands',
    ...others.flatMap((each) => {
      if (!has(each.command, connecting[0]!)) return renderCommand(each, [], describedIn)
      return renderCommand(
        each,
        connecting,
        describedIn,
        `It takes the ${linkTo(CONNECTING, 'flags for connecting')}.`,
      )
    }),
    '## Verbs',
    `Verbs also work in the shell. Each takes the ${linkTo(CONNECTING, 'flags for connecting')}, and these:`,
    flagTable(ofAllVerbs),
    ...verbs.flatMap((each) => renderCommand(each, [...connecting, ...ofAllVerbs], describedIn)),
  ])
}

/** The program defines the flags of all its commands only for the manual page. */
export function wholeProgram(): Command {
  const [input, output, errors] = [new PassThrough(), new PassThrough(), new PassThrough()]
  return makeProgram(['--man-page'], makeIo({ input, output, errors, environment: {} }), () => {})
}

/** The settings of a node have a page of their own, and the introduction has `--help-all`. */
function flagsOf(command: Command): Option[] {
  const isSetting = ({ long, envVar }: Option) =>
    command.name() === 'node' && envVar !== undefined && long !== '--config'
  return command.options.filter((option) => option.long !== '--help-all' && !isSetting(option))
}

function has({ options }: Pick<Command, 'options'>, option: Option): boolean {
  return options.some((each) => keyOf(each) === keyOf(option))
}

/**
 * @param general Flags that the page describes for many commands together.
 * @param describedIn The command under which each flag stands so far. This command's are added.
 */
function renderCommand(
  { name, command }: NamedCommand,
  general: readonly Option[],
  describedIn: Map<string, string>,
  note = name === 'node' ? "It also takes [a node's options](node-options.md)." : '',
): string[] {
  const operands = command.registeredArguments.map((each) => {
    const operand = each.name() + (each.variadic ? '...' : '')
    return each.required ? operand : `[${operand}]`
  })
  const described = command.registeredArguments.filter(({ description }) => description !== '')
  const flags = flagsOf(command).filter((option) => !has({ options: general }, option))
  for (const key of flags.map(keyOf)) if (!describedIn.has(key)) describedIn.set(key, name)
  const flagsIn = (place: string) => flags.filter((each) => describedIn.get(keyOf(each)) === place)
  const earlier = new Set(flags.map((option) => describedIn.get(keyOf(option))!))
  earlier.delete(name)
  const references = [...earlier].map((place) => {
    const names = flagsIn(place).map(({ long }) => code(long!))
    return `As for ${linkTo(`cassio ${place}`, code(place))}: ${names.join(', ')}.`
  })
  const aliases = command.aliases().map(code)
  return [
    `### cassio ${name}`,
    operands.length > 0 ? code([`cassio ${name}`, ...operands].join(' ')) : '',
    prose(command.description() || sentenceOf(command.summary())),
    aliases.length > 0 ? `Also called ${aliases.join(', ')}.` : '',
    table(
      ['argument', 'meaning'],
      described.map((each) => [code(each.name()), prose(each.description)]),
    ),
    flagTable(flagsIn(name)),
    [...references, note].join(' ').trim(),
    ...renderNotes(command),
  ]
}

function flagTable(options: readonly Option[]): string {
  const rows = options.map(({ flags, description, defaultValue, envVar }) => [
    code(flags),
    prose(description) +
      (defaultValue === undefined ? '' : ` (default ${defaultValue})`) +
      (envVar === undefined ? '' : ` (env: ${envVar})`),
  ])
  return table(['flag', 'meaning'], rows)
}

function renderNotes(command: Command): string[] {
  return notesOf(command).flatMap(({ title, body }) =>
    body.startsWith(' ') ? [fence(body.replaceAll(/^ {2}/gm, ''))] : [`${title}: ${prose(body)}`],
  )
}
