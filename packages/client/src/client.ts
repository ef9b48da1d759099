import { processVariables } from '@cassiopeia/env'
import {
  BoundedMap,
  type ClusterMap,
  DEFAULT_KEYSPACE,
  type HotKeysReport,
  type LogLevelAnswer,
  type MemberSelector,
  type MemberStatus,
  type MembersAnswer,
  type NodeStatus,
  parseSelector,
  wrongOptions,
} from '@cassiopeia/protocol'
import { ClientAccess } from './admin/access'
import type { LogLevelOptions, ProfileOptions } from './admin/diagnostics'
import { ClientKeyspaces } from './admin/keyspaces'
import { type MembersOptions, membersParams } from './admin/members'
import { repairCluster } from './admin/repair-run'
import type { RepairSummary } from './admin/repair-summary'
import { type CallOptions, checkKeyspaceName, NO_OPTIONS, type RepairOptions } from './call-options'
import { ClientCore, scanCallerOf } from './client-core'
import { type Control, controlOver } from './control'
import { Coordination } from './coordination/coordination'
import type { ClientCql } from './cql/cql'
import type { OperationOutcome } from './dispatch/operation-name'
import { ANY_NODE } from './dispatch/routing-policy'
import type { ClientEvents, ClientListener } from './events'
import { ClientFiles } from './files/client-files'
import { KeyValueClient } from './key-value-client'
import { KeyspaceClient } from './keyspace-client'
import type { ClientOptions } from './options'
import { ClientSql } from './sql/sql'

/** `keyspace()` caches this many clients, because each client has its own queues for `update`. */
const KEYSPACE_CLIENTS_MAX = 256

/**
 * A client of a Cassiopeia cluster. Make one for each process and share it.
 *
 * Any number of calls may be in flight; those made in the same turn of the event loop are sent
 * together. Every call settles by its deadline. Until then it is retried, if retrying is safe.
 *
 * Calls reject with a `CassioError`. Its `code` is stable, and its `applied` says whether a write
 * may have taken effect. Any call may fail with CASSIO_TIMEOUT, CASSIO_CONNECTION,
 * CASSIO_UNAVAILABLE, CASSIO_OVERLOADED, CASSIO_UNAUTHORIZED, CASSIO_FORBIDDEN, CASSIO_ABORTED,
 * CASSIO_IDENTITY or CASSIO_CLOSED. A method's comment lists its additional codes.
 *
 * Wrong arguments and unknown options cause a TypeError or RangeError: as a rejection, or thrown if
 * the call returns no promise.
 *
 * Buffers that you pass are copied before the call returns. Buffers that you get are yours.
 */
export class CassioClient extends KeyValueClient {
  private readonly keyspaceClients = new BoundedMap<KeyspaceClient>({
    entriesMax: KEYSPACE_CLIENTS_MAX,
  })
  /** Locks, semaphores, leaders and other ways to coordinate programs on different machines. */
  readonly coordination: Coordination
  /** Files of any size. They are stored apart from the keys. */
  readonly files: ClientFiles
  /** Users, their permissions and their tokens. */
  readonly access: ClientAccess
  /** Creates, changes, drops and lists keyspaces. */
  readonly keyspaces: ClientKeyspaces
  /** SQL tables, queries, and subscriptions to queries. */
  readonly sql: ClientSql
  private loadedCql: ClientCql | undefined

  /** Makes a client from a connection string. The options override it. */
  constructor(url: string, options?: ClientOptions)
  /**
   * Checks the options. It opens no connection yet.
   *
   * A connection string is `HOST:PORT,...` or
   * `cassio://USER:PASSWORD@HOST:PORT,.../KEYSPACE?NAME=VALUE`, with `cassios://` to require TLS.
   * The password of the user `default` is the cluster's secret. The parameters are `consistency`,
   * `timeoutMs`, `datacenter`, `failover`, `servername`, and the files `ca`, `cert` and `key`.
   * Options override the string.
   * @throws CassioError CASSIO_CONFIG, which names every wrong option.
   * @example
   * import { CassioClient } from '@cassiopeia/client'
   *
   * const client = new CassioClient({ contactPoints: ['127.0.0.1:9000'], timeoutMs: 10_000 })
   * await client.connect()
   * await client.disconnect()
   */
  constructor(options?: ClientOptions)
  /** Makes a client that shares the connections of another client. @internal */
  constructor(core: ClientCore)
  constructor(given: string | ClientOptions | ClientCore = {}, options?: ClientOptions) {
    const isUrl = typeof given === 'string' || given instanceof URL
    // An unset variable in the place of the string must not lead to the default address.
    if (!isUrl && typeof options === 'object') {
      throw wrongOptions('client', ['the connection string before the options is missing'])
    }
    const source = isUrl ? loadConnectionOptions().optionsOfString(`${given}`, options) : given
    const core = source instanceof ClientCore ? source : ClientCore.create(source)
    super(core)
    const { root } = core
    const { caller, atomic } = root
    caller.tracing?.instrument(this)
    this.coordination = new Coordination(this, () => core.linePorts)
    this.access = new ClientAccess(caller)
    this.keyspaces = new ClientKeyspaces(caller)
    const viewCallers = () => ({ caller, scans: scanCallerOf(caller), atomic })
    this.sql = new ClientSql(caller, root.settings.timeoutMs, viewCallers)
    // Files are always stored through the default keyspace.
    this.files =
      core === root ? new ClientFiles(this, () => core.session) : new CassioClient(root).files
  }

