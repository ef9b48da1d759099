import { asDiskFailure } from '../base/common/disk-failure'
import { type NodeOptions, parseNodeOptions } from '../base/common/options'
import { Node } from '../node/node'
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

/** Loads the code that the supervisor of `cassio node --cores` needs. */
export function loadLanes(): typeof import('../node/lane-directories') {
  return require('../node/lane-directories')
}

/** Loads the code of `cassio salvage`. */
export function loadSalvage(): typeof import('../node/salvage') {
  return require('../node/salvage')
}

/** Loads the rules that `cassio scaler` shares with the nodes. */
export function loadMachineRules(): typeof import('../cluster/members/autopilot/machines') {
  return require('../cluster/members/autopilot/machines')
}
