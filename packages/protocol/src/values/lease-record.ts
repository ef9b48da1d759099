import type { Moment } from '../cells/serial-record'
import { CassioError } from '../common/errors'
import { pack, unpack } from './message-pack'

/**
 * What the cluster stores about a lease: its sessions, oldest first. A session begins each time a
 * client takes the lease, and only the last session can be in the state `held`. A session stays in
 * the record until a node has deleted the session's keys, in two passes. Pure.
 *
 *     held ── released, or silent ──> ended ────┐
 *       └──── taken again ──────────> replaced ─┴─ keys deleted twice ──> removed
 *
 * Invariant: a key is listed in its session before it is written with the session's fencing token.
 * @see docs/internals/formats/leases.md
 */
export type LeaseRecord = readonly LeaseSession[]

export interface LeaseSession {
  readonly id: string
  readonly fence: Moment
  readonly ttlMs: number
  readonly user: string
  readonly state: SessionState
  /** The highest `LeaseWriteParams.forget.sequence` that this session has applied. */
  readonly sequence: number
  /** The keys, from `packSessionKeys`. They stay packed, as most heartbeats do not read them. */
  readonly keys: Buffer
}

const STATES = ['held', 'ended', 'replaced'] as const
export type SessionState = (typeof STATES)[number]

type PackedSession = readonly [string, Moment, number, string, number, number, Buffer]

const FORMAT = 1

export function encodeLeaseRecord(record: LeaseRecord): Buffer {
  const sessions = record.map(
    ({ id, fence, ttlMs, user, state, sequence, keys }): PackedSession => {
      return [id, fence, ttlMs, user, STATES.indexOf(state), sequence, keys]
    },
  )
  return pack([FORMAT, sessions])
}

/**
 * @param bytes Undefined if the key has no value.
 * @throws CassioError CASSIO_CORRUPT.
 */
export function decodeLeaseRecord(bytes: Buffer | undefined): LeaseRecord {
  if (bytes === undefined) return []
  try {
    const [format, sessions] = unpack(bytes) as [unknown, PackedSession[]]
    if (format !== FORMAT) throw new RangeError(`its format is ${String(format)}`)
    return sessions.map(([id, fence, ttlMs, user, index, sequence, keys]) => {
      const state = STATES[index]
      const isValid = state !== undefined && isFence(fence) && ttlMs > 0 && Buffer.isBuffer(keys)
      if (!isValid) throw new RangeError('a session is malformed')
      return { id, fence, ttlMs, user, state, sequence, keys }
    })
  } catch (cause) {
    const message = `the record of a lease cannot be read: ${(cause as Error).message}`
    throw new CassioError('CASSIO_CORRUPT', message, {}, { cause })
  }
}

export function isFence(fence: unknown): fence is Moment {
  return typeof fence === 'string' && /^[0-9a-f]{16}$/.test(fence)
}

/** Puts keys into one buffer, each after its length as a u16. */
export function packSessionKeys(keys: readonly Buffer[]): Buffer {
  return Buffer.concat(keys.flatMap((key) => [Buffer.of(key.length >> 8, key.length & 0xff), key]))
}

export function keysOfSession({ keys }: LeaseSession): Buffer[] {
  const found: Buffer[] = []
  for (let at = 0; at + 2 <= keys.length; at += 2 + keys.readUInt16BE(at)) {
    found.push(keys.subarray(at + 2, at + 2 + keys.readUInt16BE(at)))
  }
  return found
}
