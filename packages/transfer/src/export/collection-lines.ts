import { readEntry, readPages } from '@cassiopeia/backup'
import type { StoredValue } from '@cassiopeia/client'
import type { RetryPolicy } from '@cassiopeia/env'
import { abbreviate, CassioError, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import type { StoredEntry } from '../formats/lines'

/** The most attempts to read a collection that keeps being replaced during the read. */
const ATTEMPTS_MAX = 5

/**
 * Yields the export lines of a large collection, one per page. If the key is deleted or replaced
 * meanwhile, no page is marked `last`. After a replacement, the lines of the new value follow.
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

/** Yields a line per page. Returns false if the collection vanished before its last page. */
async function* pageLines(
  client: TransferClient,
  key: Buffer,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): AsyncGenerator<StoredEntry, boolean> {
  // Hold each page back: it is known to be `last` only if no nonempty page follows.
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
    // CASSIO_INVALID before the first page means that the key is no longer a collection.
    if (code !== 'CASSIO_INVALID' || held !== undefined) throw error
  }
  return false
}
