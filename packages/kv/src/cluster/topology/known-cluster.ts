import type { Disk } from '@cassiopeia/env'
import { pack, unpack } from '@cassiopeia/protocol'
import { damageOfRecord, readRecord, writeRecord } from '@cassiopeia/storage'

/**
 * The file `known-cluster` records that a node has seen a cluster, but has no map of it yet. Such a
 * node never founds a new cluster, even if it restarts while that cluster cannot be reached.
 */
function knownClusterPath(dataDirectory: string): string {
  return `${dataDirectory}/known-cluster`
}

export function rememberCluster(disk: Disk, directory: string, clusterId: string): Promise<void> {
  return writeRecord(disk, knownClusterPath(directory), pack({ clusterId }))
}

/** @returns the cluster's id; undefined if the node has seen none. */
export async function readKnownCluster(disk: Disk, directory: string): Promise<string | undefined> {
  if ((await damageOfRecord(disk, knownClusterPath(directory))) !== undefined) return 'unknown'
  const bytes = await readRecord(disk, knownClusterPath(directory))
  return bytes && (unpack(bytes) as { readonly clusterId: string }).clusterId
}
