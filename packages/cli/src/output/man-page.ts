import type { EventEmitter } from 'node:events'
import type { Command, Option } from 'commander'
import { SERVICE_SETTINGS } from '../settings/service-settings'
import { sentenceOf } from './help'

/**
 * Renders the manual page cassio(1) from the same objects as the help texts. Pure.
 *
 * @see groff_man(7)
 */
export function renderManPage(program: Command): string {
  const commands = commandsOf(program)
  const shared = sharedOptions(commands)
  return [
    `.TH ${program.name().toUpperCase()} 1 "" "Cassiopeia ${program.version()}" "User Commands"`,
    // Turn off hyphenation, which would split variable names, and justification.
    '.nh',
    '.ad l',
    '.SH NAME',
    `${program.name()} \\- run nodes of the Cassiopeia database, and read and write its data`,
    '.SH SYNOPSIS',
    ...commands.flatMap((each) => ['.br', renderUsage(each)]),
    '.SH DESCRIPTION',
    ...renderText(program.description()),
    '.SH COMMANDS',
    ...commands.flatMap((each) => renderCommand(each, shared)),
    '.SH OPTIONS OF MANY COMMANDS',
    ...[...shared.values()].flatMap(renderOption),
    ...notesOf(program).flatMap(({ title, body }) => [
      `.SH ${troff(title.toUpperCase())}`,
      ...renderNote(body),
    ]),
    '.SH FILES',
    ...FILES.flatMap(([path, content]) => ['.TP', `.I ${troff(path)}`, content]),
    '',
  ].join('\n')
}

/** Paths that the system packages use. */
const FILES = [
  [SERVICE_SETTINGS, 'settings of the node that runs as a service'],
  ['/etc/cassiopeia/secret', 'the secret that all nodes and clients of a cluster share'],
  ['/var/lib/cassiopeia', 'data of that node'],
] as const

export interface NamedCommand {
  /** The full name, such as `cluster start`. */
  readonly name: string
  readonly command: Command
}

/** All commands that can be run, without groups such as `cluster`. */
export function commandsOf(command: Command, above = ''): NamedCommand[] {
  return command.commands.flatMap((child) => {
    const name = above + child.name()
    const isGroup = child.commands.length > 0 && child.options.length === 0
    return [...(isGroup ? [] : [{ name, command: child }]), ...commandsOf(child, `${name} `)]
  })
}

/** Finds the options shared by over a third of the commands. The page describes these once. */
function sharedOptions(commands: readonly NamedCommand[]): Map<string, Option> {
  const all = commands.flatMap(({ command }) => command.options)
  const often = all.filter((option) => {
    const count = all.filter((other) => keyOf(other) === keyOf(option)).length
    return count > commands.length / 3
  })
  return new Map(often.map((option) => [keyOf(option), option]))
}

export function keyOf({ flags, description }: Option): string {
  return `${flags} ${description.toLowerCase().replace(/\.$/, '')}`
}

function renderCommand(
  { name, command }: NamedCommand,
  shared: ReadonlyMap<string, Option>,
): string[] {
  const [own, others] = [false, true].map((isShared) =>
    command.options.filter((option) => shared.has(keyOf(option)) === isShared),
  ) as [Option[], Option[]]
  const also = others.map(({ flags }) => bold(flags.replace(/ .*/, ''))).join(', ')
  return [
    `.SS ${troff([name, ...command.aliases()].join(', '))}`,
    ...renderDescription(command),
    ...own.flatMap(renderOption),
    ...(also === '' ? [] : ['.PP', `And ${also}: see below.`]),
    ...notesOf(command).flatMap(({ title, body }) => [
      '.PP',
      `${bold(title)}:`,
      ...renderNote(body),
    ]),
  ]
}

function renderDescription(command: Command): string[] {
  return renderText(command.description() || sentenceOf(command.summary()))
}

function renderUsage({ name, command }: NamedCommand): string {
  const operands = command.registeredArguments.map((each) => {
    const operand = italic(each.name()) + (each.variadic ? '...' : '')
    return each.required ? operand : `[${operand}]`
  })
  return [bold(`cassio ${name}`), '[options]', ...operands].join(' ')
}

function renderOption({ flags, description, defaultValue, envVar }: Option): string[] {
  const [, names = flags, value] = /^([^<]*[^< ])(?: <(.*)>)?$/.exec(flags) ?? []
  const notes = [
    ...(defaultValue === undefined ? [] : [`default: ${defaultValue}`]),
    ...(envVar === undefined ? [] : [`env: ${envVar}`]),
  ]
  return [
    '.TP',
    bold(names) + (value === undefined ? '' : ` ${italic(value)}`),
    troff(notes.length === 0 ? description : `${description} (${notes.join(', ')})`),
  ]
}

export interface Note {
  readonly title: string
  /** A body that begins with a space is shown as code. */
  readonly body: string
}

/** Returns the paragraphs that help prints below the options. A leading `Title:` is the title. */
export function notesOf(command: Command): Note[] {
  let text = ''
  const write = (part: string) => {
    text += part
  }
  // Capture the text by emitting `afterHelp`, as the commander library does when it prints help.
  const events = command as unknown as EventEmitter
  events.emit('afterHelp', { command, error: false, write })
  const parts = text.split(/\n\s*\n/).map((part) => part.replace(/^\n+|\s+$/g, ''))
  return parts.filter(Boolean).map((part) => {
    const [, title = 'Notes', body = part] = /^([A-Z][\w ]*):\s([\s\S]*)$/.exec(part) ?? []
    return { title, body }
  })
}

function renderNote(body: string): string[] {
  return body.startsWith(' ') ? renderCode(body) : [troff(body)]
}

function renderCode(text: string): string[] {
  const lines = text.split('\n').map((line) => troff(line.replace(/^ {2}/, '')))
  return ['.PP', '.nf', ...lines, '.fi']
}

function renderText(text: string): string[] {
  return text.split(/\n\s*\n/).flatMap((paragraph) => ['.PP', troff(paragraph)])
}

function bold(text: string): string {
  return `\\fB${troff(text)}\\fR`
}

function italic(text: string): string {
  return `\\fI${troff(text)}\\fR`
}

/** Escapes text for troff, so that hyphens stay ASCII and no line is read as a troff command. */
function troff(text: string): string {
  return text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^(?=[.'])/gm, '\\&')
}
