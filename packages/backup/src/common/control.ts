import type { CallOptions, CassioClient } from '@cassiopeia/client'
import type { FileStore } from '@cassiopeia/files'
import type { ControlMethod, SerialAnswer, SerialCommand } from '@cassiopeia/protocol'

/** The parts of a client that are not in the SDK's public types. */
export interface Control {
  /** Makes a control call to any node, and repeats it as the SDK does with its own. */
  call<Result>(method: ControlMethod, params: unknown, options?: CallOptions): Promise<Result>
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
  /** Runs an atomic operation on a key. `options` may have a `consistency`, as those of `set`. */
  serial(key: Buffer, command: SerialCommand, options: CallOptions): Promise<SerialAnswer>
  /**
   * Returns a client with all methods for a keyspace, on the same connections.
   * @param id If given, its calls fail with CASSIO_NO_KEYSPACE once the name has another id.
   */
  clientIn(name: string, id?: number): CassioClient
  /** Fires when the client is disconnected. */
  readonly ending: AbortSignal
  /** The size of a value that all connected nodes accept. */
  readonly valueBytesMax: number
  /** The keys of files. Once `signal` has fired, failed calls are not repeated. */
  fileStore(signal?: AbortSignal): FileStore
}

export function controlOf(client: CassioClient): Control {
  return (client as unknown as { readonly control: Control }).control
}
