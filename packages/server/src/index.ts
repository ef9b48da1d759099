/**
 * A node of the cluster, to be run in a process of one's own: `startNode` for a real one,
 * `startCluster` for tests, on loopback or on virtual time.
 */
export { CassioError, ERROR_CODES, type ErrorCode } from '@cassiopeia/protocol'
export {
  NODE_OPTIONS,
  type NodeOptions,
  type NodeSettings,
  parseNodeOptions,
} from './common/options'
export { VERSION } from './common/version'
export type { Node } from './node/node'
export { startNode } from './node/start-node'
export {
  storedHash,
  storedList,
  storedSet,
  storedSortedSet,
  storedStream,
} from './redis/data-types/stored-form'
export type { LoopbackCluster } from './testing/loopback-cluster'
export type { SimulatedCluster } from './testing/simulated-cluster'
export {
  type ClusterOptions,
  type SimulatedClusterOptions,
  startCluster,
} from './testing/start-cluster'
export { type FoundedNode, readFoundedNode } from './topology/founded-node'
export type { TlsReload } from './transport/node-tls'
