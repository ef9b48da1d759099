/**
 * The SDK. Applications need only `CassioClient`.
 *
 * A call goes through these parts:
 *
 * - `client` is the API. `options`, `call-options` and `conditions` check the arguments; `keys`,
 *   `values` and `stored-value` encode keys and values; `answers` decodes the answers.
 * - `session` connects to the cluster, and closes the connections. `events` reports which nodes
 *   come and go.
 * - `dispatcher` sends the call to a node, and again if necessary. `routing-policy`,
 *   `retry-policy`, `wake-policy` and `byte-window` contain its rules. `operation` is the state of
 *   a call in flight, `alarm` wakes it, and `failures` has the errors that end it.
 * - `connection-pool` keeps one `node-connection` to each member. `map-refresher` fetches the
 *   cluster map; `cluster-view` and `route-table` find a key's replicas in it.
 *
 * `keyspaces/` puts requests into a keyspace, and `datacenters/` keeps them in a datacenter. Both
 * are loaded only where they are used.
 *
 * These make several requests for one call:
 *
 * - `batch` runs many calls, `scan` reads page after page, and `watch` follows changes.
 * - `atomic-calls` are operations that a majority of the replicas decides on. `counters` adds to
 *   numbers, and `change-queue` runs the updates of one key in order.
 * - `transactions/` changes several keys atomically, `coordination/` has locks and the like, and
 *   `files/` stores what is larger than a value.
 * - `mirror/` keeps a copy of a prefix current.
 * - `repair-run` repairs all partitions, and `repair-summary` adds up the results.
 *
 * `access` administers users and tokens. `tracing/` gives calls their spans.
 */
