import { CollectionDigest, digestOfKey, readEntry } from '@cassiopeia/backup'
import type { StoredValue } from '@cassiopeia/client'
import type { RetryPolicy } from '@cassiopeia/env'
import { DataType, ITEMS_TYPE_AT } from '@cassiopeia/protocol'
import type { CopyTarget, TransferRequest } from '../common/client'
import type { SourceCollection, SourceValue } from './source'

export interface KeyComparison {
  readonly isSameValue: boolean
  /** When the key expires in the cluster. */
  readonly expiresAtMs: number | undefined
  /** How many bytes were compared. */
  readonly bytes: number
}

/**
 * Compares a value that was read from Redis with the cluster's key `name`.
 * @returns undefined if the cluster does not have the key.
 */
export async function compareKey(
  target: CopyTarget,
  name: string | Buffer,
  found: SourceValue | SourceCollection,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): Promise<KeyComparison | undefined> {
  if ('value' in found) {
    const entry = await readEntry(target, name, request)
    if (entry === undefined) return undefined
    if (entry !== 'large') {
      const value = entry.value as StoredValue
      const { expiresAtMs } = entry
      return { isSameValue: isSame(value, found.value), expiresAtMs, bytes: value.bytes.length }
    }
    if (found.value.kind !== 'dataType') return { isSameValue: false, expiresAtMs: 0, bytes: 0 }
  }
  const there = await digestOfKey(target, name, request, retryPolicy)
  if (there === undefined) return undefined
  const digest = new CollectionDigest()
  let bytes = 0
  for await (const page of 'value' in found ? [found.value.bytes] : found.pages()) {
    digest.add(page)
    bytes += page.length
  }
  return { isSameValue: digest.equals(there.digest), expiresAtMs: there.expiresAtMs, bytes }
}

function isSame(a: StoredValue, b: StoredValue): boolean {
  if (a.kind !== b.kind) return false
  if (a.bytes.equals(b.bytes)) return true
  // A stream's consumer times are computed from ages, so its bytes differ in each read.
  const isStream = ({ bytes }: StoredValue) => bytes[ITEMS_TYPE_AT] === DataType.stream
  if (a.kind !== 'dataType' || !isStream(a) || !isStream(b)) return false
  return new CollectionDigest().add(a.bytes).equals(new CollectionDigest().add(b.bytes))
}
