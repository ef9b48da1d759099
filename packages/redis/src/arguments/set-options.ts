import { syntaxError } from '@cassiopeia/protocol'
import { parsePositiveExpiryMs, type TimeUnit } from './expiry-time'

export interface SetOptions {
  readonly time: GivenTime | undefined
  readonly keepsExpiry: boolean
  readonly dropsExpiry: boolean
  /** Whether the answer is the previous value. */
  readonly getsOld: boolean
  /** The condition that the current value must meet. */
  readonly condition: 'present' | 'absent' | { readonly equals: Buffer } | undefined
}

/** An expiry time that is not parsed yet, because GETEX validates it only if the key exists. */
export interface GivenTime {
  readonly unit: TimeUnit
  readonly text: Buffer
}

const UNITS: readonly string[] = ['EX', 'PX', 'EXAT', 'PXAT']
const FLAGS = { set: ['KEEPTTL', 'GET', 'NX', 'XX'], getex: ['PERSIST'] } as const

/**
 * Parses the options of SET or GETEX. Only one expiry option is allowed. If that option is
 * repeated, the last value counts. Pure.
 * @throws ReplyError
 */
export function parseSetOptions(command: 'set' | 'getex', args: readonly Buffer[]): SetOptions {
  const given = new Set<string>()
  let time: GivenTime | undefined
  let equals: Buffer | undefined
  for (let i = 0; i < args.length; i += 1) {
    const option = args[i]!.toString('latin1').toUpperCase()
    const isTime = UNITS.includes(option) && (time === undefined || time.unit === option)
    if (isTime && i + 1 < args.length) {
      i += 1
      time = { unit: option as TimeUnit, text: args[i]! }
    } else if (command === 'set' && option === 'IFEQ' && i + 1 < args.length) {
      i += 1
      equals = args[i]!
    } else if ((FLAGS[command] as readonly string[]).includes(option)) given.add(option)
    else throw syntaxError()
  }
  const expiryOptions = [time !== undefined, given.has('KEEPTTL'), given.has('PERSIST')]
  if (expiryOptions.filter(Boolean).length > 1) throw syntaxError()
  const conditions = [given.has('NX'), given.has('XX'), equals !== undefined]
  if (conditions.filter(Boolean).length > 1) throw syntaxError()
  return {
    time,
    keepsExpiry: given.has('KEEPTTL'),
    dropsExpiry: given.has('PERSIST'),
    getsOld: given.has('GET'),
    condition: given.has('NX') ? 'absent' : given.has('XX') ? 'present' : equals && { equals },
  }
}

/**
 * @returns when a value with these options expires, in milliseconds since the Unix epoch.
 * @throws ReplyError
 */
export function givenExpiryMs(
  { time }: SetOptions,
  command: 'set' | 'getex',
  wallMs: number,
): number | undefined {
  return time && parsePositiveExpiryMs(time.text, time.unit, wallMs, command)
}
