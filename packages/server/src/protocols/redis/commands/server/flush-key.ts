/**
 * What a flush does to one key. The record of a held Consul lock is replaced by its lock delay, and
 * a delay is left to expire. Otherwise the next session could acquire the lock before the holder
 * has learned of its loss.
 * @see docs/internals/formats/consul.md
 */
import {
  decodeValue,
  encodeValue,
  KEY_KINDS,
  type StoredValue,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { AtomicKeys } from '../../../../services/keys/transaction-keys'
import { prefixOf } from '../../whole-keys'

const RECORDS = `${KEY_KINDS.consul.prefix}keys/`
const DELAYS = `${KEY_KINDS.consul.prefix}delays/`
/** Consul's longest lock delay. Only a record that no agent has written can exceed it. */
const DELAY_MS_MAX = 60_000

/** Whether `flushKey` may differ from a plain delete. */
export function isLockKey(key: Buffer): boolean {
  return isUnder(RECORDS, key) || isUnder(DELAYS, key)
}

export function flushKey(keys: AtomicKeys, key: Buffer, wallMs: number): void {
  const found = keys.find(key)
  if (found === undefined || (isUnder(DELAYS, key) && found.expiryMs > 0)) return
  const delay = isUnder(RECORDS, key) ? delayOf(found, wallMs) : undefined
  keys.update(key, () => ({ next: null, reply: undefined }))
  if (delay === undefined) return
  const name = withoutKeyspace(key).subarray(RECORDS.length)
  const delayKey = Buffer.concat([prefixOf(key), Buffer.from(DELAYS), name])
  keys.update(delayKey, () => ({ next: delay, reply: undefined, ignoresQuota: true }))
}

function isUnder(prefix: string, key: Buffer): boolean {
  return withoutKeyspace(key).toString('latin1', 0, prefix.length) === prefix
}

function delayOf({ kind, bytes }: StoredValue, wallMs: number): StoredValue | undefined {
  try {
    const record = decodeValue(kind, bytes) as { holder?: { session: string; lockDelayMs: number } }
    const { session, lockDelayMs = 0 } = record.holder ?? {}
    const expiryMs = Math.ceil(wallMs + Math.min(lockDelayMs, DELAY_MS_MAX))
    return lockDelayMs > 0 ? { ...encodeValue(session), expiryMs } : undefined
  } catch {
    // Any client may have written the value.
    return undefined
  }
}