export type {
  Address,
  CertificateInfo,
  CertificateUse,
  CertifiedKey,
  Channel,
  Clock,
  Connection,
  ConnectionHandlers,
  DialTls,
  Disk,
  DiskFile,
  DiskLock,
  Listener,
  Network,
  OwnCertificate,
  PeerCertificate,
  Random,
  Rehearsal,
  Timer,
  Timers,
  Tls,
  TlsContext,
  TlsFiles,
  TlsMaterial,
  Tuning,
} from '@cassiopeia/env'
export type { KeyspaceAnswer, KeyspaceInfo, KeyspaceSettings } from '@cassiopeia/protocol'
export {
  type Ability,
  type AccessAnswer,
  type AuditEntry,
  type BackupStatus,
  CassioError,
  type Category,
  type ClientProtocol,
  type ClusterAccess,
  type ClusterBackups,
  type ClusterMap,
  type ClusterMember,
  CONSISTENCY_LEVELS,
  type CollectionInfo,
  type CollectionType,
  ConsistencyLevel,
  type DatacenterReplicas,
  type DatacenterStatus,
  type DatacenterTable,
  ERROR_CODES,
  type ErrorCode,
  type ErrorDetails,
  type Explanation,
  type FilesLoad,
  type FilesProgress,
  type FilesSetting,
  type FilesStatus,
  type Grant,
  type GrantKind,
  type HintStatus,
  type HoldEnd,
  type HotKey,
  type HotKeysReport,
  type Keyspace,
  type KeyspaceBytes,
  type KeyspacePermissions,
  type LevelBlocker,
  type LoginMethod,
  type LogLevelAnswer,
  type LogLevelParams,
  type MemberPhase,
  type MemberRole,
  type MemberStatus,
  type MembersAnswer,
  type MembersParams,
  type MembersPlan,
  type MembersRequest,
  type MoveProgress,
  type MoveStep,
  type NodeCause,
  type NodeLoad,
  type NodeStatus,
  narrowToken,
  type PermissionList,
  type PlainConnections,
  type PlannedDatacenter,
  type PlannedMember,
  type PointGaps,
  type Problem,
  type ProblemKind,
  type PurgeState,
  parseConsistencyLevel,
  type RemovedMember,
  type RepairStatus,
  type ReplicaRow,
  type ReplicaVote,
  type RepositoryRecord,
  type RestoreRecord,
  type RestoreStatus,
  type RowMove,
  type Scheme,
  type SlowerLevel,
  type SqlColumnInfo,
  type SqlConstraint,
  type SqlParameter,
  type SqlParameters,
  type SqlQueryAnswer,
  type SqlRows,
  type SqlSchemaAnswer,
  type SqlSchemaPlan,
  type SqlSchemaStep,
  type SqlState,
  type SqlTableInfo,
  type SqlTableState,
  type SqlValue,
  type SqlWriteAnswer,
  type SqlWriteResult,
  type TargetPlacement,
  type TlsRequirement,
  type TlsStatus,
  type TokenAnswer,
  type TokenLimits,
  type TombstoneHold,
  type User,
  type UserInfo,
  type UserLimits,
  type UsersAnswer,
  type WatchConsistency,
  type Whoami,
} from '@cassiopeia/protocol'
export type { SqlLimits } from '@cassiopeia/sql'
export {
  type AddUserOptions,
  type ClientAccess,
  type GrantRequest,
  inspectToken,
  type PasswordAnswer,
  type PasswordOptions,
  type SetPasswordOptions,
  type TokenInfo,
  type TokenOptions,
} from './admin/access'
export type { LogLevelOptions, ProfileOptions } from './admin/diagnostics'
export type {
  ChangeKeyspaceOptions,
  ClientKeyspaces,
  CreateKeyspaceOptions,
  DropKeyspaceOptions,
  ListKeyspacesOptions,
  UndropKeyspaceOptions,
} from './admin/keyspaces'
export type { MembersOptions, MembersWish } from './admin/members'
export type { RepairFailure, RepairReport, RepairSummary } from './admin/repair-summary'
export type { IncrementOptions, UnboundedIncrementOptions } from './atomic/counters'
export type {
  CallOptions,
  DeleteOptions,
  DeletePrefixOptions,
  ReadOptions,
  RepairOptions,
  ScanOptions,
  ValueOptions,
  WriteOptions,
} from './call-options'
export { CassioClient } from './client'
export type { HashHandle } from './collections/hash-handle'
export type { ListHandle } from './collections/list-handle'
export type { SetHandle } from './collections/set-handle'
export type {
  RankOptions,
  ScoreRangeOptions,
  SortedSetHandle,
} from './collections/sorted-set-handle'
export type { KeyLocation } from './connection/cluster-view'
export type { ClientTlsOptions, CredentialFunction } from './connection/security'
export type { Coordination, OnceOptions } from './coordination/coordination'
export type { Gate } from './coordination/gate'
export type { Held, HoldOptions } from './coordination/membership'
export type { Happening, NextOptions, SignalledEvent, Signals } from './coordination/signals'
export type { WaitOptions } from './coordination/waiting'
export type { DrainOptions, Worker, Workers } from './coordination/workers'
export type { Entry, WriteReceipt } from './dispatch/answers'
export type { OperationOutcome } from './dispatch/operation-name'
export type { ClientEvents, ClientListener, NodeEvent } from './events'
export type {
  ClientFiles,
  FileContent,
  FileInfo,
  FilePutOptions,
  FileRange,
  FileSource,
} from './files/client-files'
export type { FileStream } from './files/file-stream'
export type { DeletionReport } from './keys/batch'
export type { ItemsOptions, ItemsPage } from './keys/items'
export type { Key } from './keys/keys'
export type { ScanEntry } from './keys/scan'
export type { StagedCollection, StagedCommitOptions } from './keys/staged-collection'
export { type StoredKind, StoredValue } from './keys/stored-value'
export type { TouchOptions } from './keys/touch'
export type { KeyspaceClient } from './keyspace-client'
export type { Lease, LeaseInfo, LeaseListOptions, LeaseOptions, LeaseRetaken } from './leases/lease'
export type { Mirror, MirrorEvent } from './mirror/client-mirror'
export type { MirrorOptions } from './mirror/mirror-options'
export { type ClientOptions, type ClientPorts, DEFAULT_PORT } from './options'
export type { PrefixedClient } from './prefixed-client'
export type { ClientSql, SqlBatchOptions, SqlSchemaOptions } from './sql/sql'
export type { SqlSubscription, SqlSubscriptionEvent } from './sql/sql-subscription'
export type { Sqlite, SqlOptions, SqlRow, SqlSubscribeOptions, SqlWrite } from './sql/sql-types'
export type { SqlView, SqlViewCallOptions, SqlViewOptions, SqlViewTerms } from './sql/sql-view'
export type { SqlBatchTotals } from './sql/write-in-batches'
export type { ClientSpan, ClientTracer } from './tracing/tracer'
export type {
  OpenTransaction,
  Transaction,
  TransactionWriteOptions,
} from './transactions/transaction'
export type { ReceivedWatchEvent, Watch, WatchEvent, WatchOptions } from './watch/watch'
