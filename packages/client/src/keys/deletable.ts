import {
  atLeastQuorum,
  CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  Permissions,
  type Whoami,
} from '@cassiopeia/protocol'
import type { Replication } from '../connection/cluster-view'

/** The consistency level for deleting by prefix: high enough to find every quorum write. */
export function deletionLevel(asked: ConsistencyCode, keyspace: Replication): ConsistencyCode {
  if (asked === ConsistencyLevel.LOCAL_ONE) return ConsistencyLevel.LOCAL_QUORUM
  if (keyspace.scheme === undefined) return atLeastQuorum(asked, keyspace.replicationFactor)
  // Only the home datacenters count for QUORUM, and ONE, TWO or THREE might ask no replica there.
  return asked < ConsistencyLevel.QUORUM ? ConsistencyLevel.QUORUM : asked
}

/**
 * Checks, before a prefix is deleted, that the user may delete every key in it that the user can
 * see. Scans only the ranges that the user may read but not write.
 * @param keysOf Scans the keys with a prefix.
 * @throws CassioError CASSIO_FORBIDDEN.
 */
export async function checkDeletable(
  whoami: Whoami,
  prefix: Buffer,
  keysOf: (prefix: Buffer) => AsyncIterable<Buffer>,
  keyspaceId?: number,
): Promise<void> {
  if (whoami.isRoot) return
  const all = Permissions.of(whoami)
  const permissions = keyspaceId === undefined ? all : all.inKeyspace(keyspaceId)
  for (const readable of permissions.readableWithin(prefix).prefixes) {
    if (permissions.mayWrite(readable)) continue
    for await (const key of keysOf(readable)) {
      if (permissions.mayWrite(key)) continue
      const { user } = whoami
      const shown = JSON.stringify(key.toString())
      const message = `nothing was deleted: the user ${user} may read ${shown}, but not delete it`
      const advice = 'Delete a prefix that the user may write; `cassio whoami` lists them.'
      throw new CassioError('CASSIO_FORBIDDEN', message, { advice })
    }
  }
}
