import { sizeOfSmall } from '@cassiopeia/kv'
import {
  CELL_STAMP_AT,
  type CollectionInfo,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  collectionInfoOf,
  decodeValue,
  formatStamp,
  isObject,
  omittedIn,
  ValueKind,
  withoutKeyspace,
} from '@cassiopeia/protocol'

/** Describes the cells of a scan by type, size and folder, and adds them up. Pure. */

export const KEY_TYPES = ['value', 'hash', 'list', 'set', 'sortedSet', 'stream', 'lock'] as const
export type KeyType = (typeof KEY_TYPES)[number]

/** The stored value of a lock has the field name 'entries' within this many first bytes. */
const LOCK_HEAD_BYTES = 32
/** `sumUp` lists at most this many of the largest keys that lie in no folder. */
const LARGEST_KEYS = 20

export interface SurveyedKey {
  /** Without its keyspace's internal prefix. */
  readonly key: Buffer
  readonly type: KeyType
  /** The size of the key and its value, in one replica and without compression. */
  readonly bytes: number
  readonly collection: CollectionInfo | undefined
  readonly kind: ValueKind
  readonly value: Buffer
  readonly expiresAtMs: number
  readonly stamp: string
}

export function surveyCell(cell: Buffer): SurveyedKey {
  const key = withoutKeyspace(cellKey(cell, 0))
  const [kind, value, expiresAtMs] = [cellKind(cell, 0), cellValue(cell, 0), cellExpiryMs(cell, 0)]
  const collection = collectionIn(kind, value)
  const type = collection?.type ?? (expiresAtMs > 0 && isLock(kind, value) ? 'lock' : 'value')
  const bytes = key.length + (collection?.bytes ?? value.length)
  const stamp = formatStamp(cell, CELL_STAMP_AT)
  return { key, type, bytes, collection, kind, value, expiresAtMs, stamp }
}

/** A damaged collection counts as a plain value, so that it can be found and deleted. */
function collectionIn(kind: ValueKind, value: Buffer): CollectionInfo | undefined {
  if (kind !== ValueKind.dataType) return undefined
  try {
    return omittedIn(kind, value) ?? collectionInfoOf(sizeOfSmall(value))
  } catch {
    return undefined
  }
}

/** Locks have no `ValueKind` of their own, so this checks for the fields of a `LockLine`. */
function isLock(kind: ValueKind, value: Buffer): boolean {
  if (kind !== ValueKind.messagePack) return false
  if (!value.subarray(0, LOCK_HEAD_BYTES).includes('entries')) return false
  try {
    const { entries, round } = decodeValue(kind, value) as Readonly<Record<string, unknown>>
    if (!Array.isArray(entries)) return false
    return entries.length === 0 ? typeof round === 'number' : entries.every(isLockEntry)
  } catch {
    return false
  }
}

function isLockEntry(entry: unknown): boolean {
  if (!isObject(entry)) return false
  const { id, kind, ttlMs, beat } = entry
  const hasTimes = typeof ttlMs === 'number' && typeof beat === 'number'
  return hasTimes && typeof id === 'string' && (kind === 'alone' || kind === 'shared')
}

/** Returns the key up to and including the first separator after the prefix, if there is one. */
export function folderOf(key: Buffer, prefixBytes: number, separators: Buffer): Buffer | undefined {
  if (separators.length === 0) return undefined
  for (let at = prefixBytes; at < key.length; at += 1) {
    if (separators.includes(key[at]!)) return key.subarray(0, at + 1)
  }
  return undefined
}

export function beginsWith(key: Buffer, prefix: Buffer): boolean {
  return prefix.equals(key.subarray(0, prefix.length))
}

export interface FolderSum {
  readonly folder: Buffer
  keys: number
  bytes: number
}

export interface Sums {
  readonly bytes: number
  readonly folders: readonly FolderSum[]
  /** The largest keys that lie in no folder. */
  readonly largest: readonly SurveyedKey[]
}

export function sumUp(keys: readonly SurveyedKey[], prefixBytes: number, separators: Buffer): Sums {
  const folders = new Map<string, FolderSum>()
  const outside: SurveyedKey[] = []
  let bytes = 0
  for (const each of keys) {
    bytes += each.bytes
    const folder = folderOf(each.key, prefixBytes, separators)
    if (folder === undefined) {
      outside.push(each)
      continue
    }
    const name = folder.toString('latin1')
    const sum = folders.get(name) ?? { folder, keys: 0, bytes: 0 }
    folders.set(name, sum)
    sum.keys += 1
    sum.bytes += each.bytes
  }
  const largest = outside.sort((a, b) => b.bytes - a.bytes).slice(0, LARGEST_KEYS)
  return { bytes, folders: [...folders.values()], largest }
}
