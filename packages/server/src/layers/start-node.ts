import { asDiskFailure, Node, type NodeOptions, parseNodeOptions } from '@cassiopeia/kv'
import { allLayers } from './all-layers'

/**
 * Starts one node in this process, on real ports unless `options.ports` names others. Resolves when
 * the node listens. `node.formed` resolves when the cluster has agreed and requests are served.
 *
 * After a crash at any moment, the same call with the same directory brings back everything that
 * was acknowledged.
 *
 * @throws CassioError CASSIO_CONFIG (with all wrong options), CASSIO_ADDRESS_IN_USE,
 * CASSIO_FOUNDING_MISMATCH, CASSIO_LOCKED, CASSIO_CORRUPT, CASSIO_STORAGE.
 * @example
 * import { startNode } from '@cassiopeia/server'
 *
 * const node = await startNode({ listen: '127.0.0.1:9100', found: true, dataDirectory: 'solo' })
 * await node.formed
 * await node.close()
 */
export async function startNode(options: NodeOptions): Promise<Node> {
  const settings = parseNodeOptions(options)
  try {
    return await Node.start(settings, allLayers())
  } catch (error) {
    throw asDiskFailure(error, 'the node cannot start')
  }
}
