import {
  CassioError,
  formatAddress,
  formatLabels,
  isObject,
  LANE_COUNTS,
  type Labels,
  labelsViolation,
  normaliseSeed,
  type OptionRow,
  parseAddress,
} from '@cassiopeia/protocol'
import type { NODE_OPTION_TABLE, NodeOptions } from '@cassiopeia/server'
import { exactBytes, formatBytes, parseBytes } from '../output/units'

export type NodeOptionTable = typeof NODE_OPTION_TABLE

/**
 * A flag of `cassio node`. The flags are derived from the server's table of options, so that every
 * new option is also a flag and an environment variable.
 */
export interface NodeFlag {
  /** The flag's name, without the leading dashes. */
  readonly name: string
  /** The placeholder for the value in help texts. */
  readonly value: string
  /** The field of `NodeOptions` that the flag sets. */
  readonly option: string
  readonly summary: string
  readonly row: OptionRow
}

/** The flag names of options whose flag is shorter than the option's name. */
const SHORT_NAMES: Readonly<Record<string, string>> = Object.freeze({
  dataDirectory: 'data',
  labels: 'label',
  replicationFactor: 'rf',
})

export const LOG_LEVELS = Object.freeze(['debug', 'info', 'warn', 'error', 'silent'] as const)
export const LOG_FORMATS = Object.freeze(['auto', 'text', 'json'] as const)
export const CORES = Object.freeze([...LANE_COUNTS.map(String), 'auto'])
export const SPREADS = Object.freeze(['addresses', 'connections'] as const)

/**
 * Settings of the command itself, besides the server's options. Each is a flag, an environment
 * variable and a name in settings files.
 */
export const COMMAND_FLAGS: readonly NodeFlag[] = Object.freeze([
  commandFlag('secretFile', 'PATH', {
    type: 'text',
    optional: true,
    doc: 'File that contains the shared secret.',
  }),
  commandFlag('secretFileAlso', 'PATH,...', {
    type: 'texts',
    optional: true,
    doc: 'Files with further secrets that are accepted but not used, while the secret is being changed.',
  }),
  commandFlag('logLevel', 'LEVEL', {
    type: 'choice',
    default: 'info',
    choices: LOG_LEVELS,
    doc: 'Lowest level that is logged.',
  }),
  commandFlag('logFormat', 'FORMAT', {
    type: 'choice',
    default: 'auto',
    choices: LOG_FORMATS,
    doc: 'Format of the log. auto: text on a terminal, otherwise JSON.',
  }),
  commandFlag('logFile', 'PATH', {
    type: 'text',
    optional: true,
    doc: 'Append the log to this file. At 8 MiB its content moves to PATH.1, and earlier parts up to PATH.3.',
  }),
  commandFlag('cores', 'N', {
    type: 'choice',
    default: '1',
    choices: CORES,
    doc: "Cores that serve requests. Above 1, each needs a port after the node's: see docs/operating/cores.md.",
  }),
  commandFlag('spread', 'MODE', {
    type: 'choice',
    default: 'addresses',
    choices: SPREADS,
    doc: 'With several cores: whether each client address keeps one lane, or connections take turns.',
  }),
])

/** The secret has no flag, as every user of the machine can read the arguments of a process. */
const OPTIONS_WITHOUT_FLAG: readonly string[] = Object.freeze(['secret', 'secretsAlso'])

const ADDRESSES: readonly string[] = Object.freeze(['listen', 'members', 'join', 'advertise'])

/** Options that name files. In a settings file these are relative to its directory. */
const PATHS: readonly string[] = Object.freeze(['auditLog', 'tlsCert', 'tlsKey', 'tlsCa'])

/** The ways for a node to get its cluster. One is required; `--found` excludes the other two. */
const WAYS = Object.freeze(['members', 'join', 'found'] as const)

export function nodeFlags(table: NodeOptionTable): NodeFlag[] {
  return Object.entries(table).flatMap(([option, row]) => {
    const isCode = row.type === 'function' || (row.type === 'object' && option !== 'labels')
    if (isCode || OPTIONS_WITHOUT_FLAG.includes(option)) return []
    const name = SHORT_NAMES[option] ?? kebabCase(option)
    return [{ name, value: placeholder(option, row), option, summary: summaryOf(row, option), row }]
  })
}

