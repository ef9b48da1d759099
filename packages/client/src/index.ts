/**
 * The SDK. Applications need only `CassioClient`.
 *
 * A call goes through these parts:
 *
 * - `key-value-client` has the calls on keys, and `client` adds those on the cluster. Their state
 *   is in `client-core`. `options` and `call-options` check the arguments.
 * - `keys/` encodes keys and values, and has scans and batches.
 * - `dispatch/` chooses a node for the call, sends the call, retries it if necessary, and decodes
 *   the answer. `failures` builds the errors that end a call.
 * - `connection/` logs in, keeps one connection to each member, and fetches the cluster map.
 *   `events` tells the application when nodes connect and disconnect.
 *
 * `keyspaces/` binds requests to a keyspace, and `datacenters/` keeps requests within a datacenter.
 * Both are loaded only when they are used.
 *
 * The following features are built on top of such calls:
 *
 * - `atomic/` has conditional writes, counters and updates, which a quorum of replicas decides.
 * - `schemas/` gives the keys of a prefix a type, and checks their values.
 * - `transactions/` changes several keys atomically.
 * - `collections/` has hashes, lists, sets and sorted sets, and `sql/` has tables and queries.
 * - `cql/` has statements on CQL tables, and watches of their rows. It is loaded at its first use.
 * - `coordination/` has locks and semaphores.
 * - `leases/` has keys that are deleted when the program that wrote them ends.
 * - `watch/` follows changes, and `mirror/` keeps an up-to-date local copy of a prefix's keys.
 * - `files/` stores data that is too large for a value.
 *
 * `admin/` manages users, keyspaces, members and repairs. `tracing/` creates spans for calls.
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
  TimeSkips,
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
  type AutomaticChange,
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
  type CqlSchemaField,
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
  type FreedName,
  type Grant,
  type GrantKind,
  type HintStatus,
  type HoldEnd,
  type HotKey,
  type HotKeysReport,
  type IndexStatus,
  type Keyspace,
  type KeyspaceBytes,
  type KeyspacePermissions,
  type Labels,
  type LevelBlocker,
  type LoginMethod,
  type LogLevelAnswer,
  type LogLevelParams,
  type MachineStatus,
  type MemberPhase,
  type MemberRole,
  type MemberSelector,
  type MemberStatus,
  type MembersAnswer,
  type MembersParams,
  type MembersPlan,
  type MembersRequest,
  type MoveProgress,
  type MoveStep,
  type NodeCause,
  type NodeDelays,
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
  type TableGrant,
  type TablePermission,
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
export type { MembersOptions } from './admin/members'
export type { RepairFailure, RepairReport, RepairSummary } from './admin/repair-summary'
export type { IncrementOptions, UnboundedIncrementOptions } from './atomic/counters'
export type {
  CallOptions,
  DeleteOptions,
  DeletePrefixOptions,
  ReadOptions,
  RepairOptions,
  ScanOptions,
  UpdateOptions,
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
export type { NextOptions, SignalledEvent, Signals } from './coordination/signals'
export type { WaitOptions } from './coordination/waiting'
export type { DrainOptions, Worker, Workers } from './coordination/workers'
export type { ClientCql } from './cql/cql'
export type {
  CqlBatchOptions,
  CqlColumn,
  CqlOptions,
  CqlPageOptions,
  CqlResult,
  CqlRow,
  CqlStatement,
  CqlValues,
} from './cql/cql-types'
export type { TableEvent, TableWatch, TableWatchOptions } from './cql/table-watch'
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
export type { SchemaIssue, SchemaResult, StandardSchema } from './schemas/schema'
export type { PrefixOptions, TypedClient, TypedTransaction } from './schemas/typed-client'
export type { ClientSql, SqlBatchOptions, SqlSchemaOptions } from './sql/sql'
export type { SqlSubscription, SqlSubscriptionEvent } from './sql/sql-subscription'
export type { Sqlite, SqlOptions, SqlRow, SqlSubscribeOptions, SqlWrite } from './sql/sql-types'
export type { SqlView, SqlViewCallOptions, SqlViewOptions } from './sql/sql-view'
export type { SqlBatchTotals } from './sql/write-in-batches'
export type { ClientSpan, ClientTracer } from './tracing/tracer'
export type {
  OpenTransaction,
  Transaction,
  TransactionWriteOptions,
} from './transactions/transaction'
export type { ReceivedWatchEvent, Watch, WatchEvent, WatchOptions } from './watch/watch'
