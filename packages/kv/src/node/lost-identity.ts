import { type Disk, systemCode, unlessMissing } from '@cassiopeia/env'
import { CassioError, type ClusterMap, decodeClusterMap } from '@cassiopeia/protocol'
import { damageOfRecord, readRecord } from '@cassiopeia/storage'
import { readMarkedId } from '../cluster/topology/disk-mark'
import { clusterMapPath, identityPath } from '../cluster/topology/node-identity'
import { ACCEPT_FILE } from './set-aside'

/**
 * Finds out whose directory this is, if its file `identity` is damaged or missing. A wrong id would
 * give the node another member's replicas and votes. So the record `mark` and the cluster map must
 * agree, unless the map has a single member. After `accept-damage`, one of the two is enough.
 *
 * @param address The node's own. Without it, `mark` is believed if the map lists its id.
 * @returns undefined if `identity` is intact, or the directory is new.
 * @throws CassioError CASSIO_CORRUPT; the disk's errors.
 */
export async function findLostId(
  disk: Disk,
  directory: string,
  address?: string,
): Promise<string | undefined> {
  const names = (await unlessMissing(disk.list(directory))) ?? []
  const wasMember = names.includes('cluster-map') || names.includes('raft')
  const isMissing = wasMember && !names.includes('identity')
  const damage = isMissing ? 'it is missing' : await damageOfRecord(disk, identityPath(directory))
  if (damage === undefined) return undefined
  const members = (await readIntactMap(disk, directory))?.members
  const markedId = await readMarkedId(disk, `${directory}/mark`)
  const here = members?.filter((member) => member.address === address) ?? []
  const found = markedId ?? (here.length === 1 ? here[0]!.id : undefined)
  const member = members?.find(({ id }) => id === found)
  const likely = members === undefined ? found : member?.id
  const agree = markedId !== undefined && member?.address === (address ?? member?.address)
  const isSure = members !== undefined && (agree || members.length === 1)
  if (likely !== undefined && (isSure || names.includes(ACCEPT_FILE))) return likely
  const advice =
    likely === undefined
      ? 'Keep this directory. Start the node at its former address, if that has changed. Otherwise restore a backup, or replace the node if others have all its data.'
      : `If this is the directory of node ${likely}, type this and start the node again: touch ${directory}/${ACCEPT_FILE}`
  const message = `${identityPath(directory)} is damaged: ${damage}`
  throw new CassioError('CASSIO_CORRUPT', message, { advice })
}

/** @returns undefined if the stored map is missing or damaged. */
export async function readIntactMap(
  disk: Disk,
  directory: string,
): Promise<ClusterMap | undefined> {
  const bytes = await readRecord(disk, clusterMapPath(directory)).catch((error) => {
    if (systemCode(error) !== 'CASSIO_CORRUPT') throw error
    return undefined
  })
  return bytes && decodeClusterMap(bytes)
}