function commandFlag(option: string, value: string, row: OptionRow): NodeFlag {
  return { name: kebabCase(option), value, option, summary: summaryOf(row, option), row }
}

/** `--sync-interval-ms` becomes CASSIO_SYNC_INTERVAL_MS. */
export function environmentName(flag: string): string {
  return `CASSIO_${flag.toUpperCase().replaceAll('-', '_')}`
}

/** `--sync-interval-ms` becomes `syncIntervalMs`, as in commander, the library that parses it. */
export function attributeName(flag: string): string {
  return flag.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase())
}

/**
 * Parses the values of flags into the server's options. All mistakes are reported together.
 *
 * @param texts Values from flags and environment variables, keyed by `attributeName(flag)`.
 * @throws CassioError CASSIO_CONFIG
 */
export function parseNodeFlags(
  flags: readonly NodeFlag[],
  texts: Readonly<Record<string, unknown>>,
): NodeOptions {
  const options: Record<string, unknown> = {}
  const violations: string[] = []
  for (const flag of flags) {
    const text = texts[attributeName(flag.name)]
    if (typeof text !== 'string') continue
    try {
      options[flag.option] = parseFlag(flag, text)
    } catch (error) {
      violations.push(`${labelOf(flag.name)}: ${(error as Error).message}`)
    }
  }
  violations.push(...missingFlags(texts))
  if (violations.length > 0) throw new CassioError('CASSIO_CONFIG', violations.join('; '))
  return options as unknown as NodeOptions
}

function missingFlags(texts: Readonly<Record<string, unknown>>): string[] {
  const ways = waysIn(texts)
  const flags = ways.map((way) => `--${way}`).join(' and ')
  const hasDefaults = isOn(texts.cassandra)
  const needsListen = !hasDefaults && (texts.join === undefined || texts.members !== undefined)
  return [
    ...(texts.data === undefined ? [`${labelOf('data')} is required`] : []),
    ...(texts.listen === undefined && needsListen ? [`${labelOf('listen')} is required`] : []),
    ...(ways.length === 0 && !hasDefaults ? [`one of these is required: ${WAYS_TEXT}`] : []),
    ...(ways.length > 1 && ways.includes('found')
      ? [`${flags} cannot be used together: ${WAYS_TEXT}`]
      : []),
  ]
}

const WAYS_TEXT =
  '--members HOST:PORT,... for nodes that found a cluster together, --join HOST:PORT,... for a node that joins a ' +
  'cluster, --found for a node that founds a cluster alone'

function waysIn(texts: Readonly<Record<string, unknown>>): string[] {
  return WAYS.filter((way) => {
    const text = texts[way]
    return typeof text === 'string' && !(way === 'found' && text.toLowerCase() === 'false')
  })
}

/**
 * Returns the settings `lower` without those that the higher-priority settings `upper` overrule.
 * `members`, `join` and `found` count as one setting: if `upper` sets any of the three, all three
 * are dropped from `lower`. Pure.
 */
export function withoutOverruled<Texts extends Readonly<Record<string, unknown>>>(
  lower: Texts,
  upper: Readonly<Record<string, unknown>>,
): Texts {
  if (waysIn(upper).length === 0) return lower
  const kept = Object.entries(lower).filter(([name]) => !(WAYS as readonly string[]).includes(name))
  return Object.fromEntries(kept) as Texts
}

function labelOf(flag: string): string {
  return `--${flag} (or ${environmentName(flag)})`
}

/** Parses an option's value. @throws RangeError saying what was expected. */
export function parseFlag({ option, row }: NodeFlag, text: string): unknown {
  if (option === 'labels') return parseLabels(text)
  if (row.type === 'texts') return splitList(text).map((each) => parseItem(option, each))
  if (row.type === 'flag' && row.number !== undefined && /^[1-9]/.test(text))
    return wholeNumber(text)
  if (row.type === 'flag') return parseSwitch(text)
  if (row.type === 'integer') return parseInteger(option, row, text)
  if (row.type === 'choice' && !row.choices.includes(text)) {
    throw new RangeError(`expected ${row.choices.join(', ')}, not ${JSON.stringify(text)}`)
  }
  return parseItem(option, text)
}

