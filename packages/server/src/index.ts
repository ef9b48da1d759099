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
export { CassioError, ERROR_CODES, type ErrorCode } from '@cassiopeia/protocol'
export {
  type JoinFunction,
  type LaneOptions,
  NODE_OPTION_TABLE,
  NODE_OPTIONS,
  type NodeOptions,
  type NodeSettings,
  parseNodeOptions,
} from './base/common/options'
export { type TraceOptions, traceViolations } from './base/common/trace-options'
export { VERSION } from './base/common/version'
export type { TlsReload } from './base/transport/node-tls'
export type { ObservedMachine, ObservedMember } from './cluster/members/autopilot/machines'
export type { LanePlan } from './cluster/members/plan-lanes'
export { type FoundedNode, readFoundedNode } from './cluster/topology/node-identity'
export { DECODERS } from './compat/decoders'
export { loadLanes, loadMachineRules, loadSalvage, startNode } from './layers/start-node'
export type { Node } from './node/node'
export type { Salvaged } from './node/salvage'
export type { ClusterOptions, SimulatedClusterOptions } from './testing/cluster-options'
export type { LoopbackCluster } from './testing/loopback-cluster'
export type { SimulatedCluster } from './testing/simulated-cluster'
export { startCluster } from './testing/start-cluster'
