import { PlacementTable } from '@cassiopeia/placement'
import {
  isSameScheme,
  keyspaceNumber,
  type ReplicaRow,
  type Scheme,
  type TargetPlacement,
} from '@cassiopeia/protocol'

/** The parts of a cluster map that say where replicas should be. */
export type Goal = Omit<TargetPlacement, 'members'>

/** The replicas that one keyspace should have. A block is the partitions of one keyspace. */
export interface BlockGoal {
  readonly replicationFactor: number
  readonly scheme?: Scheme | undefined
}

interface SeatedTable {
  readonly table: PlacementTable
  /** From the table's member indexes to seats, the member numbers of the cluster map. */
  readonly seats: readonly number[]
}

/** The replicas (row) of a partition that no keyspace uses. */
const UNUSED_ROW: ReplicaRow = Object.freeze({ holders: Object.freeze([]), factor: 1 })

/**
 * Computes each partition's target replicas (its row) from the placement tables. All keyspaces
 * share the tables: a keyspace with factor N uses the first N nodes of each partition.
 */
export class GoalRows {
  /** The only table; with one per datacenter, that of the first home (QUORUM) datacenter. */
  readonly table: PlacementTable
  /** The ids of the members in all tables. */
  readonly memberIds: readonly string[]
  private readonly whole: SeatedTable
  private readonly byDatacenter = new Map<string, SeatedTable>()
  /** By the number of the keyspace. */
  private readonly blocks: (BlockGoal | undefined)[]

  /** @throws RangeError when a table names a node without a seat, or a scheme lacks a table. */
  constructor(goal: Goal, seats: readonly string[]) {
    this.whole = seated(goal.placement, seats)
    this.table = this.whole.table
    for (const { datacenter, placement } of goal.tables ?? []) {
      this.byDatacenter.set(datacenter, seated(placement, seats))
    }
    const tables = goal.tables === undefined ? [this.whole] : [...this.byDatacenter.values()]
    this.memberIds = tables.flatMap(({ table }) => table.memberIds)
    this.blocks = [{ replicationFactor: goal.replicationFactor, scheme: goal.scheme }]
    for (const keyspace of goal.keyspaces ?? []) this.blocks[keyspaceNumber(keyspace.id)] = keyspace
    for (const { datacenter } of this.blocks.flatMap((block) => block?.scheme ?? [])) {
      if (!this.byDatacenter.has(datacenter)) throw new RangeError(`${datacenter} has no table`)
    }
  }

  /** @returns undefined if no keyspace has this number. */
  blockAt(number: number): BlockGoal | undefined {
    return this.blocks[number]
  }

  /** The row has no holders if no keyspace uses the partition. */
  rowOf(partition: number): ReplicaRow {
    const block = this.blocks[partition >>> this.table.partitionBits]
    if (block === undefined) return UNUSED_ROW
    const { replicationFactor: factor, scheme } = block
    const position = partition & (this.table.partitionCount - 1)
    const holders: number[] = []
    if (scheme === undefined) {
      addSlots(holders, this.whole, position, factor)
      return { holders, factor }
    }
    for (const part of scheme) {
      addSlots(holders, this.byDatacenter.get(part.datacenter)!, position, part.factor)
    }
    return { holders, factor, scheme }
  }

  /** Adds to `loads`, by seat, how many default-keyspace partitions each node should hold. */
  addLoads(loads: Uint32Array): void {
    const { replicationFactor, scheme } = this.blocks[0]!
    const { table, seats } = this.whole
    if (scheme === undefined && replicationFactor === table.replicationFactor) {
      for (const [index, seat] of seats.entries()) loads[seat]! += table.partitionsOf(index)
      return
    }
    for (let partition = 0; partition < table.partitionCount; partition += 1) {
      for (const seat of this.rowOf(partition).holders) loads[seat]! += 1
    }
  }

  /** Whether the row is the one that the tables ask for, and does not move. */
  isMet(partition: number, { holders, factor, scheme, move }: ReplicaRow): boolean {
    if (move !== undefined) return false
    const wanted = this.rowOf(partition)
    return (
      factor === wanted.factor &&
      isSameScheme(scheme, wanted.scheme) &&
      wanted.holders.length === holders.length &&
      wanted.holders.every((seat) => holders.includes(seat))
    )
  }
}

export function isSameBlockGoal(a: BlockGoal | undefined, b: BlockGoal | undefined): boolean {
  return a?.replicationFactor === b?.replicationFactor && isSameScheme(a?.scheme, b?.scheme)
}

export function hasSameTables(a: Goal, b: Goal): boolean {
  const isSame = (one: Buffer, other: Buffer) => one === other || one.equals(other)
  const [own, others] = [a.tables ?? [], b.tables ?? []]
  return (
    isSame(a.placement, b.placement) &&
    own.length === others.length &&
    own.every(
      ({ datacenter, placement }, at) =>
        datacenter === others[at]!.datacenter && isSame(placement, others[at]!.placement),
    )
  )
}

/** Whether two goals ask for the same rows in all partitions. */
export function isSameGoal(a: Goal, b: Goal): boolean {
  const [own, others] = [a.keyspaces ?? [], b.keyspaces ?? []]
  return (
    isSameBlockGoal(a, b) &&
    hasSameTables(a, b) &&
    own.length === others.length &&
    own.every((each, at) => each.id === others[at]!.id && isSameBlockGoal(each, others[at]))
  )
}

function seated(placement: Buffer, seats: readonly string[]): SeatedTable {
  const table = placementTableOf(placement)
  const own = table.memberIds.map((id) => seats.indexOf(id))
  if (own.includes(-1)) throw new RangeError('the placement table names an unknown node')
  return { table, seats: own }
}

function addSlots(holders: number[], from: SeatedTable, position: number, factor: number): void {
  const { table, seats } = from
  const slots = Math.min(factor, table.replicationFactor)
  for (let slot = 0; slot < slots; slot += 1) {
    const index = table.replica(position, slot)
    if (index >= 0) holders.push(seats[index]!)
  }
}

const decoded = new WeakMap<Buffer, PlacementTable>()

/**
 * Decodes a placement table of a cluster map. While data moves, hundreds of maps share one encoded
 * table, which is decoded only once.
 *
 * @param bytes Must not change afterwards.
 * @throws RangeError when the bytes are not a placement table.
 */
export function placementTableOf(bytes: Buffer): PlacementTable {
  let table = decoded.get(bytes)
  if (table === undefined) {
    table = PlacementTable.fromBytes(bytes)
    decoded.set(bytes, table)
  }
  return table
}
