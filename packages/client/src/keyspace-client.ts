import { type CallOptions, checkNames, OptionNames } from './call-options'
import type { Coordination } from './coordination/coordination'
import type { CoordinationClient } from './coordination/coordination-client'
import type { ClientCql } from './cql/cql'
import type { Caller } from './dispatch/caller'
import type { OperationOutcome } from './dispatch/operation-name'
import type { ClientLeases } from './leases/client-leases'
import { type KeyCalls, PrefixedClient } from './prefixed-client'

/** A `CassioClient` that sends its key operations to this keyspace. */
interface InnerClient extends KeyCalls, Pick<CoordinationClient, 'outcome'> {
  readonly coordination: Coordination
  readonly control: unknown
  readonly cql: ClientCql
}

/**
 * A client for the keys of one keyspace, made by `client.keyspace`. It has all calls of a
 * `PrefixedClient`. It shares its parent client's connections, and closes with the parent.
 *
 * Calls fail with CASSIO_NO_KEYSPACE while the keyspace does not exist. If it is dropped and
 * created again, later calls use the new one, but a running scan, watch or lease fails.
 */
export class KeyspaceClient extends PrefixedClient {
  /** Locks, semaphores, leaders and the like, with their keys in this keyspace. */
  readonly coordination: Coordination

  /** @internal */
  constructor(
    /** The keyspace's name. */
    readonly name: string,
    private readonly inner: InnerClient,
    private readonly caller: Caller,
    leaseCalls: ClientLeases,
  ) {
    super(inner, leaseCalls, '')
    this.coordination = inner.coordination
  }

  /** The CQL tables of this keyspace. */
  get cql(): ClientCql {
    return this.inner.cql
  }

  /**
   * Fetches the latest cluster map, and checks that the keyspace exists. The check is optional: it
   * lets a program detect a wrong name at startup.
   * @throws CassioError CASSIO_NO_KEYSPACE, which lists the existing keyspaces.
   */
  async check(options: CallOptions = {}): Promise<void> {
    checkNames(options, OptionNames.call)
    await this.caller.findKeyspace(options, true)
  }

  /** Like `client.control`, but in this keyspace. Used to import data. @internal */
  get control(): unknown {
    return this.inner.control
  }

  /** Finds out what became of an atomic operation, like `client.outcome`. */
  outcome(operation: string, options?: CallOptions): Promise<OperationOutcome> {
    return this.inner.outcome(operation, options)
  }
}
