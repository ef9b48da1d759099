import { dirname, resolve } from 'node:path'
import { nearest } from '@cassiopeia/protocol'
import { isMap, isSeq, LineCounter, type Node, parseDocument } from 'yaml'
import { describe, isTooDeep, type Mistake, normalizedName } from '../../settings/parse-settings'
import { mistakesError, readFileText } from '../../settings/settings-file'
import { LOGIN_OPTIONS } from '../login-options'
import { attributeName } from '../node-flags'
import { configError } from '../secret'
import { AGENT_FLAGS, type AgentFlag } from './agent-flags'

/** An item of a list in the settings file, such as `services`. All its values are text. */
export interface Item {
  readonly fields: unknown
  readonly line: number
}

export interface AgentFile {
  /** The settings, under the camel-case names that commander gives to the same flags. */
  readonly flags: Record<string, string | string[] | boolean>
  readonly lists: Partial<Record<(typeof LISTS)[number], Item[]>>
  readonly mistakes: Mistake[]
}

/** The settings that are lists of maps, and have no flag. */
const LISTS = ['services', 'files'] as const

const SETTINGS: readonly AgentFlag[] = [
  ...AGENT_FLAGS,
  ...LOGIN_OPTIONS,
  { name: 'contact', value: 'HOST:PORT', summary: '', many: true },
  { name: 'secret-file', value: 'PATH', summary: '' },
]

/**
 * Reads an agent's settings file. All values are read as text, as in a node's settings file.
 * @throws CassioError CASSIO_CONFIG if the file cannot be read, or is not YAML.
 */
export async function readAgentFile(path: string): Promise<AgentFile> {
  const text = (await readFileText(path)).replaceAll('\u00a0', ' ')
  const noSettings = () =>
    configError(`${path} is not a settings file; expected lines such as \`contact: 10.0.0.1:9000\``)
  if (isTooDeep(text)) throw noSettings()
  const lineCounter = new LineCounter()
  const lineAt = (offset = 0) => Math.max(1, lineCounter.linePos(offset).line)
  const options = { schema: 'failsafe', prettyErrors: false, lineCounter } as const
  const document = parseDocument(text, options)
  // Only the first error is reported, because the later errors follow from it.
  const [error] = [...document.errors, ...document.warnings]
  if (error !== undefined) {
    const line = lineAt(error.pos[0])
    const message =
      error.code === 'DUPLICATE_KEY'
        ? 'this name is already set'
        : describe(error, text.split('\n')[line - 1] ?? '')
    throw mistakesError(path, [{ line, message }])
  }
  const file: AgentFile = { flags: {}, lists: {}, mistakes: [] }
  const { contents } = document
  if (contents === null || contents.toJSON() === '') return file
  if (!isMap(contents)) throw noSettings()
  for (const { key, value } of contents.items) {
    const line = lineAt(key?.range[0])
    const name = String(key)
    const list = LISTS.find((each) => each === normalizedName(name))
    try {
      if (list === undefined) addSetting(file, name, value?.toJS(document), dirname(path))
      else if (isSeq(value)) {
        file.lists[list] = (value.items as Node[]).map((item) => ({
          fields: item.toJS(document),
          line: lineAt(item.range?.[0]),
        }))
      } else if (value?.toJS(document)) throw new Error(`${name}: expected a list`)
    } catch (caught) {
      file.mistakes.push({ line, message: (caught as Error).message })
    }
  }
  return file
}

/** Adds one setting to `file.flags`. @throws Error that says what is wrong with the setting. */
function addSetting(file: AgentFile, name: string, given: unknown, directory: string): void {
  const wanted = normalizedName(name) === 'labels' ? 'label' : normalizedName(name)
  const flag = SETTINGS.find((each) => normalizedName(each.name) === wanted)
  if (flag === undefined) throw unknownSettingError(name)
  const attribute = attributeName(flag.name)
  if (attribute in file.flags) throw new Error(`${name} is already set`)
  let values = flag.many && Array.isArray(given) ? given : [given]
  if (flag.name === 'label' && typeof given === 'object' && given && !Array.isArray(given)) {
    values = Object.entries(given).map(([k, v]) => (typeof v === 'string' ? `${k}=${v}` : {}))
  }
  for (const value of values) {
    if (!value) throw new Error(`${name} has no value; give one, or remove the line`)
    if (typeof value !== 'string') throw new Error(`${name}: expected ${flag.value ?? 'true'}`)
    if (/^[\u2018-\u201f\u00ab]/.test(value)) {
      throw new Error(`${name}: ${value[0]} is not a quote in YAML; type " or '`)
    }
  }
  const [first = ''] = values as string[]
  if (flag.name === 'contact' && values.join().includes('://')) {
    throw new Error(`${name}: expected HOST:PORT; a URL belongs in CASSIO_URL`)
  }
  if (flag.name === 'contact') file.flags[attribute] = values.join(',')
  else if (flag.many) file.flags[attribute] = values
  else if (flag.value === 'PATH') file.flags[attribute] = resolve(directory, first)
  else if (flag.value !== undefined) file.flags[attribute] = first
  else if (first === 'true') file.flags[attribute] = true
  else if (first !== 'false') throw new Error(`${name}: expected true or false`)
}

function unknownSettingError(name: string): Error {
  if (['secret', 'password', 'token'].includes(normalizedName(name))) {
    return new Error(`this belongs in a file of its own; name that with \`${name}-file: PATH\``)
  }
  const near = nearest(name.slice(0, 60), [...SETTINGS.map((each) => each.name), ...LISTS])
  const hint = near === undefined ? '' : `; did you mean ${near}?`
  return new Error(`unknown setting ${JSON.stringify(name.slice(0, 60))}${hint}`)
}
