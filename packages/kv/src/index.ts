/**
 * The key-value node: cluster, replication and the native protocol. This file lists all that the
 * layers may use. A test caps its size, so prefer a method of `NodeContext` to a new export.
 */

// Starting a node, and the interface that a layer implements. Begin with `node/layer.ts`.

export { everySecond, type Layer, type LayerHost, type Layers } from './node/layer'
export { Node } from './node/node'
export type { Salvaged } from './node/salvage'
export { HeldConnection } from './node/start-gate'
export { type ClientCall, type PeerCall, unknownMethod } from './services/keys/call-table'
export { MAP_WAIT_MS, type NodeContext } from './services/keys/node-context'

// Options, budgets, counters and timers.

export { cassandraAddresses } from './base/common/cassandra-addresses'
export type { Counters } from './base/common/counters'
export { Deadlines, type Due } from './base/common/deadlines'
export { asDiskFailure } from './base/common/disk-failure'
export { type MemoryPage, MemoryPages, PAGE_BYTES } from './base/common/memory-pages'
export {
  BUCKET_MOVER_BYTES,
  BUCKET_READS_BYTES_MIN,
  optionToRaise,
  vectorBytesOf,
} from './base/common/memory-plan'
export {
  DEFAULT_DATACENTER,
  type JoinFunction,
  type LaneOptions,
  NODE_OPTION_TABLE,
  type NodeOptions,
  type NodeSettings,
  ownMachineAddress,
  parseNodeOptions,
} from './base/common/options'
export type { SharedTimer } from './base/common/shared-timer'
export { usesShortcut } from './base/common/shortcuts'
export { type TraceOptions, traceViolations } from './base/common/trace-options'
export { VERSION } from './base/common/version'

// Reading and writing keys on behalf of a client.

export type { ClientKeyspace } from './services/keys/client-keyspace'
export { cellOf } from './services/keys/collection-reader'
export { OUTDATED } from './services/keys/collection-reads'
export { checkWaiting, type SilenceTimer, type WaitingClient } from './services/keys/giving-up'
export { sizeOfSmall } from './services/keys/items-call'
export {
  despiteQuota,
  type FoundCollection,
  type FoundValue,
  foundWith,
  type KeyOperation,
  versionIn,
} from './services/keys/key-operation'
export type {
  KeyService,
  UpdateOptions,
  WriteReceipt,
} from './services/keys/key-service'
export { isReceipt, type Receipt } from './services/keys/receipts'
export { type BudgetWaiter, RequestBudget } from './services/keys/request-budget'
export {
  checkRequest,
  checkWritable,
  type KeyUse,
  passesGuards,
  READ_ONLY_ERROR,
} from './services/keys/request-guards'
export {
  type CollectionChanger,
  expiringWithoutDefault,
  isStamp,
  isValue,
  levelIn,
} from './services/keys/serial-call'
export type { AtomicKeys, TransactionKeys } from './services/keys/transaction-keys'
export type { KeyspaceLoader } from './services/keyspaces/keyspace-loader'

// Large collections, whose elements are cells of their own.

export type { ElementSession } from './replication/large-collections/element-session'
export type { CopyOrder } from './services/collections/copy-collection'
export { GenerationService } from './services/collections/generation-service'
export type { StagingCaller } from './services/collections/staging'

// Plain requests, slices and mutations, as the coordinator sends them to the replicas.

export { type RequestGate, refusalError } from './replication/coordinator/admission/request-gate'
export {
  type Refusal,
  type Waiter,
  WaitQueue,
} from './replication/coordinator/admission/wait-queue'
export { type AnsweredPartition, confirmNext } from './replication/coordinator/confirm-next'
export { type DeleteKeysOptions, deleteKeys } from './replication/coordinator/delete-keys'
export { parseKey } from './replication/coordinator/explainer'
export { epochIn } from './replication/coordinator/keyspace-rules'
export { PARTITION_OPERATIONS_MAX, type Requester } from './replication/coordinator/operation'
export { assignReplicas } from './replication/coordinator/scans/assign-replicas'
export { ScanHedge } from './replication/coordinator/scans/scan-hedge'
export { parsePageAnswer } from './replication/coordinator/scans/scan-messages'
export {
  type ColocatedPage,
  type ColocatedRange,
  Scanner,
} from './replication/coordinator/scans/scanner'
export { TombstonePiles } from './replication/coordinator/tombstone-piles'

// Atomic operations and transactions.

export { type ForwardedCall, type Forwarder, NotForwarded } from './replication/paxos/forwarder'
export { countsOutside } from './replication/paxos/home/home-replicas'
export type { Effect, KeyState, Task } from './replication/paxos/operations/advance'
export { readDecided } from './replication/paxos/read-decided'
export type { SerialService } from './replication/paxos/serial-service'
export { byName, type Elsewhere } from './replication/transactions/transaction-job'
export {
  nameOf,
  READ_BYTES_MAX,
  TRANSACTION_KEYS_MAX,
  tooManyBytes,
} from './replication/transactions/transaction-view'

// Watches.

export { decodeCursor, type WatchCursor } from './replication/watch/cursor'
export type { ExpiryFeed } from './replication/watch/expiry-feed'
export { readVersion } from './replication/watch/feed-reads'
export { parseFilter, prefixesOf, readableFilter } from './replication/watch/filter'
export { type WatchLevel, watchLevelFor } from './replication/watch/watched-replicas'
export type { WatchBatch, WatchEvent, Watcher } from './replication/watch/watcher'
export { feedName, parseWatchParams, SESSION_MS, type Watches } from './replication/watch/watches'

