import type {
  ClientAccess,
  ClientFiles,
  ClientKeyspaces,
  ClientSql,
  Coordination,
  Entry,
  IncrementOptions,
  ItemsOptions,
  ItemsPage,
  KeyLocation,
  KeyspaceClient,
  LeaseInfo,
  LeaseListOptions,
  LogLevelOptions,
  ProfileOptions,
  RepairReport,
  RepairSummary,
  ScanEntry,
  StagedCollection,
  WatchConsistency,
  WatchEvent,
  WriteReceipt,
} from '@cassiopeia/client'
import type {
  ClusterMap,
  ConsistencyLevel,
  Explanation,
  HotKeysReport,
  LogLevelAnswer,
  MembersAnswer,
  MembersParams,
  NodeStatus,
} from '@cassiopeia/protocol'
import type { TextOrBytes } from '../shell/parse'

export interface WriteRequest extends RequestOptions {
  readonly ttlMs?: number
  readonly timestamp?: string
  readonly ifAbsent?: boolean
  readonly ifPresent?: boolean
  readonly ifStamp?: string
  readonly fence?: bigint
}

export interface ScanRequest extends RequestOptions {
  readonly prefix?: TextOrBytes
  readonly from?: TextOrBytes
  readonly to?: TextOrBytes
  readonly after?: TextOrBytes
  readonly order?: 'partition' | 'key'
  readonly pageSize?: number
  /** Keys are read as bytes, as they may not be text. */
  readonly keyEncoding: 'buffer'
}

export interface WatchRequest extends CallRequest {
  readonly key?: TextOrBytes
  readonly prefix?: TextOrBytes
  readonly from?: string
  readonly consistency?: WatchConsistency
  readonly keyEncoding: 'buffer'
  readonly onProblem: (error: { readonly code: string; readonly message: string }) => void
}

export interface RepairRequest extends CallRequest {
  readonly partitions?: readonly number[]
  readonly onProgress: (report: RepairReport) => void
}

export interface TouchRequest extends RequestOptions {
  /** Infinity: the value never expires. */
  readonly ttlMs: number
}

/** Options for `deletePrefix` and `deleteAll`. */
export interface DeleteFoundRequest extends RequestOptions {
  readonly onProgress: (report: { readonly deleted: number }) => void
}

/** Options for calls without a consistency level. */
export type CallRequest = Omit<RequestOptions, 'consistency'>

/** The methods of `CassioClient` that verbs (commands such as `get`) need. Tests use a fake. */
export interface VerbClient {
  set(key: TextOrBytes, value: unknown, options: WriteRequest): Promise<WriteReceipt>
  del(key: TextOrBytes, options: WriteRequest): Promise<WriteReceipt>
  deletePrefix(
    prefix: TextOrBytes,
    options: DeleteFoundRequest,
  ): Promise<{ readonly deleted: number }>
  deleteAll(options: DeleteFoundRequest): Promise<{ readonly deleted: number }>
  increment(key: TextOrBytes, by: number, options: IncrementOptions): Promise<number | undefined>
  /** Locks, semaphores and similar. */
  readonly coordination: Coordination
  readonly files: Pick<ClientFiles, 'put' | 'get' | 'info' | 'list' | 'delete'>
  readonly access: Pick<ClientAccess, keyof ClientAccess>
  readonly keyspaces: Pick<ClientKeyspaces, keyof ClientKeyspaces>
  readonly sql: ClientSql
  stage(key: TextOrBytes): StagedCollection
  touch(key: TextOrBytes, options: TouchRequest): Promise<boolean>
  getEntry(key: TextOrBytes, options: RequestOptions): Promise<Entry | undefined>
  itemPages(key: TextOrBytes, options: ItemsOptions): AsyncIterable<ItemsPage>
  has(key: TextOrBytes, options: RequestOptions): Promise<boolean>
  ttl(key: TextOrBytes, options: RequestOptions): Promise<number | undefined>
  getMany(keys: readonly TextOrBytes[], options: RequestOptions): Promise<unknown[]>
  setMany(
    entries: readonly (readonly [TextOrBytes, unknown])[],
    options: WriteRequest,
  ): Promise<WriteReceipt[]>
  keys(options: ScanRequest): AsyncIterable<Buffer>
  scan(options: ScanRequest): AsyncIterable<ScanEntry<unknown, Buffer>>
  watch(options: WatchRequest): AsyncIterable<WatchEvent<unknown, Buffer>>
  leases(options: LeaseListOptions): Promise<LeaseInfo[]>
  status(address: string | undefined, options: CallRequest): Promise<NodeStatus>
  hotKeys(options: CallRequest): Promise<HotKeysReport>
  logLevel(address: string, options: LogLevelOptions): Promise<LogLevelAnswer>
  profile(address: string, options: ProfileOptions): Promise<Buffer>
  explain(key: TextOrBytes, options: CallRequest): Promise<Explanation>
  repair(options: RepairRequest): Promise<RepairSummary>
  members(params: MembersParams, options: CallRequest): Promise<MembersAnswer>
  where(key: TextOrBytes): KeyLocation
  keyspace(name: string): Pick<KeyspaceClient, 'check'>
  clusterMap(): ClusterMap
}

/** The options that a verb passes with each of its requests. */
export interface RequestOptions {
  readonly consistency?: ConsistencyLevel
  readonly timeoutMs?: number
  readonly signal: AbortSignal
}
