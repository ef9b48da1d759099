import {
  KeyMap,
  keysOfSession,
  LEASE_HOLDER_DIGITS,
  LEASE_KEY_PREFIX,
  type LeaseRecord,
  type LeaseSession,
  type Moment,
  packSessionKeys,
  withoutKeyspace,
} from '@cassiopeia/protocol'

// Changes a lease's record, which lists its sessions: one for each time that the lease was taken.
// The record's format is in the package `protocol`. Pure.

export function keyCountOf({ keys }: LeaseSession): number {
  let count = 0
  for (let at = 0; at + 2 <= keys.length; at += 2 + keys.readUInt16BE(at)) count += 1
  return count
}

export function heldSession(record: LeaseRecord): LeaseSession | undefined {
  const last = record.at(-1)
  return last?.state === 'held' ? last : undefined
}

/** Returns the part of a session's id that stays the same when its holder retakes the lease. */
export function holderOf({ id }: Pick<LeaseSession, 'id'>): string {
  return id.slice(0, LEASE_HOLDER_DIGITS)
}

/** Adds a session, which replaces the one that is held. */
export function withNewSession(
  record: LeaseRecord,
  session: Pick<LeaseSession, 'id' | 'fence' | 'ttlMs' | 'user'>,
): LeaseRecord {
  const held = heldSession(record)
  const former = held === undefined ? record : withSession(record, { ...held, state: 'replaced' })
  return [...former, { ...session, state: 'held', sequence: 0, keys: Buffer.alloc(0) }]
}

/** @returns the same record if this session is not held. */
export function withEnded(record: LeaseRecord, fence: Moment): LeaseRecord {
  const held = heldSession(record)
  return held?.fence === fence ? withSession(record, { ...held, state: 'ended' }) : record
}

/** Replaces the session that has the same fence. */
export function withSession(record: LeaseRecord, session: LeaseSession): LeaseRecord {
  return record.map((each) => (each.fence === session.fence ? session : each))
}

/** Adds keys. Drops `forget.keys` if `forget.sequence` is new. Returns `session` if unchanged. */
export function withKeys(
  session: LeaseSession,
  added: readonly Buffer[],
  forget?: { readonly sequence: number; readonly keys: readonly Buffer[] },
): LeaseSession {
  const keys = new KeyMap(keysOfSession(session).map((key) => [key.toString('latin1'), key]))
  const isLater = forget !== undefined && forget.sequence > session.sequence
  if (isLater) for (const key of forget.keys) keys.delete(key.toString('latin1'))
  const { size } = keys
  for (const key of added) keys.set(key.toString('latin1'), key)
  if (!isLater && keys.size === size) return session
  const sequence = isLater ? forget.sequence : session.sequence
  return { ...session, sequence, keys: packSessionKeys([...keys.values()]) }
}

// Leases store their own state in keys that are hidden from clients. Such a key consists of
// `LEASE_KEY_PREFIX`, a letter for the kind of key, and the rest. The keys below are those of
// keyspace 0; `LeaseStore` adds the prefix of its keyspace.

/** The key of a lease's record. Given the start of a name, it returns a prefix for scans. */
export function recordKeyOf(name: string): Buffer {
  return keyOf(`r${name}`)
}

export function nameIn(recordKey: Buffer): string {
  return withoutKeyspace(recordKey).toString('utf8', LEASE_KEY_PREFIX.length + 1)
}

/** Each session has its own heartbeat key, so an old session cannot keep a new one alive. */
export function heartbeatKeyOf(name: string, fence: Moment): Buffer {
  return keyOf(`b${fence}${name}`)
}

/** This key exists in every keyspace that has had a lease. */
export const IN_USE_KEY: Buffer = keyOf('u')
/** Exists while the cluster has as many leases as it may have. */
export const FULL_KEY: Buffer = keyOf('f')
/** The leading `LeaseKeeper` and its standby write their own heartbeats to these two keys. */
export const LEADER_KEY: Buffer = keyOf('k0')
export const STANDBY_KEY: Buffer = keyOf('k1')

/** A change of any of these tells keepers that a record has changed. */
export const NOTICE_KEYS: readonly Buffer[] = ['n0', 'n1', 'n2'].map(keyOf)

function keyOf(rest: string): Buffer {
  return Buffer.concat([LEASE_KEY_PREFIX, Buffer.from(rest)])
}
