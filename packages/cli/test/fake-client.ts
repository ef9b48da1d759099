import type {
  Coordination,
  Entry,
  IncrementOptions,
  ItemsPage,
  KeyLocation,
  LeaseInfo,
  LeaseListOptions,
  RepairSummary,
  ScanEntry,
  WatchEvent,
  WriteReceipt,
} from '@cassiopeia/client'
import {
  CassioError,
  type ClusterMap,
  type Explanation,
  type HotKeysReport,
  type MembersAnswer,
  type MembersParams,
  type NodeStatus,
} from '@cassiopeia/protocol'
import type { TextOrBytes } from '../src/shell/parse'
import type {
  DeleteFoundRequest,
  RepairRequest,
  ScanRequest,
  TouchRequest,
  VerbClient,
  WatchRequest,
  WriteRequest,
} from '../src/verbs/client'
import { explanation, location, nodeStatus, repairSummary } from './samples'

/** A cluster that is a map. It notes the options of each call, and fails when it is told to. */
export class FakeClient implements VerbClient {
  readonly stored = new Map<string, Entry>()
  readonly calls: [name: string, options: unknown][] = []
  failWith: CassioError | undefined
  /** Calls that never settle, as those to a cluster that is silent. */
  isSilent = false
  superseded = false
  /** What the next repair comes to, and how far it was before. */
  repaired = repairSummary()
  repairedBefore: readonly number[] = []
  seen: NodeStatus = nodeStatus()
  onMembers: (params: MembersParams) => MembersAnswer = () => ({ epoch: 1, move: null })

  /** Tests of users have real nodes. */
  readonly sql = {} as VerbClient['sql']
  readonly keyspaces = {} as VerbClient['keyspaces']
  readonly access = { whoami: async () => ({ isRoot: true }) } as unknown as VerbClient['access']

  async leases(options: LeaseListOptions): Promise<LeaseInfo[]> {
    await this.note('leases', options)
    const terms = { state: 'held', fence: 2n ** 60n, ttlMs: 15_000, user: 'web', keys: 2 } as const
    const names = ['h1/web', 'h2/web'].filter((name) => name.startsWith(options.prefix ?? ''))
    return names.map((name) => ({ name, ...terms }))
  }

  async set(key: TextOrBytes, value: unknown, options: WriteRequest): Promise<WriteReceipt> {
    await this.note('set', options)
    const expiry = options.ttlMs === undefined ? {} : { expiresAtMs: 1_700_000_000_000 }
    this.stored.set(keyOf(key), { value, stamp: STAMP, ...expiry })
    return this.receipt()
  }

  async del(key: TextOrBytes, options: WriteRequest): Promise<WriteReceipt> {
    await this.note('del', options)
    this.stored.delete(keyOf(key))
    return this.receipt()
  }

  async deletePrefix(
    prefix: TextOrBytes,
    options: DeleteFoundRequest,
  ): Promise<{ deleted: number }> {
    await this.note('deletePrefix', options)
    const found = [...this.stored.keys()].filter((key) => key.startsWith(keyOf(prefix)))
    for (const key of found) this.stored.delete(key)
    options.onProgress({ deleted: found.length })
    return { deleted: found.length }
  }

  async deleteAll(options: DeleteFoundRequest): Promise<{ deleted: number }> {
    return this.deletePrefix('', options)
  }

  /** What a watch tells before it ends. */
  watched: readonly WatchEvent<unknown, Buffer>[] = []

  async *watch(options: WatchRequest): AsyncGenerator<WatchEvent<unknown, Buffer>> {
    await this.note('watch', options)
    yield* this.watched
  }

  /** Verbs that need it are tested with real processes. */
  readonly coordination = {} as Coordination
  readonly files = {} as VerbClient['files']

  async increment(
    key: TextOrBytes,
    by: number,
    options: IncrementOptions,
  ): Promise<number | undefined> {
    await this.note('increment', options)
    const value = Number(this.stored.get(keyOf(key))?.value ?? 0) + by
    const { min = value, max = value } = options
    if (value < min || value > max) return undefined
    this.stored.set(keyOf(key), { value, stamp: STAMP })
    return value
  }

  async touch(key: TextOrBytes, options: TouchRequest): Promise<boolean> {
    await this.note('touch', options)
    return this.stored.has(keyOf(key))
  }

  async getEntry(key: TextOrBytes, options: unknown): Promise<Entry | undefined> {
    await this.note('getEntry', options)
    return this.stored.get(keyOf(key))
  }

