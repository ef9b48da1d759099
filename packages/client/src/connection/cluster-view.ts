import { keyVector, PlacementTable, partitionOf, partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type ClusterMap,
  type ClusterMember,
  decodeClusterMap,
  keyHash,
} from '@cassiopeia/protocol'

/** Where a key is stored, according to the cluster map. */
export interface KeyLocation {
  /** The key's 52-bit hash. */
  readonly hash: number
  /** The point in ten-dimensional space that the hash stands for. */
  readonly vector: readonly number[]
  /** The partition that contains the key. */
  readonly partition: number
  /** The epoch of the cluster map that was used. */
  readonly epoch: number
  /** The members that should hold the key. */
  readonly replicas: readonly ClusterMember[]
}

/** Looks up partitions and replicas in a cluster map. Immutable and pure. */
export class ClusterView {
  /** In the order in which the placement table numbers them. */
  private readonly members: readonly (ClusterMember | undefined)[]

  private constructor(
    readonly map: ClusterMap,
    private readonly table: PlacementTable,
  ) {
    const byId = new Map(map.members.map((member) => [member.id, member]))
    this.members = table.memberIds.map((id) => byId.get(id))
  }

  /**
   * @param bytes The result of the call `map`.
   * @throws RangeError when the bytes are not a valid cluster map.
   */
  static fromBytes(bytes: Buffer): ClusterView {
    const map = decodeClusterMap(bytes)
    const table = PlacementTable.fromBytes(map.placement)
    if (table.partitionBits !== map.partitionBits) {
      throw new RangeError('the cluster map cannot be read: its placement has other partitions')
    }
    return new ClusterView(map, table)
  }

  get epoch(): number {
    return this.map.epoch
  }

  partitionOf(hash: number): number {
    return partitionOf(hash, this.map.partitionBits)
  }

  replicasOf(partition: number): ClusterMember[] {
    const replicas: ClusterMember[] = []
    for (let slot = 0; slot < this.table.replicationFactor; slot += 1) {
      const member = this.members[this.table.replica(partition, slot)]
      if (member !== undefined) replicas.push(member)
    }
    return replicas
  }

  locate(key: Buffer): KeyLocation {
    const hash = keyHash(key, 0, key.length)
    const partition = partitionOfKeyAt(key, 0, key.length, hash, this.map.partitionBits)
    const vector = Array.from(keyVector(hash))
    return { hash, vector, partition, epoch: this.epoch, replicas: this.replicasOf(partition) }
  }
}
