import { ownRefusal, refusal } from '@cassiopeia/protocol'
import { ALL_EVENTS, parseEvents } from './pubsub/keyspace-events'

const EVENTS = 'notify-keyspace-events'

/**
 * Redis' tuning parameters, with their defaults. Programs can set them and read them back, but they
 * have no effect.
 */
const TUNING: Readonly<Record<string, string>> = {
  activedefrag: 'no',
  activerehashing: 'yes',
  'busy-reply-threshold': '5000',
  'dynamic-hz': 'yes',
  'hash-max-listpack-entries': '512',
  'hash-max-listpack-value': '64',
  'hll-sparse-max-bytes': '3000',
  hz: '10',
  'latency-tracking': 'yes',
  'lazyfree-lazy-eviction': 'no',
  'lazyfree-lazy-expire': 'no',
  'lazyfree-lazy-server-del': 'no',
  'lazyfree-lazy-user-del': 'no',
  'lazyfree-lazy-user-flush': 'no',
  'list-compress-depth': '0',
  'list-max-listpack-size': '-2',
  'lua-time-limit': '5000',
  'set-max-intset-entries': '512',
  'stream-node-max-bytes': '4096',
  'stream-node-max-entries': '100',
  'zset-max-listpack-entries': '128',
  'zset-max-listpack-value': '64',
}

/** The settings that CONFIG SET can change, by lower-case name. They are lost at a restart. */
export class Settings {
  private readonly changed = new Map<string, string>()

  /** Which keyspace notifications this node's clients get: see `keyspace-events.ts`. */
  get events(): string {
    return this.changed.get(EVENTS) ?? ALL_EVENTS
  }

  /** Whether a client has turned keyspace notifications on. */
  get areEventsAskedFor(): boolean {
    return /[KE]/.test(this.changed.get(EVENTS) ?? '')
  }

  /** All settings. Those that Redis has renamed also appear under their older names. */
  get all(): Readonly<Record<string, string>> {
    const all = { ...TUNING, ...Object.fromEntries(this.changed), [EVENTS]: this.events }
    const older = Object.entries(all).filter(([name]) => name.includes('listpack'))
    return {
      ...all,
      ...Object.fromEntries(
        older.map(([name, value]) => [name.replace('listpack', 'ziplist'), value]),
      ),
    }
  }

  /**
   * Changes all of the `wanted` settings, or none.
   * @param fixed The settings that cannot change while the node runs. Setting one of them to its
   * current value is not an error.
   * @throws ReplyError
   */
  set(wanted: ReadonlyMap<string, string>, fixed: Readonly<Record<string, string>>): void {
    const values = [...wanted].map(([given, value]) => {
      const name = given.replace('ziplist', 'listpack')
      return [name, parseValue(name, value, fixed)] as const
    })
    for (const [name, value] of values) if (value !== undefined) this.changed.set(name, value)
  }
}

/** Validates the new value of a setting. Returns undefined if nothing needs to change. */
function parseValue(
  name: string,
  value: string,
  fixed: Readonly<Record<string, string>>,
): string | undefined {
  if (name === EVENTS) {
    const events = parseEvents(value)
    if (events !== undefined) return events
    throw failed(name, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
  }
  const defaultValue = Object.hasOwn(TUNING, name) ? TUNING[name]! : undefined
  if (defaultValue === undefined) {
    if (Object.hasOwn(fixed, name) && fixed[name] === value) return undefined
    const why = 'it can only be set when a node starts, if at all; see cassio node --help-all'
    throw ownRefusal(failureText(name, why))
  }
  const isSwitch = defaultValue === 'yes' || defaultValue === 'no'
  if (isSwitch ? /^(yes|no)$/i.test(value) : /^-?\d{1,18}(k|kb|m|mb|g|gb)?$/i.test(value)) {
    return value
  }
  throw failed(
    name,
    isSwitch ? "argument must be 'yes' or 'no'" : "argument couldn't be parsed into an integer",
  )
}

function failed(name: string, why: string): Error {
  return refusal(failureText(name, why))
}

function failureText(name: string, why: string): string {
  return `CONFIG SET failed (possibly related to argument '${name}') - ${why}`
}
