/**
 * Runs a node of the cluster inside the caller's process. `startNode` starts a real node.
 * `startCluster` starts nodes for tests, on loopback or on virtual time.
 */

export {
  type StoredGroup,
  storedGroup,
  storedHash,
  storedList,
  storedSet,
  storedSortedSet,
  storedStream,
  storedStreamWithGroups,
} from '@cassiopeia/collections'
export {
  type FoundedNode,
  type JoinFunction,
  type LaneOptions,
  type LanePlan,
  loadLanes,
  loadMachineRules,
  loadSalvage,
  NODE_OPTION_TABLE,
  type Node,
  type NodeOptions,
  type NodeSettings,
  type ObservedMachine,
  type ObservedMember,
  parseNodeOptions,
  readFoundedNode,
  type Salvaged,
  type TlsReload,
  type TraceOptions,
  traceViolations,
  VERSION,
} from '@cassiopeia/kv'
export { CassioError, ERROR_CODES, type ErrorCode } from '@cassiopeia/protocol'
export { startNode } from './layers/start-node'
export type { ClusterOptions, SimulatedClusterOptions } from './testing/cluster-options'
export type { LoopbackCluster } from './testing/loopback-cluster'
export type { SimulatedCluster } from './testing/simulated-cluster'
export { startCluster } from './testing/start-cluster'
