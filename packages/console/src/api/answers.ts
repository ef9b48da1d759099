import type { Ability, Category, GrantKind, LoginMethod, UserLimits } from '@cassiopeia/protocol'
import type { Vector } from '../charts/sky'
import type { KeyName } from './key-name'

/**
 * Answers of the HTTP API whose types are not in `packages/protocol`. The server builds them in
 * packages/server/src/protocols/http.
 */

export interface Session {
  readonly rights: 'none' | 'read' | 'write'
  /** Whether the cluster has a secret. Without one, no login is needed. */
  readonly hasSecret: boolean
  /** This and the following fields are absent without a login. */
  readonly user?: string
  readonly method?: LoginMethod
  /** The prefixes of the keys that the user may read or write in the default keyspace. */
  readonly read?: readonly KeyName[]
  readonly write?: readonly KeyName[]
  readonly abilities?: readonly Ability[]
  /** Whether the user may read some CQL table. */
  readonly readsTables?: true
  /** The readable and writable prefixes in the other keyspaces, where the user has any. */
  readonly keyspaces?: readonly {
    readonly name: string
    readonly read: readonly KeyName[]
    readonly write: readonly KeyName[]
  }[]
}

export interface UserLine {
  readonly name: string
  readonly isEnabled: boolean
  readonly passwords: number
  readonly byCertificate: boolean
  readonly grants: readonly {
    readonly kind: GrantKind
    readonly prefix?: KeyName
    readonly keyspace?: string
  }[]
  /** Kinds of access that the user lacks in spite of the grants. */
  readonly withheld: readonly Category[]
  readonly limits?: UserLimits
}

export interface Where {
  readonly partition: number
  readonly epoch: number
  readonly vector: Vector
  readonly partitionVector: Vector
  readonly replicas: readonly {
    readonly id: string
    readonly address: string
    /** The id of its machine. Absent if that is its own id. */
    readonly machine?: string
    readonly isLive: boolean
  }[]
}

export interface PlacementMember {
  readonly id: string
  readonly address: string
  readonly rack: string
  readonly weight: number
  readonly vectors: readonly Vector[]
}

export interface Placement {
  readonly epoch: number
  readonly partitions: number
  readonly replicationFactor: number
  readonly members: readonly PlacementMember[]
}