// This node's own replica, and its repair.

export type { RepairService } from './replication/repair/repair-service'
export type { RepairState } from './replication/repair/repair-state'
export type { LocalReplica, Postings } from './replication/replica/local-replica'
export {
  encodeEnds,
  PAGE_BYTES_MAX,
  PAGE_CELLS_MAX,
  pageBytesOf,
  readPage,
} from './replication/replica/page-reader'
export { BEHIND } from './replication/replica/read-or-shed'
export type { RepairCutoffs } from './replication/replica/repair-cutoffs'
export {
  BATCH_BYTES_MAX,
  type PartitionAccess,
  type Slice,
  type SliceAnswer,
  type SlicePage,
  type SliceRange,
} from './replication/replica/slice'
export {
  AnswerWriter,
  SIZED_BYTES_MAX,
  SLICE_BYTES_MAX,
  SLICE_KEYS_MAX,
} from './replication/replica/slice-format'
export { isLeftover, type ReservedKeys } from './replication/replica/stored/reserved-keys'
export { momentOf } from './replication/statement-copies/whole-rule'

// Logins and permissions.

export { audited } from './cluster/access/access-calls'
export type { AccessControl } from './cluster/access/access-control'
export { type Origin, originOf, type UserDirectory } from './cluster/access/authorization'
export { keyText } from './cluster/access/key-text'
export { type ForwardedLogin, Login } from './cluster/access/login'
export { needOfRoute } from './cluster/access/needs/http'
export { isMet, type KeyNeed, type Need } from './cluster/access/needs/need'
export { REDIS_NEEDS, type RedisNeed } from './cluster/access/needs/redis'
export { parsePassword } from './cluster/access/parse-edit'
export { ConnectionSlot } from './cluster/access/user-quotas'

// The cluster map, its members and their health.

export type { MemberLoads } from './cluster/gossip/member-loads'
export type { Finding } from './cluster/health/own-problems'
export type { HealthSource } from './cluster/health/readiness'
export type { ObservedMachine, ObservedMember } from './cluster/members/autopilot/machines'
export {
  activeHolds,
  HOLD_LAPSE_MS,
  type HoldEdit,
} from './cluster/members/backups/tombstone-holds'
export { EditQueue } from './cluster/members/edit-queue'
export { type Propose, type SchemaEditCall, tooFewVoters } from './cluster/members/leader-calls'
export type { MembersService } from './cluster/members/members-service'
export type { LanePlan } from './cluster/members/plan-lanes'
export { type ClusterView, downCause, quorumOf, type Row } from './cluster/topology/cluster-view'
export { confirmMap } from './cluster/topology/confirm-map'
export { reusedNames } from './cluster/topology/freed-names'
export { placementTableOf } from './cluster/topology/goal-rows'
export {
  areVotersSilent,
  CONFIRM_MS,
  hasMap,
  isNewestMap,
  type MapParts,
} from './cluster/topology/has-map'
export { keyspacesMaxOf, partitionsFrom, usedBlocks } from './cluster/topology/keyspace-blocks'
export { haveQuorum, rowsOfKeyspaces } from './cluster/topology/keyspace-quorums'
export { Leadership, leadingMember } from './cluster/topology/leadership'
export { applyChange } from './cluster/topology/map-change'
export type { Membership } from './cluster/topology/membership'
export { type FoundedNode, readFoundedNode } from './cluster/topology/node-identity'
export {
  checkReplicas,
  type Fields,
  fieldsOf,
  PeerInterface,
} from './cluster/topology/peer-interface'
export { votersOf } from './cluster/topology/voters'

// Connections, calls between nodes, and the native protocol.

export { clientCertificateError } from './base/transport/certificate-trust'
export { ClientAccount } from './base/transport/client-budget'
export type { Flusher } from './base/transport/flusher'
export type { InboundConnection } from './base/transport/inbound-connection'
export { INPUT_FREE_BYTES, type InputHolder, InputShare } from './base/transport/input-budget'
export { LentMemory } from './base/transport/lent-memory'
export type { LoopTime } from './base/transport/loop-time'
export type { TlsReload } from './base/transport/node-tls'
export { type OutputBudget, type OutputHolder, OutputShare } from './base/transport/output-budget'
export type { PeerCalls } from './base/transport/peer-calls'
export type { PeerLink } from './base/transport/peer-link'
export { cqlRefusal, REDIS_REFUSAL } from './base/transport/plain-callers'
export { type Progress, ProgressWatch } from './base/transport/progress-watch'
export { HTTP_REQUEST_LINE } from './base/transport/protocol-of'
export { TimeSlices } from './base/transport/time-slices'
export type { TransportPorts } from './base/transport/transport-ports'

// Stamps and clocks.

export { stampAbove } from './base/clock/stamp-above'
export type { Stamper } from './base/clock/stamper'

// Metrics, status and traces.

export { type LevelCode, Outcome, outcomeOf, SERIAL, Verb } from './base/telemetry/request-times'
export type { Span, Tracing } from './base/telemetry/tracing'
export { EXPOSITION_TYPE } from './services/reports/exposition'
export type { BucketCounts, LeaseCounts } from './services/reports/metric'

// Code that a node loads only when it is used.

export {
  loadCopyCollection,
  loadEditKeyspaces,
  loadKeyspaceForms,
  loadLanes,
  loadMachineRules,
  loadNameReuse,
  loadSalvage,
  loadStageCall,
  loadStoreResult,
} from './lazy'
