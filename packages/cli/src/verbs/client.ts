import type {
  ClientAccess,
  ClientFiles,
  ClientSql,
  Coordination,
  Entry,
  IncrementOptions,
  KeyLocation,
  LeaseInfo,
  LeaseListOptions,
  RepairReport,
  RepairSummary,
  ScanEntry,
  WatchEvent,
  WriteReceipt,
} from '@cassiopeia/client'
import type {
  ClusterMap,
  Explanation,
  HotKeysReport,
  MembersAnswer,
  MembersParams,
  NodeStatus,
} from '@cassiopeia/protocol'
import type { Data } from '../shell/parse'
import type { RequestOptions } from './verb'

export interface WriteRequest extends RequestOptions {
  readonly ttlMs?: number
  readonly timestamp?: string
  readonly ifAbsent?: boolean
  readonly ifPresent?: boolean
  readonly ifStamp?: string
  readonly fence?: bigint
}

export interface ScanRequest extends RequestOptions {
  readonly prefix?: Data
  readonly from?: Data
  readonly to?: Data
  readonly after?: Data
  readonly order?: 'partition' | 'key'
  readonly pageSize?: number
  /** Keys are read as bytes, as they may not be text. */
  readonly keyEncoding: 'buffer'
}

export interface WatchRequest extends CallRequest {
  readonly key?: Data
  readonly prefix?: Data
  readonly from?: string
  readonly keyEncoding: 'buffer'
}

export interface RepairRequest extends CallRequest {
  readonly partitions?: readonly number[]
  readonly onProgress: (report: RepairReport) => void
}

export interface TouchRequest extends RequestOptions {
  /** Infinity: the value never expires. */
  readonly ttlMs: number
}

/** Options for deleting all keys that are found. */
export interface DeleteFoundRequest extends RequestOptions {
  readonly onProgress: (report: { readonly deleted: number }) => void
}

/** Options for calls without a consistency level. */
export type CallRequest = Omit<RequestOptions, 'consistency'>

/** The methods of `CassioClient` that verbs need. Tests replace them with a map. */
export interface VerbClient {
  set(key: Data, value: unknown, options: WriteRequest): Promise<WriteReceipt>
  del(key: Data, options: WriteRequest): Promise<WriteReceipt>
  deletePrefix(prefix: Data, options: DeleteFoundRequest): Promise<{ readonly deleted: number }>
  deleteAll(options: DeleteFoundRequest): Promise<{ readonly deleted: number }>
  increment(key: Data, by: number, options: IncrementOptions): Promise<number | undefined>
  /** Locks, semaphores and similar. */
  readonly coordination: Coordination
  readonly files: Pick<ClientFiles, 'put' | 'get' | 'info' | 'list' | 'delete'>
  readonly access: Pick<ClientAccess, keyof ClientAccess>
  readonly sql: ClientSql
  touch(key: Data, options: TouchRequest): Promise<boolean>
  getEntry(key: Data, options: RequestOptions): Promise<Entry | undefined>
  has(key: Data, options: RequestOptions): Promise<boolean>
  ttl(key: Data, options: RequestOptions): Promise<number | undefined>
  getMany(keys: readonly Data[], options: RequestOptions): Promise<unknown[]>
  setMany(
    entries: readonly (readonly [Data, unknown])[],
    options: WriteRequest,
  ): Promise<WriteReceipt[]>
  keys(options: ScanRequest): AsyncIterable<Buffer>
  scan(options: ScanRequest): AsyncIterable<ScanEntry<unknown, Buffer>>
  watch(options: WatchRequest): AsyncIterable<WatchEvent<unknown, Buffer>>
  leases(options: LeaseListOptions): Promise<LeaseInfo[]>
  status(address: string | undefined, options: CallRequest): Promise<NodeStatus>
  hotKeys(options: CallRequest): Promise<HotKeysReport>
  explain(key: Data, options: CallRequest): Promise<Explanation>
  repair(options: RepairRequest): Promise<RepairSummary>
  members(params: MembersParams, options: CallRequest): Promise<MembersAnswer>
  where(key: Data): KeyLocation
  clusterMap(): ClusterMap
}
