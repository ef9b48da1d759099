import { cellBytes, ValueKind, writeCell } from '@cassiopeia/protocol'
import type { Requester } from '../../replication/coordinator/operation'
import type { NodeContext } from '../../services/keys/node-context'

/**
 * Wraps the session for a GET of an internal key, which may name a chunk of a file. If the replicas
 * lack the chunk, the node reads it from the S3 bucket. So SDKs need no support for buckets.
 */
export function chunkRequester(
  session: Requester,
  node: Pick<NodeContext, 'findChunk'>,
  borrowedKey: Buffer,
  deadlineMs: number,
): Requester {
  const key = Buffer.from(borrowedKey)
  const readChunk = node.findChunk(key)
  if (readChunk === undefined) return session
  const answer = (id: number, bytes: Buffer | undefined) => {
    if (bytes === undefined) return session.onNotFound(id)
    const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
    writeCell(cell, 0, key, bytes, 0, ValueKind.bytes)
    session.onFound(id, cell, 0)
  }
  return {
    spanOf: (id) => session.spanOf?.(id),
    onWritten: (...written) => session.onWritten(...written),
    onFound: (id, cell, at) => session.onFound(id, cell, at),
    onFailed: (id, error) => session.onFailed(id, error),
    onNotFound: (id) =>
      void readChunk(deadlineMs).then(
        (bytes) => answer(id, bytes),
        (error: Error) => session.onFailed(id, error),
      ),
  }
}
