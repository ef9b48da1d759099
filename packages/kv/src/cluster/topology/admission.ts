import { CassioError, type ClusterMap } from '@cassiopeia/protocol'

/** A node's description of itself when it connects. */
export interface PeerClaim {
  readonly nodeId: string
  readonly address: string
  /** Empty if the node has no cluster map yet. */
  readonly clusterId: string
  /** The epoch of its map; 0 if it has none, or does not send it. */
  readonly epoch: number
}

/**
 * Checks whether a node that connects is a member. Members are recognised by id, because an address
 * may have changed.
 *
 * @param map This node's map; undefined if it has none yet.
 * @throws CassioError if the connecting node is not a member. The message says why.
 */
export function checkMember(
  map: ClusterMap | undefined,
  own: { readonly id: string; readonly address: string },
  { nodeId, address, clusterId, epoch }: PeerClaim,
): void {
  if (nodeId === own.id) {
    throw new CassioError(
      'CASSIO_IDENTITY',
      `${address} and ${own.address} have the same node id ${nodeId}; ` +
        'one data directory is a copy of the other, or one node has two addresses',
    )
  }
  if (map === undefined) return
  if (clusterId !== '' && map.clusterId !== clusterId) {
    throw new CassioError(
      'CASSIO_IDENTITY',
      `${address} belongs to cluster ${clusterId}, ${own.address} to ${map.clusterId}`,
    )
  }
  if (map.members.some(({ id }) => id === nodeId)) return
  const removed = map.removed.find(({ id }) => id === nodeId)
  if (removed !== undefined) throw removedError(removed.epoch)
  // The connecting node has a newer map, so it may have joined without this node knowing yet.
  if (epoch > map.epoch) return
  const member = map.members.find((each) => each.address === address)
  throw new CassioError(
    'CASSIO_IDENTITY',
    member === undefined
      ? `${address} is not a member of cluster ${map.clusterId}: start it with --join to make it one`
      : `${address} has no data and is not node ${member.id}, as which the cluster knows it: start it with that ` +
          'data directory (mount its disk), or, if the data is lost, start it with --join and then type: ' +
          `cassio members --replace ${member.id.slice(0, 8)}=${address}`,
  )
}

export function removedError(epoch: number): CassioError {
  const message =
    `this node was removed from the cluster at epoch ${epoch}: to join again, start it with an ` +
    'empty directory and --join. Keep the old directory if keys were declared lost.'
  return new CassioError('CASSIO_REFUSED', message)
}
