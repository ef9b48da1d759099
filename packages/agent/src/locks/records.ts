import { isObject, KEY_KINDS } from '@cassiopeia/protocol'

/**
 * The records of Consul's sessions and locks, and their keys. Pure.
 *
 * The lock record of a key is stored under a separate key, so the value itself stays plain.
 */

export const LOCKS_PREFIX: string = KEY_KINDS.consul.prefix
export const SESSIONS_PREFIX = `${LOCKS_PREFIX}sessions/`
export const KEYS_PREFIX = `${LOCKS_PREFIX}keys/`

/** The effect of a session's end on the keys that it holds. */
export interface EndTerms {
  readonly behavior: 'release' | 'delete'
  readonly lockDelayMs: number
}

export interface SessionTerms extends EndTerms {
  readonly name: string
  /** The TTL as the client wrote it. Empty if the session needs no renewal. */
  readonly ttl: string
  readonly ttlMs: number
  readonly nodeChecks: readonly string[]
  readonly serviceChecks: readonly string[]
}

/** The value of `_consul/sessions/ID`. A session lives exactly as long as this key exists. */
export interface Session extends SessionTerms {
  readonly id: string
  readonly host: string
  readonly index: number
  /** The number of renewals made through agents other than the one that created the session. */
  readonly renewals: number
}

/** The lock record of KEY, at `_consul/keys/KEY`. It exists only if KEY has flags or was locked. */
export interface KeyRecord {
  /** Consul's `Flags` of the key: a number of 64 bits, in decimal digits. */
  readonly flags: string
  /** How many times the key has been acquired. */
  readonly lockIndex: number
  readonly holder?: Holder | undefined
  /** A random id of the change that wrote this, so that a retry can recognize its own write. */
  readonly change: string
}

/** The session that holds a key. Its `EndTerms` are copied here, for use after it is gone. */
export interface Holder extends EndTerms {
  readonly session: string
}

/**
 * A hidden copy of a key's holder. No scan shows it, so it outlives a delete of the other records.
 * Once the holder has lost the key, the copy expires at the end of the lock delay.
 */
export interface HiddenHolder extends Holder {
  readonly isOusted?: true
}

const HOLDERS_PREFIX = Buffer.from(KEY_KINDS.holder.prefix, 'latin1')

/** The key of a `HiddenHolder`. */
export const holderKey = (key: string): Buffer => Buffer.concat([HOLDERS_PREFIX, Buffer.from(key)])
export const sessionKey = (id: string): string => SESSIONS_PREFIX + id
export const recordKey = (key: string): string => KEYS_PREFIX + key
/** The key that names the former holder of `key`. It expires at the end of the lock delay. */
export const delayKey = (key: string): string => `${LOCKS_PREFIX}delays/${key}`
/** The key that lists each SESSION that holds a key FOLDER/SESSION, as in Consul's semaphores. */
export const contendersKey = (folder: string): string => `${LOCKS_PREFIX}contenders/${folder}`

export function isSessionId(text: string): boolean {
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(text)
}

export function parseKeyRecord(value: unknown): KeyRecord | undefined {
  if (!isObject(value)) return undefined
  const { flags, lockIndex, holder } = value
  const hasFlags = typeof flags === 'string' && /^(0|[1-9]\d{0,19})$/.test(flags)
  const hasHolder = holder === undefined || (isObject(holder) && isSessionId(`${holder.session}`))
  const isValid = hasFlags && hasHolder && Number.isSafeInteger(lockIndex)
  return isValid ? (value as unknown as KeyRecord) : undefined
}

export function parseHiddenHolder(value: unknown): HiddenHolder | undefined {
  const isValid =
    isObject(value) && isSessionId(`${value.session}`) && Number.isSafeInteger(value.lockDelayMs)
  return isValid ? (value as unknown as HiddenHolder) : undefined
}

export function parseSession(value: unknown): Session | undefined {
  const isValid =
    isObject(value) &&
    isSessionId(`${value.id}`) &&
    [value.nodeChecks, value.serviceChecks].every(Array.isArray) &&
    [value.index, value.renewals, value.lockDelayMs].every(Number.isSafeInteger)
  return isValid ? (value as unknown as Session) : undefined
}
