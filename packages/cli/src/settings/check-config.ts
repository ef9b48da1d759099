import { nodePorts } from '@cassiopeia/env'
import { NODE_OPTION_TABLE, type NodeSettings } from '@cassiopeia/server'
import {
  attributeName,
  environmentName,
  type NodeFlag,
  parseFlag,
  showValue,
} from '../commands/node-flags'
import { configError } from '../commands/secret'
import { renderTable } from '../output/table'
import { renderMessage } from '../output/value'
import { ExitCode } from '../process/exit-codes'
import { type Io, say } from '../process/io'
import { checkVariables } from './check-variables'
import { allFlags, type Texts } from './node-settings'
import { type CheckedSettings, readSettings } from './read-settings'

/** Asks commander (the argument parser) where an option's value came from, such as 'env'. */
export type ValueSource = (attribute: string) => string | undefined

interface Effective {
  readonly name: string
  readonly value: unknown
  readonly from: 'flag' | 'environment' | 'file' | 'default'
  readonly line?: number
}

/**
 * `cassio node --check-config`: reads the settings as a starting node would, and shows each value
 * and its source. The secret's value is not shown. No data directory or port is opened.
 *
 * @throws CassioError CASSIO_CONFIG
 */
export async function checkConfig(given: Texts, sourceOf: ValueSource, io: Io): Promise<number> {
  const checked = await readSettings(given, io.environment)
  await checkTlsFiles(checked.parsed, io)
  const settings = allFlags(NODE_OPTION_TABLE).map((flag) => effective(flag, checked, sourceOf))
  const secretFrom = describeSecret(checked)
  for (const note of checkVariables(io.environment)) say(io, `note: ${note}`)
  const file = given.config ?? null
  if (given.json) {
    io.output.write(`${JSON.stringify({ file, secret: secretFrom, settings })}\n`)
    return ExitCode.ok
  }
  const rows = settings.map((setting) => [
    setting.name,
    renderMessage(showValue(setting.name, setting.value)),
    renderSource(setting, file),
  ])
  const columns = [{ title: 'SETTING' }, { title: 'VALUE' }, { title: 'FROM' }]
  io.output.write(`${renderTable(columns, rows, io.outputStyle)}\n\n`)
  io.output.write(`the settings are valid; the secret is ${secretFrom ?? 'not set'}\n`)
  return ExitCode.ok
}

async function checkTlsFiles({ tlsCert, tlsKey, tlsCa }: NodeSettings, io: Io): Promise<void> {
  if (tlsCert === undefined && tlsCa === undefined) return
  const tls = nodePorts().network.tls!
  try {
    const { warnings = [] } = tls.context(
      await tls.readFiles({ cert: tlsCert, key: tlsKey, ca: tlsCa }),
    )
    for (const warning of warnings) say(io, `a part is ignored: --tls-${warning}`)
  } catch (error) {
    throw configError(`TLS cannot be set up: ${(error as Error).message}`)
  }
}

function effective(
  flag: NodeFlag,
  { texts, inFile, parsed }: CheckedSettings<Texts>,
  sourceOf: ValueSource,
): Effective {
  const { name, option } = flag
  const attribute = attributeName(name)
  const text = texts[attribute]
  const source = sourceOf(attribute)
  const fallback = 'default' in flag.row ? flag.row.default : undefined
  // A joining node learns its address when it connects to the cluster, so we cannot show it.
  const isUnknown = text === undefined && texts.join !== undefined && ADDRESSES.includes(name)
  const value = isUnknown
    ? null
    : ((parsed as unknown as Readonly<Record<string, unknown>>)[option] ??
      (text === undefined ? fallback : parseFlag(flag, text)) ??
      null)
  if (source === 'cli') return { name, value, from: 'flag' }
  if (source === 'env' && text !== undefined) return { name, value, from: 'environment' }
  const setting = inFile.get(attribute)
  if (text === undefined || setting === undefined) return { name, value, from: 'default' }
  return { name, value, from: 'file', line: setting.line }
}

const ADDRESSES: readonly string[] = Object.freeze(['listen', 'advertise', 'members'])

function renderSource({ name, from, line }: Effective, file: string | null): string {
  if (from === 'flag') return `--${name}`
  if (from === 'environment') return environmentName(name)
  return from === 'file' ? `${file}:${line}` : from
}

function describeSecret({ texts, parsed }: CheckedSettings<Texts>): string | null {
  if (parsed.secret === undefined) return null
  return `set by ${texts.secretFile ?? 'CASSIO_SECRET'}`
}
