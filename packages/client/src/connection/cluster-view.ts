import { keyVector, PlacementTable, partitionOf, partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  type ClusterMap,
  type ClusterMember,
  decodeClusterMap,
  type FullMapAnswer,
  type Keyspace,
  keyHash,
} from '@cassiopeia/protocol'

/** Where a key is stored, according to the cluster map. */
export interface KeyLocation {
  /** The 52-bit hash of the key, or of its hash tag (the text in braces) if that applies. */
  readonly hash: number
  /** The point in ten-dimensional space that the hash stands for. */
  readonly vector: readonly number[]
  /** The partition that contains the key. */
  readonly partition: number
  /** The epoch of the cluster map that was used. */
  readonly epoch: number
  /** The members that should hold the key, datacenter by datacenter. */
  readonly replicas: readonly ClusterMember[]
  /** The name of the key's keyspace. Absent for the default one. */
  readonly keyspace?: string
  /** The datacenters that count for QUORUM. Absent unless replicas are set per datacenter. */
  readonly home?: readonly string[]
}

/** How many replicas a keyspace has, and where. For the default keyspace, pass the cluster map. */
export type Replication = Pick<Keyspace, 'replicationFactor' | 'scheme'>

interface Table {
  readonly slots: PlacementTable
  /** Indexed by the member numbers that `slots` uses. */
  readonly members: readonly (ClusterMember | undefined)[]
}

/** Looks up partitions and replicas in a cluster map. Immutable and pure. */
export class ClusterView {
  /** The names of the members' datacenters, sorted. */
  readonly datacenters: readonly string[]
  /** Whether datacenters matter: the map has a `scheme`, a replica count per datacenter. */
  readonly hasDatacenters: boolean
  /** The placement table of each datacenter. Without a scheme there is one, with the key ''. */
  private readonly tables = new Map<string, Table>()

  private constructor(
    readonly map: ClusterMap,
    /** The datacenter of the node that sent the map; empty if the node did not name it. */
    readonly nodeDatacenter = '',
    private readonly formerDatacenters: readonly string[] = [],
  ) {
    const byId = new Map(map.members.map((member) => [member.id, member]))
    this.datacenters = [...new Set(map.members.map(({ datacenter }) => datacenter))].sort()
    this.hasDatacenters = map.scheme !== undefined
    const tables = (map.scheme && map.tables) ?? [{ datacenter: '', placement: map.placement }]
    for (const { datacenter, placement } of tables) {
      const slots = PlacementTable.fromBytes(placement)
      if (slots.partitionBits !== map.partitionBits) {
        throw new RangeError('the cluster map cannot be read: its placement has other partitions')
      }
      this.tables.set(datacenter, { slots, members: slots.memberIds.map((id) => byId.get(id)) })
    }
  }

  /**
   * @param answer The result of the call `map`.
   * @throws RangeError or TypeError when it is not a valid cluster map.
   */
  static fromAnswer(answer: Uint8Array | FullMapAnswer): ClusterView {
    if (answer instanceof Uint8Array) return new ClusterView(decodeClusterMap(Buffer.from(answer)))
    const { scheme, tables, keyspaces, datacenter, formerDatacenters } = answer
    const copyOf = (table: NonNullable<typeof tables>[number]) => {
      return { ...table, placement: Buffer.from(table.placement) }
    }
    const map = {
      ...decodeClusterMap(Buffer.from(answer.map)),
      ...(scheme && { scheme: [...scheme] }),
      ...(tables && { tables: tables.map(copyOf) }),
      ...(keyspaces && { keyspaces: [...keyspaces] }),
    }
    return new ClusterView(map, datacenter, [...formerDatacenters])
  }

  get epoch(): number {
    return this.map.epoch
  }

  /** The keyspace with this name, unless it was dropped. */
  keyspace(name: string): Keyspace | undefined {
    return this.map.keyspaces?.find((each) => each.name === name && !each.isDropped)
  }

  /**
   * Checks that the names are datacenters of this cluster. A lost or removed datacenter is
   * accepted, so that its clients can start and fail over.
   * @throws CassioError CASSIO_CONFIG for a name that no member has or had.
   */
  checkDatacenters(names: readonly string[]): void {
    const known = [...this.datacenters, ...this.formerDatacenters]
    const unknown = names.find((name) => !known.includes(name))
    if (unknown === undefined) return
    const list = this.datacenters.join(', ')
    const message = `there is no datacenter ${JSON.stringify(unknown)}; datacenters: ${list}`
    throw new CassioError('CASSIO_CONFIG', message, { advice: 'Name one of these.' })
  }

  /** Returns the position of a hash's partition: its number within its keyspace, from 0. */
  positionOf(hash: number): number {
    return partitionOf(hash, this.map.partitionBits)
  }

  /** A keyspace's replication factor in a datacenter; its total factor if it has no scheme. */
  factorIn(datacenter: string, { scheme, replicationFactor }: Replication = this.map): number {
    if (scheme === undefined) return replicationFactor
    return scheme.find((each) => each.datacenter === datacenter)?.factor ?? 0
  }

  /** The first `factor` replicas that the partition at `position` has in `datacenter`. */
  replicasOf(position: number, datacenter: string, factor: number): ClusterMember[] {
    const table = this.tables.get(datacenter)
    const replicas: ClusterMember[] = []
    for (let slot = 0; slot < Math.min(factor, table?.slots.replicationFactor ?? 0); slot += 1) {
      const member = table!.members[table!.slots.replica(position, slot)]
      if (member !== undefined) replicas.push(member)
    }
    return replicas
  }

  /** Returns where a key is stored. `key` must include its keyspace prefix. */
  locate(key: Buffer, hash = keyHash(key, 0, key.length), keyspace?: Keyspace): KeyLocation {
    const { partitionBits } = this.map
    const partition = partitionOfKey(key, partitionBits)
    const { scheme, replicationFactor } = keyspace ?? this.map
    const replicas = (scheme ?? [{ datacenter: '', factor: replicationFactor }]).flatMap(
      ({ datacenter, factor }) =>
        this.replicasOf(partition % 2 ** partitionBits, datacenter, factor),
    )
    const home = scheme?.filter(({ isHome }) => isHome).map(({ datacenter }) => datacenter)
    return {
      hash,
      vector: Array.from(keyVector(hash)),
      partition,
      epoch: this.epoch,
      replicas,
      ...(keyspace && { keyspace: keyspace.name }),
      ...(home && { home }),
    }
  }
}
