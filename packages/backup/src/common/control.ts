import type { CallOptions, CassioClient } from '@cassiopeia/client'
import type { FileStore } from '@cassiopeia/files'
import type { ControlMethod, SerialAnswer, SerialCommand } from '@cassiopeia/protocol'

/** A time on the nodes' clocks: see `fixed-deadline.ts` in the client. */
export interface FixedDeadline {
  /** The same time by this process's monotonic clock. */
  localMs(): number
}

/** The parts of a client that are not in the SDK's public types. */
export interface Control {
  /** Makes a control call to the node at `address`, or to any, with the SDK's usual retries. */
  call<Result>(
    method: ControlMethod,
    params: unknown,
    options?: CallOptions,
    address?: string,
  ): Promise<Result>
  /**
   * Makes a control call that is not repeated once a node may have begun it.
   * @param address The node to ask if it is connected; otherwise any node is asked.
   */
  callOnce<Result>(
    method: ControlMethod,
    params: unknown,
    options: CallOptions,
    address?: string,
  ): Promise<Result>
  /** Prepares a change of the cluster map. It takes effect once, however often it is sent. */
  edit<Answer>(
    method: 'access' | 'keyspaces',
    edit: object,
  ): { send(options: CallOptions): Promise<Answer> }
  /** Runs an atomic operation on a key. As with `set`, `options` may have a `consistency`. */
  serial(key: Buffer, command: SerialCommand, options: CallOptions): Promise<SerialAnswer>
  /**
   * Returns a full client for the keyspace `name`, on the same connections.
   * @param id If given, calls fail with CASSIO_NO_KEYSPACE once the name belongs to another id.
   */
  clientIn(name: string, id?: number): CassioClient
  /** Returns the time `inMs` from now. It is valid at the nodes whose clocks are known now. */
  fixDeadline(inMs: number): FixedDeadline
  /**
   * Returns a client on the same connections, whose requests the nodes drop after a time. That
   * includes those of its `clientIn` and `fileStore`. Until its timeout, a dropped call is retried.
   * @param limit Returns that time, if there is one. It is called for each attempt.
   * @param timeoutMs The timeout of calls that give none. Default: this client's.
   */
  clientUntil(limit: () => FixedDeadline | undefined, timeoutMs?: number): CassioClient
  /** Fires when the client is disconnected. */
  readonly ending: AbortSignal
  /** The largest value that all connected nodes accept. */
  readonly valueBytesMax: number
  /** Low-level access to the keys that store files. After `signal` fires, calls are not retried. */
  fileStore(signal?: AbortSignal): FileStore
}

export function controlOf(client: CassioClient): Control {
  return (client as unknown as { readonly control: Control }).control
}
