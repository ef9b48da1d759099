import type { Collection } from './collection'
import type { KeyName } from './key-name'

/** A change of a key, as `GET /v1/watch` sends it. */
export interface Change {
  readonly key: KeyName
  readonly stamp: string
  /** Absent if the key was deleted, or has been overwritten since. */
  readonly value?: unknown
  /** Sent instead of `value` if the value is a large collection. */
  readonly collection?: Collection
  readonly expiresAtMs?: number
  readonly deleted?: true
  readonly overwritten?: true
}