  async has(key: TextOrBytes, options: unknown): Promise<boolean> {
    await this.note('has', options)
    return this.stored.has(keyOf(key))
  }

  stage(): never {
    throw new Error('this client has no large collections')
  }

  async *itemPages(key: TextOrBytes, options: unknown): AsyncGenerator<ItemsPage> {
    await this.note('itemPages', options)
    const items = this.stored.get(keyOf(key))?.value as unknown[] | undefined
    if (items !== undefined) yield { items, isChanged: false }
  }

  async ttl(key: TextOrBytes, options: unknown): Promise<number | undefined> {
    await this.note('ttl', options)
    const entry = this.stored.get(keyOf(key))
    if (entry === undefined) return undefined
    return entry.expiresAtMs === undefined ? Number.POSITIVE_INFINITY : 59_800
  }

  async getMany(keys: readonly TextOrBytes[], options: unknown): Promise<unknown[]> {
    await this.note('getMany', options)
    return keys.map((key) => this.stored.get(keyOf(key))?.value)
  }

  async setMany(
    entries: readonly (readonly [TextOrBytes, unknown])[],
    options: WriteRequest,
  ): Promise<WriteReceipt[]> {
    return Promise.all(entries.map(([key, value]) => this.set(key, value, options)))
  }

  async *keys(options: ScanRequest): AsyncGenerator<Buffer> {
    for await (const { key } of this.scan(options)) yield key
  }

  async *scan(options: ScanRequest): AsyncGenerator<ScanEntry<unknown, Buffer>> {
    await this.note('scan', options)
    const prefix = keyOf(options.prefix ?? '')
    for (const [hex, { value, stamp }] of this.stored) {
      if (hex.startsWith(prefix)) yield { key: Buffer.from(hex, 'hex'), value, stamp }
    }
  }

  async status(address: string | undefined, options: unknown): Promise<NodeStatus> {
    await this.note('status', { address, ...(options as object) })
    return this.seen
  }

  async hotKeys(options: unknown): Promise<HotKeysReport> {
    await this.note('hotKeys', options)
    const key = Buffer.from('\u001b[31mred')
    return { requests: 200, keys: [{ hash: 1, key, keyBytes: 8, reads: 49.6, writes: 0.4 }] }
  }

  async logLevel(address: string, options: unknown) {
    await this.note('logLevel', { address, ...(options as object) })
    return { level: 'debug', usual: 'info', leftMs: 600_000 }
  }

  async profile(address: string, options: unknown): Promise<Buffer> {
    await this.note('profile', { address, ...(options as object) })
    return Buffer.from('{}')
  }

  async explain(_key: TextOrBytes, options: unknown): Promise<Explanation> {
    await this.note('explain', options)
    return explanation()
  }

  async repair(options: RepairRequest): Promise<RepairSummary> {
    for (const done of this.repairedBefore) {
      options.onProgress({ ...this.repaired, done, waiting: [] })
    }
    await this.note('repair', options)
    return this.repaired
  }

  async members(params: MembersParams, options: unknown): Promise<MembersAnswer> {
    await this.note('members', options)
    return this.onMembers(params)
  }

  clusterMap(): ClusterMap {
    return { clusterId: 'c', partitionBits: 10, members: nodeStatus().members } as never
  }

  /** The keys of other keyspaces, by their names. */
  readonly others = new Map<string, FakeClient>()

  keyspace(name: string): { check(): Promise<void> } {
    const check = async () => {
      if (!this.others.has(name)) throw new CassioError('CASSIO_NO_KEYSPACE', `there is no ${name}`)
    }
    return Object.assign(this.others.get(name) ?? new FakeClient(), { check })
  }

  where(): KeyLocation {
    return location()
  }

  private async note(name: string, options: unknown): Promise<void> {
    this.calls.push([name, options])
    if (this.failWith !== undefined) throw this.failWith
    if (this.isSilent) await new Promise(() => {})
  }

  private receipt(): WriteReceipt {
    return { stamp: STAMP, acknowledged: 2, required: 2, superseded: this.superseded }
  }
}

export const STAMP = '1700000000000-7-0123456789abcdef'

export function unavailable(): CassioError {
  return new CassioError('CASSIO_UNAVAILABLE', '1 of 2 replicas is live', {
    received: 1,
    required: 2,
    causes: [{ node: '127.0.0.1:9001', code: 'CASSIO_CONNECTION', message: 'refused' }],
  })
}

/** Text and its bytes are one key. */
function keyOf(key: TextOrBytes): string {
  return Buffer.from(key).toString('hex')
}
