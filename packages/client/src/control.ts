import type { FileStore } from '@cassiopeia/files'
import type { ControlMethod, SerialAnswer, SerialCommand } from '@cassiopeia/protocol'
import { EditSender } from './admin/edit-sender'
import type { CallOptions } from './call-options'
import type { ClientCore } from './client-core'
import type { DeadlineLimit, FixedDeadline } from './connection/fixed-deadline'
import { ANY_NODE } from './dispatch/routing-policy'
import type { ClientFiles } from './files/client-files'

/** The calls that backup, restore and import need besides the public ones. */
export interface Control<Client> {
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
  edit<Answer extends { readonly epoch: number }>(
    method: 'access' | 'keyspaces',
    edit: object,
  ): { send(options: CallOptions): Promise<Answer> }
  /** Runs an atomic operation on a key. As with `set`, `options` may have a `consistency`. */
  serial(key: Buffer, command: SerialCommand, options: CallOptions): Promise<SerialAnswer>
  /**
   * Returns a full client for the keyspace `name`, on the same connections.
   * @param id If given, calls fail with CASSIO_NO_KEYSPACE once the name belongs to another id.
   */
  clientIn(name: string, id?: number): Client
  /** Returns the time `inMs` from now. It is valid at the nodes whose clocks are known now. */
  fixDeadline(inMs: number): FixedDeadline
  /**
   * Returns a client on the same connections, whose requests the nodes drop after a time. That
   * includes those of its `clientIn` and `fileStore`. Until its timeout, a dropped call is retried.
   * @param limit Returns that time, if there is one. It is called for each attempt.
   * @param timeoutMs The timeout of calls that give none. Default: this client's.
   */
  clientUntil(limit: DeadlineLimit, timeoutMs?: number): Client
  /** Fires when the client is disconnected. */
  readonly ending: AbortSignal
  /** The largest value that all connected nodes accept. */
  readonly valueBytesMax: number
  /** Low-level access to the keys that store files. After `signal` fires, calls are not retried. */
  fileStore(signal?: AbortSignal): FileStore
}

/** @internal */
export function controlOver<Client>(
  core: ClientCore,
  files: ClientFiles,
  clientOver: (core: ClientCore) => Client,
): Control<Client> {
  const { caller, session } = core
  return {
    call: (method, params, options, address) => {
      const target = address === undefined ? undefined : session.nodeAt(address)
      return caller.call(method, params, ANY_NODE, options, { target })
    },
    callOnce: (method, params, options, address = '') => {
      const { pool } = session.dispatcher()
      const node = pool.nodeAt(address)
      const target = node?.isReady && pool.ready.includes(node) ? node : undefined
      return caller.call(method, params, ANY_NODE, options, { target, isOnce: true })
    },
    edit: (method, edit) => new EditSender(caller, method, edit),
    serial: (key, command, options) => core.atomic.run(key, command, options),
    ending: session.ending,
    clientIn: (name, id) => clientOver(core.inKeyspace(name, id)),
    fixDeadline: (inMs) => session.dispatcher().pool.fixDeadline(inMs),
    clientUntil: (limit, timeoutMs) => clientOver(core.withDeadline(limit, timeoutMs)),
    fileStore: (signal) => files.store(signal),
    get valueBytesMax() {
      return session.valueBytesMax
    },
  }
}