function parseLabels(text: string): Labels {
  const pairs = splitList(text).map((pair) => {
    if (pair.includes('=')) return pair.split(/=(.*)/s, 2)
    throw new RangeError(`expected NAME=VALUE, not ${JSON.stringify(pair)}`)
  })
  const labels = Object.fromEntries(pairs)
  const isRepeated = Object.keys(labels).length < pairs.length
  const violation = isRepeated ? 'a name is given twice' : labelsViolation(labels)
  if (violation !== undefined) throw new RangeError(violation)
  return labels
}

function parseItem(option: string, text: string): string {
  if (option === 'join') return normaliseSeed(text)
  return ADDRESSES.includes(option) ? formatAddress(parseAddress(text)) : text
}

function parseInteger(option: string, row: OptionRow & { type: 'integer' }, text: string): number {
  const number = isSize(option) ? parseBytes(text) : wholeNumber(text)
  if (number >= row.min && number <= row.max) return number
  throw new RangeError(`expected ${show(option, row.min)} to ${show(option, row.max)}, not ${text}`)
}

function wholeNumber(text: string): number {
  if (/^\d{1,15}$/.test(text)) return Number(text)
  throw new RangeError(`expected a whole number, not ${JSON.stringify(text)}`)
}

function parseSwitch(text: string): boolean {
  const word = text.toLowerCase()
  if (word === 'true' || word === 'false') return word === 'true'
  throw new RangeError(`expected true or false, not ${JSON.stringify(text)}`)
}

/** Whether a switch is on. A variable or a settings file gives it as text. */
export function isOn(value: unknown): boolean {
  return String(value).toLowerCase() === 'true'
}

export function splitList(text: string): string[] {
  const parts = text.split(',').map((part) => part.trim())
  return parts.filter((part) => part !== '')
}

function summaryOf(row: OptionRow, option: string): string {
  if (row.type === 'integer') {
    const range = `${show(option, row.min)} to ${show(option, row.max)}`
    return `${row.doc} ${range}, default ${show(option, row.default)}.`
  }
  const choices = row.type === 'choice' ? ` One of ${row.choices.join(', ')}.` : ''
  const hasDefault = 'default' in row && row.default !== undefined
  return `${row.doc}${choices}${hasDefault ? ` Default ${row.default}.` : ''}`
}

function placeholder(option: string, row: OptionRow): string {
  if (option === 'files') return 'ADDRESS'
  if (option === 'labels') return 'NAME=VALUE,...'
  if (option === 'filesKeep') return 'DURATION'
  if (ADDRESSES.includes(option) && row.type === 'texts') return 'HOST:PORT,...'
  if (ADDRESSES.includes(option)) return 'HOST:PORT'
  if (option === 'dataDirectory') return 'DIR'
  if (PATHS.includes(option)) return 'PATH'
  if (row.type === 'texts') return 'TEXT,...'
  if (row.type === 'integer') return isSize(option) ? 'SIZE' : option.endsWith('Ms') ? 'MS' : 'N'
  if (row.type === 'flag') return row.number === undefined ? 'true|false' : `true|${row.number}`
  return row.type === 'choice' ? 'MODE' : 'TEXT'
}

/** Whether the option is a size, which may have a unit. */
function isSize(option: string): boolean {
  return /Bytes(Max)?$/.test(option)
}

/** Formats an option's value as its flag accepts it; `-` if there is none. */
export function showValue(name: string, value: unknown): string {
  if (value === null || value === undefined) return '-'
  if (isObject(value)) return formatLabels(value as Labels)
  if (typeof value !== 'number') return Array.isArray(value) ? value.join(',') : String(value)
  return isSize(attributeName(name)) ? exactBytes(value) : String(value)
}

function show(option: string, number: number): string {
  return isSize(option) ? formatBytes(number).replace(' ', '') : String(number)
}

function kebabCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
}
