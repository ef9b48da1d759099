import type { Keyspace } from '../cluster/keyspace'

/**
 * The control calls for a cut: a snapshot of the nodes' stores at one moment, which a backup reads.
 * Each node briefly holds back its writes, and pins its tables and memtables. One node's part of
 * the snapshot is called that node's pin. A client may send these calls to any node.
 *
 * | method      | params          | result                                        |
 * | ----------- | --------------- | --------------------------------------------- |
 * | cut         | `CutParams`     | `CutAnswer`                                   |
 * | cut-page    | `CutPageParams` | `PackedPage`; an empty page is not the end    |
 * | cut-keep    | `CutKeepParams` | null                                          |
 * | cut-lead, cut-prepare, cut-hold, cut-release, tombstone-hold | node to node | |
 *
 * @see docs/internals/backups.md
 */

export interface CutParams {
  /** For an incremental backup (an increment): `CutAnswer.next` of the earlier cut. */
  readonly since?: Buffer | undefined
  /** Where the backup is stored. The cluster keeps tombstones for the next increment there. */
  readonly to?: string | undefined
  /** Always sent, because nodes of 0.7.0 refuse a backup of keyspaces without it. */
  readonly readsKeyspaces?: boolean | undefined
  /** The same for tables. */
  readonly readsTables?: boolean | undefined
  /**
   * The keyspaces that the cut needs, besides keyspace 0. Others are left out if they lack a
   * quorum. If absent, every keyspace needs a quorum.
   */
  readonly needsOnly?: readonly string[] | undefined
}

export interface CutAnswer {
  readonly id: string
  readonly clusterId: string
  readonly partitionBits: number
  readonly featureLevel: number
  readonly takenAtMs: number
  /** The users and their grants: `storedAccess` as MessagePack. Absent without users. */
  readonly access?: Buffer
  /** The longest time for which one of `nodes` held its writes. */
  readonly heldMs: number
  /** The ids of all members. */
  readonly members?: readonly string[]
  /** The nodes that were all holding their writes at the moment of the cut. */
  readonly nodes: readonly CutNode[]
  /** Which of `nodes` must be read for each partition of keyspace 0: see `encodeReadGroups`. */
  readonly groups: Buffer
  /** An increment has only the cells with stamps above this time. -1 in a full cut. */
  readonly aboveMs: number
  /** Why the cut is a full one, although `CutParams.since` asked for an increment. */
  readonly fullBecause?: string
  readonly next: Buffer
  /** The keyspaces besides keyspace 0, by number, also dropped ones. Absent if there are none. */
  readonly keyspaces?: readonly CutKeyspace[]
  /** The keyspaces that were left out for lack of a quorum, except dropped ones. Absent if none. */
  readonly lacking?: readonly Keyspace[]
  /** Set if no majority of Raft voters answered. The cut may then lack new keyspaces. */
  readonly lacksVoters?: true
  /** Set if a full restore had begun, and not ended. */
  readonly isRestoring?: true
  /** By keyspace number. Absent if no keyspace has tables or user types. */
  readonly cqlSchemas?: readonly KeyspaceSchema[]
}

/** The CQL tables and user types of one keyspace, at the moment of a cut. */
export interface KeyspaceSchema {
  readonly keyspaceId: number
  /** The names of the tables, so that listings need not decode `content`. */
  readonly tables: readonly string[]
  /** Encoded like the content of a `CqlSchemaField` that has only this keyspace. */
  readonly content: Buffer
}

/** A keyspace of a cut. From a dropped keyspace, only transaction records are needed. */
export interface CutKeyspace {
  readonly keyspace: Keyspace
  /** Like `CutAnswer.aboveMs`. Even in an increment it may be -1, for the whole keyspace. */
  readonly aboveMs: number
  /** Like `CutAnswer.groups`; or the number of an earlier keyspace with the same groups. */
  readonly groups: Buffer | number
}

export interface CutNode {
  readonly id: string
  readonly address: string
  /** Set if it is in another datacenter than the node that the client has asked. */
  readonly isRemote?: true
}

/** The cells that a reader wants of each partition. */
export interface CutSelection {
  /** True selects only the records of transactions. False selects all other cells. */
  readonly records: boolean
  readonly aboveMs: number
  /** The keyspace to which the partitions belong. Absent for keyspace 0. */
  readonly keyspaceId?: number | undefined
  /** Selects the keys that begin with these bytes, which include the 18-byte keyspace prefix. */
  readonly prefix?: Buffer | undefined
  /** Leaves out the `HIDDEN_KEYS` of the keyspace. */
  readonly withoutHidden?: boolean | undefined
  /** Leaves out the chunks and tails of files. */
  readonly withoutFileContent?: boolean | undefined
}

export interface CutPageParams extends CutSelection {
  readonly id: string
  /** The id of the node whose pin is read. Any other node passes the call on. */
  readonly node: string
  /** In rising order. */
  readonly partitions: readonly number[]
  /** Start after this key, in the first partition only. */
  readonly afterKey?: Buffer | undefined
  /** The page's size limit, which a single cell may exceed. At most 1 MiB. */
  readonly bytesMax: number
}

/** Keeps the cut's pins on all nodes for another `PIN_IDLE_MS`. With `isEnd`, releases them. */
export interface CutKeepParams {
  readonly id: string
  readonly isEnd: boolean
}

/** A pin ends after this time without a call. */
export const PIN_IDLE_MS = 60_000

/** Replicas of a partition. To see all acknowledged writes, read `needed` nodes of each group. */
export interface ReadGroup {
  /** Indexes into `CutAnswer.nodes`. */
  readonly nodes: readonly number[]
  readonly needed: number
}

/**
 * Encodes the groups of all partitions as numbers of 16 bits. Each partition has the count of its
 * groups; each group has `needed`, the count of its nodes, and the nodes.
 */
export function encodeReadGroups(partitions: readonly (readonly ReadGroup[])[]): Buffer {
  const numbers: number[] = []
  for (const groups of partitions) {
    numbers.push(groups.length)
    for (const { needed, nodes } of groups) numbers.push(needed, nodes.length, ...nodes)
  }
  const bytes = Buffer.allocUnsafe(numbers.length * 2)
  for (let i = 0; i < numbers.length; i += 1) bytes.writeUInt16BE(numbers[i]!, i * 2)
  return bytes
}

/** @throws RangeError if the bytes end too early. */
export function decodeReadGroups(bytes: Buffer): ReadGroup[][] {
  const partitions: ReadGroup[][] = []
  let at = 0
  const next = (): number => {
    at += 2
    return bytes.readUInt16BE(at - 2)
  }
  const group = (): ReadGroup => ({ needed: next(), nodes: Array.from({ length: next() }, next) })
  while (at < bytes.length) partitions.push(Array.from({ length: next() }, group))
  return partitions
}