  /**
   * Makes a client from the connection string in `CASSIO_URL` or `CASSIO_CONTACT`. The command's
   * other variables, such as `CASSIO_SECRET_FILE` and `CASSIO_KEYSPACE`, supply what it leaves out.
   * @param options Override the variables.
   * @param variables Default: `process.env`.
   * @throws CassioError CASSIO_CONFIG, also if nothing names a node.
   * @example
   * import { CassioClient } from '@cassiopeia/client'
   *
   * const client = CassioClient.fromEnv({}, { CASSIO_URL: 'cassio://127.0.0.1:9000' })
   * await client.disconnect()
   */
  static fromEnv(
    options: ClientOptions = {},
    variables: Readonly<Record<string, string | undefined>> = processVariables(),
  ): CassioClient {
    return new CassioClient(loadConnectionOptions().optionsOfEnvironment(variables, options))
  }

  /** CQL tables: statements, and watches of rows. */
  get cql(): ClientCql {
    const loaded = require('./cql/cql') as typeof import('./cql/cql')
    this.loadedCql ??= new loaded.ClientCql(this.core.caller)
    return this.loadedCql
  }

  /**
   * Connects to a contact point and fetches the cluster map. Connections to the other members
   * follow in the background. Other calls wait until `connect` is done, and concurrent calls of
   * `connect` share one attempt. After a failure the next call of any kind connects again.
   * @throws CassioError CASSIO_CONNECTION, with a cause for each contact point, when none was
   *   reached within `connectTimeoutMs`; CASSIO_UNAVAILABLE when the cluster has not formed by
   *   then; CASSIO_UNAUTHORIZED at once when every contact point refuses the secret; CASSIO_PROTOCOL
   *   at once when the nodes are older than 0.7.0, or below feature level 9; CASSIO_CLOSED after
   *   `disconnect`.
   */
  connect(): Promise<void> {
    return this.core.session.connect()
  }

  /**
   * Refuses new calls, ends waits with CASSIO_CLOSED, finishes the calls that have begun, releases
   * locks and leases, and closes all connections for good. Loops over watches and mirrors end. This
   * method never fails, and may be called twice.
   */
  disconnect(): Promise<void> {
    return this.core.session.disconnect()
  }

