import type { Keyspace } from '../cluster/keyspace'

/**
 * The control calls for a cut: a snapshot of the nodes' stores at one moment, which a backup reads.
 * Each node briefly holds back its writes, and pins its tables and memtables. This snapshot of one
 * node is called its pin. A client may send its calls to any node.
 *
 * | method      | params          | result                                        |
 * | ----------- | --------------- | --------------------------------------------- |
 * | cut         | `CutParams`     | `CutAnswer`                                   |
 * | cut-page    | `CutPageParams` | `PackedPage`, which may be empty and not last |
 * | cut-keep    | `CutKeepParams` | null                                          |
 * | cut-lead, cut-prepare, cut-hold, cut-release, tombstone-hold | node to node | |
 *
 * @see docs/internals/backups.md
 */
export type CutMethod =
  | 'cut'
  | 'cut-page'
  | 'cut-keep'
  | 'cut-lead'
  | 'cut-prepare'
  | 'cut-hold'
  | 'cut-release'
  | 'tombstone-hold'

export interface CutParams {
  /** For an incremental backup (an increment): `CutAnswer.next` of the earlier cut. */
  readonly since?: Buffer | undefined
  /** The backup's repository. The cluster keeps tombstones for its next increment. */
  readonly to?: string | undefined
  /** Says that the client reads `CutAnswer.keyspaces`. Otherwise its backup would lack them. */
  readonly readsKeyspaces?: boolean | undefined
  /**
   * Leaves out the keyspaces that lack a quorum, except for keyspace 0 and those with these names.
   * If absent, or below `FeatureLevel.backupHealth`, such a keyspace fails the cut.
   */
  readonly needsOnly?: readonly string[] | undefined
}

export interface CutAnswer {
  readonly id: string
  readonly clusterId: string
  readonly partitionBits: number
  readonly featureLevel: number
  readonly takenAtMs: number
  /** `storedAccess` as MessagePack; absent without users. */
  readonly access?: Buffer
  /** The longest time for which one of `nodes` held its writes. */
  readonly heldMs: number
  /** The ids of all members. Nodes up to 0.4.0 do not send them. */
  readonly members?: readonly string[]
  /** The nodes that were all holding their writes at the moment of the cut. */
  readonly nodes: readonly CutNode[]
  /** Which of `nodes` must be read for each partition of keyspace 0: see `encodeReadGroups`. */
  readonly groups: Buffer
  /** An increment has only the cells with stamps above this time. -1 in a full cut. */
  readonly aboveMs: number
  /** Why the cut is a full one in spite of `since`. */
  readonly fullBecause?: string
  readonly next: Buffer
  /** The keyspaces besides keyspace 0, by number, also dropped ones. Absent if there are none. */
  readonly keyspaces?: readonly CutKeyspace[]
  /** The keyspaces that `needsOnly` has left out, without dropped ones. Absent if none. */
  readonly lacking?: readonly Keyspace[]
  /** Set if no majority of Raft voters answered. The cut may then lack new keyspaces. */
  readonly lacksVoters?: true
}

/** A keyspace of a cut. From a dropped keyspace, only transaction records are needed. */
export interface CutKeyspace {
  readonly keyspace: Keyspace
  /** Like `CutAnswer.aboveMs`. An increment may have -1 here, and then has the whole keyspace. */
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
  /** True for only the records of transactions; false for all other cells. */
  readonly records: boolean
  readonly aboveMs: number
  /** The keyspace to which the partitions belong. Absent for keyspace 0. */
  readonly keyspaceId?: number | undefined
  /** Includes the 18-byte keyspace prefix. */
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

/** Keeps the pins of all nodes for another `PIN_IDLE_MS`, or ends them. */
export interface CutKeepParams {
  readonly id: string
  readonly isEnd: boolean
}

/** A pin ends after this time without a call. */
export const PIN_IDLE_MS = 60_000

/** Nodes that have a partition. Reading `needed` of each group finds all acknowledged writes. */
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
