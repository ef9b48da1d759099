import { readEntry, readPages } from '@cassiopeia/backup'
import type { StoredValue } from '@cassiopeia/client'
import type { RetryPolicy } from '@cassiopeia/env'
import { abbreviate, CassioError, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import type { StoredEntry } from '../formats/lines'

/** A key that is replaced while its pages are read is begun at most this often. */
const ATTEMPTS_MAX = 5

/**
 * Returns the lines of a key in which a scan has found a large collection. If the key is deleted or
 * replaced meanwhile, the pages so far get no last one, and its new value follows.
 * @throws CassioError.
 */
export async function* collectionLines(
  client: TransferClient,
  key: Buffer,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): AsyncGenerator<StoredEntry, void> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    if (yield* pageLines(client, key, request, retryPolicy)) return
    const entry = await retryPolicy.run(() => readEntry(client, key, request))
    if (entry === 'large') continue
    if (entry !== undefined) yield { ...entry, key, value: entry.value as StoredValue }
    return
  }
  const what = `${abbreviate(key.toString())} was replaced ${ATTEMPTS_MAX} times while it was read`
  const advice = 'Continue with --resume when it is replaced less often.'
  throw new CassioError('CASSIO_FAILED', what, { advice })
}

/** @returns whether the collection was there until its last page. */
async function* pageLines(
  client: TransferClient,
  key: Buffer,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): AsyncGenerator<StoredEntry, boolean> {
  // The last page may have no items, so each is held back until it is known whether more follow.
  let held: StoredValue | undefined
  let page = 0
  try {
    for await (const each of readPages(client, key, request, retryPolicy)) {
      const { stored, cursor, expiresAtMs, stamp, isChanged } = each
      if (each.collection === undefined) return false
      if (stored !== undefined && held !== undefined) yield { key, value: held, page: page++ }
      held = stored ?? held
      if (cursor !== undefined || held === undefined) continue
      const entry = { key, value: held, expiresAtMs, stamp }
      const isOneValue = page === 0 && !isChanged && held.bytes.length <= DATA_TYPE_BYTES_MAX
      yield isOneValue ? entry : { ...entry, page, last: true, changing: isChanged }
      return true
    }
  } catch (error) {
    const { code, message } = error as CassioError
    if (code === 'CASSIO_CORRUPT') {
      const advice = 'Restore or delete this key, then continue with --resume.'
      const text = `${abbreviate(key.toString())}: ${message}`
      throw new CassioError(code, text, { advice }, { cause: error })
    }
    // The key has a value of another kind by now.
    if (code !== 'CASSIO_INVALID' || held !== undefined) throw error
  }
  return false
}
