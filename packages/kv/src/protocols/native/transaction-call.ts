import {
  CassioError,
  checkSizes,
  HEADER_KIND,
  isDeletedRow,
  KeySet,
  type StoredValue,
  type TransactionAnswer,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { TransactionCoordinator } from '../../replication/transactions/transaction-coordinator'
import type { FoundKey, TransactionView } from '../../replication/transactions/transaction-view'
import { expiring, isStamp, isValue, type SerialCallOptions } from '../../services/keys/serial-call'

const KEYS_MAX = 1_024
/**
 * The maximum size of a snapshot: the current values of the keys, sent on request if the client's
 * reads are outdated. Above this size, or for large collections, the client rereads each key.
 */
const SNAPSHOT_BYTES_MAX = 4 * 1024 * 1024

/**
 * Serves a client's call 'transaction': applies the writes if everything that the client has read
 * is still the same.
 * @param forwarder Runs the call on another node; see `TransactionOptions.elsewhere`. Its argument
 * `bytes` is the size of the keys and values.
 * @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE, and the errors
 * of `TransactionCoordinator.run`.
 */
export async function answerTransaction(
  transactions: Pick<TransactionCoordinator, 'run'>,
  given: unknown,
  { valueBytesMax, deadlineMs, keyspaces, epoch }: SerialCallOptions,
  forwarder?: (
    deadlineMs: number,
    keys: readonly Buffer[],
    bytes: number,
  ) => Promise<TransactionAnswer> | undefined,
): Promise<TransactionAnswer> {
  const { reads, writes, wantsSnapshot } = parseParams(given)
  for (const { key } of reads) checkSizes(key)
  for (const { key, value } of writes) checkSizes(key, value?.bytes, value?.kind, valueBytesMax)
  const keys = [...reads, ...writes].map(({ key }) => key)
  const program = (view: TransactionView): TransactionAnswer => {
    for (const key of keys) keyspaces.check(key, epoch)
    // All keys are looked up before any is compared, so that missing ones are read together.
    const found = reads.map(({ key }) => view.find(key))
    const isSame = reads.every(({ key, stamp, isThere }, i) => {
      if (view.isChanged(key)) return false
      const { changed, value } = found[i]!
      return changed === stamp && isThere === (value !== undefined)
    })
    if (!isSame) return { applied: false, ...(wantsSnapshot && snapshotOf(found)) }
    for (const { key, value } of writes) {
      const isFull = value !== null && keyspaces.quotaRefusalOf(key) !== undefined
      if (isFull) keyspaces.checkGrowth(key, value, view.find(key).value)
      view.change(key, value && asWrite(key, expiring(key, value, keyspaces)))
    }
    return { applied: true }
  }
  const forward = (untilMs: number) => {
    const keyBytes = keys.reduce((sum, { length }) => sum + length, 0)
    return forwarder?.(untilMs, keys, keyBytes + valueBytesOf(writes))
  }
  return transactions.run(program, keys, deadlineMs, { elsewhere: forward })
}

/** Flags a write as a deletion if it is the marker by which SQL deletes a row. */
function asWrite(key: Buffer, value: StoredValue): StoredValue {
  return isDeletedRow(key, value) ? { ...value, isDeletion: true } : value
}

function snapshotOf(found: readonly FoundKey[]): Pick<TransactionAnswer, 'snapshot'> {
  const hasHeader = found.some(({ value }) => value?.kind === HEADER_KIND)
  if (hasHeader || valueBytesOf(found) > SNAPSHOT_BYTES_MAX) return {}
  const copyOf = ({ bytes, kind, expiryMs }: StoredValue) => ({ bytes, kind, expiryMs })
  return { snapshot: found.map(({ value }) => (value === undefined ? null : copyOf(value))) }
}

function valueBytesOf(keys: readonly { readonly value: StoredValue | null | undefined }[]): number {
  return keys.reduce((sum, { value }) => sum + (value?.bytes.length ?? 0), 0)
}

function parseParams(params: unknown): TransactionParams {
  const { reads, writes, wantsSnapshot } = (params ?? {}) as Partial<TransactionParams>
  const isValid =
    Array.isArray(reads) &&
    Array.isArray(writes) &&
    reads.every(
      (read) =>
        Buffer.isBuffer(read?.key) && isStamp(read.stamp) && typeof read.isThere === 'boolean',
    ) &&
    writes.every(
      (write) => Buffer.isBuffer(write?.key) && (write.value === null || isValue(write.value)),
    )
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the transaction is malformed')
  const keys = new KeySet([...reads, ...writes].map(({ key }) => key.toString('latin1')))
  if (keys.size <= KEYS_MAX) {
    return { reads, writes, wantsSnapshot: wantsSnapshot === true && writes.length === 0 }
  }
  throw new CassioError('CASSIO_INVALID', `a transaction may have ${KEYS_MAX} keys`)
}
