import { CassioError } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'

/** All refused reads share this error: an overloaded node has no time for stack traces. */
export const BEHIND: CassioError = new CassioError(
  'CASSIO_OVERLOADED',
  'more reads wait for the disk than it can serve',
)

/**
 * Reads a key for a client's request, like `CellStore.read`. While the disk is behind, a read that
 * needs the disk fails with CASSIO_OVERLOADED. Otherwise the disk's queue would grow without bound:
 * when a request times out, the next one is admitted, but the old read stays in the queue.
 */
export function readOrShed(
  store: CellStore,
  key: Buffer,
  from: number,
  to: number,
  partition: number,
  hash: number,
  sink: ReadSink,
  token: number,
): void {
  if (store.isBehindWithReads !== true) store.read(key, from, to, partition, hash, sink, token)
  else if (!store.readNow(key, from, to, partition, hash, sink, token)) {
    sink.onReadFailed(token, BEHIND)
  }
}
