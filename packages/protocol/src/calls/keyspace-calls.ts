import type { ConsistencyLevel } from '../cluster/consistency-level'

/**
 * The calls about keyspaces.
 *
 * | method         | params            | result                                             |
 * | -------------- | ----------------- | -------------------------------------------------- |
 * | keyspaces      | `KeyspacesParams` | `KeyspaceList` for 'list', else `KeyspaceAnswer`   |
 * | keyspace-edit  | `edit`, `editId`  | `{ epoch, keyspace }`; to the Raft leader          |
 * | has-keyspaces  | `{ epoch }`       | whether the node serves that map's keyspaces; node to node |
 * | keyspace-sizes | none              | `KeyspaceBytes`; node to node                      |
 */

/** The settings of a keyspace. A change keeps omitted settings; `null` removes one. */
export interface KeyspaceSettings {
  /**
   * How many replicas each key has. With several datacenters it applies to each one that the
   * keyspace uses. A new keyspace has the factor of the keyspace 'default'.
   */
  readonly replicationFactor?: number | undefined
  /** The replicas by datacenter, such as `{ east: 3, west: 3 }`. 0 removes a datacenter. */
  readonly factors?: Readonly<Record<string, number>> | undefined
  /** The datacenters that decide on QUORUM and on atomic operations. */
  readonly home?: readonly string[] | undefined
  /** The consistency level of requests that name none. */
  readonly level?: ConsistencyLevel | null | undefined
  /** The time to live, in milliseconds, of values that are set without one. */
  readonly ttlMs?: number | null | undefined
  /** Writes of values are refused while the keyspace has more than this many bytes. */
  readonly quotaBytes?: number | null | undefined
}

/** A change of the cluster's keyspaces. */
export type KeyspaceEdit = { readonly name: string } & (
  | ({ readonly action: 'create'; readonly hashTags?: boolean | undefined } & KeyspaceSettings)
  | ({ readonly action: 'change' } & KeyspaceSettings)
  | { readonly action: 'drop'; readonly purge?: boolean | undefined }
  | { readonly action: 'undrop'; readonly as?: string | undefined }
  | { readonly action: 'purge' }
)

/** A caller that resends an edit adds an `EditId`, and `isRepeat` after an unknown outcome. */
export type KeyspacesParams =
  | { readonly action: 'list'; readonly sizes?: boolean | undefined }
  | KeyspaceEdit

/** A keyspace as users see it. */
export interface KeyspaceInfo {
  /** Unique among the keyspaces that are not dropped. */
  readonly name: string
  /** No other keyspace of the cluster ever has this id. */
  readonly id: number
  /** From 0 to 63, for Redis' SELECT. It is free again after a purge. */
  readonly number: number
  /** How many replicas each key has; with several datacenters, only those in `home` count. */
  readonly replicationFactor: number
  /** The replicas by datacenter; null while the cluster does not tell datacenters apart. */
  readonly factors: Readonly<Record<string, number>> | null
  /** The factors it had in datacenters that were lost. They are restored when the nodes return. */
  readonly lostFactors?: Readonly<Record<string, number>>
  /** The datacenters that decide on QUORUM and on atomic operations; null if `factors` is null. */
  readonly home: readonly string[] | null
  /** The consistency level of requests that name none. */
  readonly level: ConsistencyLevel | null
  /** The time to live of values that are set without one. */
  readonly ttlMs: number | null
  /** Writes of values are refused while `bytes` is above this. */
  readonly quotaBytes: number | null
  /** Whether only the text in a key's first `{…}` determines the key's partition. */
  readonly hashTags: boolean
  /** A dropped keyspace refuses requests, and keeps its data until it is purged. */
  readonly isDropped: boolean
  /** The partitions whose replicas are not yet where they should be. */
  readonly movingPartitions: number
  /** The estimated size of one copy of all live keys and values. Only if sizes were requested. */
  readonly bytes?: number
}

export interface KeyspaceList {
  readonly epoch: number
  /** Sorted by number, so 'default' is first. */
  readonly keyspaces: readonly KeyspaceInfo[]
}

/** The result of a change of a keyspace. */
export interface KeyspaceAnswer {
  /** The epoch of the cluster map that has the change. */
  readonly epoch: number
  /** The keyspace after the change; null if it was purged. */
  readonly keyspace: KeyspaceInfo | null
  /** The addresses of the members that have not confirmed the change. They will apply it later. */
  readonly pending: readonly string[]
}

/**
 * One node's share of each keyspace's size, as `ID=BYTES` entries with spaces between them. Sizes
 * of 0 are left out. Every heartbeat carries this, and text is cheap to encode: with arrays, an
 * idle node would use a tenth more time.
 */
export type KeyspaceBytes = string