  /** Calls `disconnect`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.disconnect()
  }

  /**
   * Calls `listener` on each event with this name (see `ClientEvents`), until `off` or
   * `disconnect`. Exceptions in listeners are ignored.
   * @throws TypeError for an unknown event.
   * @example
   * client.on('nodeLost', ({ address, error }) => console.warn(address, error.message))
   */
  on<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): this {
    this.core.session.listeners.add(name, listener)
    return this
  }

  /** Removes a listener that was added with `on`. */
  off<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): this {
    this.core.session.listeners.remove(name, listener)
    return this
  }

  /**
   * Returns a client for the keys of a keyspace. It uses the connections of this client, and sends
   * no request yet. A call without a consistency level uses this client's level, if you gave the
   * client one, and otherwise the keyspace's level.
   * @param name 'default' is the keyspace that every cluster has.
   * @throws TypeError if `name` is empty or not text.
   * @example
   * const plain = client.keyspace('default')
   * await plain.set('pet:6', 'Nala')
   */
  keyspace(name: string): KeyspaceClient {
    checkKeyspaceName(name)
    const known = this.keyspaceClients.get(name)
    if (known !== undefined) return known
    const isOwn = name === (this.core.caller.keyspaceName ?? DEFAULT_KEYSPACE)
    const inner = isOwn ? this : new CassioClient(this.core.inKeyspace(name))
    const made = new KeyspaceClient(name, inner, inner.core.caller, inner.core.leases)
    this.keyspaceClients.set(name, made)
    return made
  }

  /**
   * Finds out what became of an atomic operation whose call failed with `applied: 'unknown'`. It
   * does not cover transactions.
   * @param operation The error's `operation`.
   * @example
   * import { CassioError } from '@cassiopeia/client'
   *
   * try {
   *   await client.increment('tickets:2')
   * } catch (error) {
   *   if (!(error instanceof CassioError) || error.operation === undefined) throw error
   *   const { state } = await client.outcome(error.operation)
   *   if (state !== 'done') throw error
   * }
   */
  outcome(operation: string, options: CallOptions = NO_OPTIONS): Promise<OperationOutcome> {
    return this.core.atomic.outcome(operation, options)
  }

  /**
   * The state of the cluster as one node sees it.
   * @param address HOST:PORT of a member or contact point. Default: any node.
   * @throws CassioError CASSIO_INVALID for any other address; CASSIO_CONNECTION.
   * @example
   * for (const { address, state } of (await client.status()).members) console.log(address, state)
   */
  async status(address?: string, options?: CallOptions): Promise<NodeStatus> {
    const target = address === undefined ? undefined : this.core.session.nodeAt(address)
    return this.core.caller.call('status', null, ANY_NODE, options, { target })
  }

  /**
   * The members that match a selector, as any one node sees them. Members that are down keep their
   * labels. Needs the grant `metrics`.
   * @param selector Default: all members.
   * @throws CassioError CASSIO_INVALID for a malformed selector; CASSIO_CONNECTION.
   * @example
   * const fast = await client.selectMembers({ disk: 'ssd', datacenter: 'east' })
   * const down = await client.selectMembers('state!=alive')
   */
  async selectMembers(selector?: MemberSelector, options?: CallOptions): Promise<MemberStatus[]> {
    const isSelected = parseSelector(selector)
    return (await this.status(undefined, options)).members.filter(isSelected)
  }

  /**
   * The keys with the most requests in the last minute, over all nodes.
   * @example
   * for (const { key, reads } of (await client.hotKeys()).keys) console.log(key.toString(), reads)
   */
  hotKeys(options?: CallOptions): Promise<HotKeysReport> {
    return this.core.caller.call('hot-keys', null, ANY_NODE, options)
  }

  /**
   * Reports the level of a node's log, or changes it for a time. Needs the grant `members`.
   * @param address HOST:PORT of a member or contact point.
   * @throws CassioError CASSIO_INVALID for any other address.
   * @example
   * const { address } = await client.status()
   * await client.logLevel(address, { level: 'debug', durationMs: 60_000 })
   */
  async logLevel(address: string, options: LogLevelOptions = NO_OPTIONS): Promise<LogLevelAnswer> {
    return loadDiagnostics().callLogLevel(this.core.caller, address, options)
  }

  /**
   * Samples where a node's event loop spends its time. Needs the grant `members`.
   * @param address HOST:PORT of a member or contact point.
   * @returns the content of a `.cpuprofile` file.
   * @throws CassioError CASSIO_REFUSED while the node takes another profile; as `logLevel`.
   * @example
   * const { address } = await client.status()
   * const profile = await client.profile(address, { durationMs: 1_000 })
   */
  async profile(address: string, options: ProfileOptions = NO_OPTIONS): Promise<Buffer> {
    return loadDiagnostics().takeProfile(this.core.caller, address, options)
  }

  /**
   * Compares the replicas of each partition now, and makes them equal where they differ. Nodes also
   * do this by themselves, over time. Every member repairs the partitions that it leads, after
   * finishing an earlier run if it has one. `where(key).partition` is a key's partition. Data on
   * which the replicas have agreed before is read again only with `full`.
   *
   * A member that cannot be reached, or is lost on the way, is reported among the summary's
   * failures. While it is down the next live replica leads its partitions, but partitions of which
   * it holds a replica cannot be verified. When `signal` fires, all nodes are told to stop; after
   * `disconnect` they continue.
   * @throws CassioError CASSIO_CONNECTION or CASSIO_TIMEOUT, with a cause for each member, when no
   *   member could be told to begin; RangeError for a partition that does not exist.
   * @example
   * const partitions = [client.where('pet:5').partition]
   * const { total, verified } = await client.repair({ partitions })
   */
  async repair(options: RepairOptions = NO_OPTIONS): Promise<RepairSummary> {
    return repairCluster(this.core.caller, this.core.settings.timeoutMs, options)
  }

  /**
   * Plans, begins or cancels a change of the cluster's members, or reports its progress (the
   * default). The cluster completes a change even when this client is gone.
   * @throws CassioError CASSIO_REFUSED, whose message says what to do instead; CASSIO_STALE_MAP
   *   when the members have changed since `epoch`. With `applied: 'unknown'` the change, or its
   *   cancelling, may have begun: make the call again with `isRepeat: true`.
   * @example
   * const change = { add: ['10.0.0.4:9000'] }
   * const { plan, epoch } = await client.members({ action: 'plan', change })
   * await client.members({ action: 'change', change, epoch })
   * const { move } = await client.members() // null when all data has moved
   */
  async members(
    request: MembersOptions = { action: 'progress' },
    options?: CallOptions,
  ): Promise<MembersAnswer> {
    const params = membersParams(request)
    const isOnce = params.action === 'change' || params.action === 'cancel'
    return await this.core.caller.call('members', params, ANY_NODE, options, { isOnce })
  }

  /**
   * The cluster map in use.
   * @throws CassioError CASSIO_INVALID before `connect` has succeeded.
   */
  clusterMap(): ClusterMap {
    return this.core.session.view().map
  }

  /** The calls that Cassiopeia's own tools use. They may change in any release. */
  static controlOf(client: CassioClient): Control<CassioClient> {
    return client.control
  }

  /** @internal */
  get control(): Control<CassioClient> {
    return controlOver(this.core, this.files, (core) => new CassioClient(core))
  }
}

function loadConnectionOptions(): typeof import('./connection-options') {
  return require('./connection-options')
}

function loadDiagnostics(): typeof import('./admin/diagnostics') {
  return require('./admin/diagnostics')
}
