import type { CallOptions, DeleteOptions, ValueOptions, WriteOptions } from '../call-options'
import type { Entry, WriteReceipt } from '../dispatch/answers'
import type { OperationOutcome } from '../dispatch/operation-name'
import type { Key } from '../keys/keys'

/** The calls of `CassioClient` on which locks, gates and the like are built. */
export interface CoordinationClient {
  get<T = unknown>(key: Key, options?: ValueOptions): Promise<T | undefined>
  getEntry<T = unknown>(key: Key, options?: ValueOptions): Promise<Entry<T> | undefined>
  set(key: Key, value: unknown, options?: WriteOptions): Promise<WriteReceipt>
  del(key: Key, options?: DeleteOptions): Promise<WriteReceipt>
  outcome(operation: string, options?: CallOptions): Promise<OperationOutcome>
}
