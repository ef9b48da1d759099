import { isObject, parseDuration } from '@cassiopeia/protocol'
import { quoted } from '../catalog/records'
import { PREFIXES_MAX } from './sources'

/** The settings of one file that is rendered from a template, from flags or `files:`. Pure. */
export interface FileSettings {
  readonly template: string
  readonly file: string
  /** Hosts with the same `name` warn each other of changes that break the file's reader. */
  readonly name: string
  readonly check: string | undefined
  readonly run: string | undefined
  readonly signal: { readonly name: string; readonly pidFile: string } | undefined
  readonly timeoutMs: number
  readonly probe: string | undefined
  readonly probeMs: number
  /** Changes are batched until none has come for this long, or until `waitMaxMs` has passed. */
  readonly waitMinMs: number
  readonly waitMaxMs: number
  /** The longest random delay of new values, so that hosts change one after the other. */
  readonly spreadMs: number
  readonly follow: readonly string[]
  readonly state: string | undefined
  /** Overwrites the file instead of renaming a new one. A mounted file is always overwritten. */
  readonly inPlace: boolean
}

export const FILE_FIELDS = (
  'template file name check run signal pid-file command-timeout probe probe-for wait spread ' +
  'follow state in-place'
).split(' ')

const SIGNALS = ['HUP', 'USR1', 'USR2', 'INT', 'QUIT', 'TERM', 'WINCH']
const DURATION_MS_MAX = 86_400_000

/**
 * @param given The values by field name (`FILE_FIELDS`). All are text; `follow` may be a list.
 * @param label Formats a field's name for a message, such as `--wait`.
 * @returns the settings, or all that is wrong with them.
 */
export function readFileSettings(
  given: unknown,
  label: (field: string) => string = (field) => field,
): FileSettings | string[] {
  if (!isObject(given)) return ['a file must be a map with template and file']
  const problems = Object.keys(given)
    .filter((field) => !FILE_FIELDS.includes(field))
    .map((field) => `${quoted(field)} is not a setting of a file: ${FILE_FIELDS.join(', ')}`)
  const demand = (isMet: boolean, field: string, rule: string) => {
    if (!isMet) problems.push(`${label(field)} ${rule}`)
  }
  const text = (field: string) => {
    const value = given[field]
    if (value === undefined) return undefined
    const isText = typeof value === 'number' || (typeof value === 'string' && /\S/.test(value))
    demand(isText, field, `must be text that is not empty, not ${quoted(value)}`)
    return isText ? String(value) : undefined
  }
  const duration = (field: string, value: string, minMs: number) => {
    try {
      const ms = parseDuration(value === '0' ? '0s' : value, minMs)
      demand(ms <= DURATION_MS_MAX, field, 'must be at most 1d')
      return ms
    } catch (error) {
      problems.push(`${label(field)}: ${(error as Error).message}`)
      return minMs
    }
  }
  for (const field of ['template', 'file']) demand(given[field] !== undefined, field, 'is missing')
  const [template = '', file = '', run, probe] = ['template', 'file', 'run', 'probe'].map(text)
  const ownName = /[^/\\]*$/.exec(file)![0].replace(/[^\w.-]/g, '_')
  const name = text('name') ?? ownName.slice(0, 128)
  demand(/^[\w.-]{0,128}$/.test(name), 'name', 'must be at most 128 letters, digits and . - _')

  const [signal, pidFile] = [text('signal')?.toUpperCase().replace(/^SIG/, ''), text('pid-file')]
  if (signal !== undefined) {
    demand(SIGNALS.includes(signal), 'signal', `must be one of ${SIGNALS.join(', ')}`)
    demand(pidFile !== undefined, 'signal', `needs ${label('pid-file')}`)
    demand(run === undefined, 'signal', `cannot be used with ${label('run')}`)
  } else demand(pidFile === undefined, 'pid-file', `needs ${label('signal')}`)
  if (probe !== undefined) {
    const isValid = /^https?:\/\//i.test(probe) ? URL.canParse(probe) : /^run:\s*\S/.test(probe)
    demand(isValid, 'probe', `must be http://HOST:PORT/PATH or run:COMMAND, not ${quoted(probe)}`)
  } else demand(given['probe-for'] === undefined, 'probe-for', `needs ${label('probe')}`)

  const [minText = '', ...maxParts] = (text('wait') ?? '1s:10s').split(':')
  const waitMinMs = duration('wait', minText, 0)
  const waitMaxMs = maxParts.length > 0 ? duration('wait', maxParts.join(':'), 0) : waitMinMs * 10
  demand(waitMinMs <= waitMaxMs, 'wait', 'must be MIN:MAX, such as 1s:10s')
  const follow = [given.follow ?? []].flat()
  const arePrefixes = follow.every((each) => typeof each === 'string' && each !== '')
  const followRule = `must be at most ${PREFIXES_MAX} prefixes`
  demand(arePrefixes && follow.length <= PREFIXES_MAX, 'follow', followRule)
  const inPlace = String(given['in-place'] ?? false).toLowerCase()
  demand(inPlace === 'true' || inPlace === 'false', 'in-place', 'must be true or false')
  const settings: FileSettings = {
    template,
    file,
    name,
    check: text('check'),
    run,
    signal: signal === undefined ? undefined : { name: `SIG${signal}`, pidFile: pidFile! },
    timeoutMs: duration('command-timeout', text('command-timeout') ?? '30s', 1),
    probe,
    probeMs: duration('probe-for', text('probe-for') ?? '2s', 0),
    waitMinMs,
    waitMaxMs,
    spreadMs: duration('spread', text('spread') ?? '30s', 0),
    follow: follow as string[],
    state: text('state'),
    inPlace: inPlace === 'true',
  }
  return problems.length > 0 ? problems : settings
}
