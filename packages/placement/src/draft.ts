import { type Holdings, holds, newcomersTo } from './holdings'
import { PlacementTable } from './placement-table'
import { HOLE } from './placement-table-codec'
import type { Layout } from './rack-rule'

/** Limits which members may hold each partition. Members are indexes into `layout.members`. */
export interface Bounds {
  /** A partition must keep every member that holds it in `inner`. */
  readonly inner?: PlacementTable | undefined
  /** A partition may be given only to members that hold it in `outer`. */
  readonly outer?: PlacementTable | undefined
}

/**
 * A placement table under construction, during a change of members. It knows which members held
 * each partition before, and how many partitions each member holds now (its load). It also checks
 * the rack rule, which gives each rack a minimum and a maximum of replicas per partition.
 *
 * A member is an index into `layout.members`. A partition's slots hold its replicas first, then
 * holes (empty slots).
 */
export class Draft {
  readonly slots: Uint16Array
  /** The number of slots per partition. It leaves room for all holders of the old table. */
  readonly width: number
  readonly loads: Uint32Array
  /** Per member: whether it is still joining, and so should get its whole fair share. */
  readonly isNew: readonly boolean[]
  /** The slots before the change, with the layout's indexes; HOLE for members that have left. */
  private readonly before: Uint16Array
  private readonly slotsBefore: number
  private readonly rackCounts: Uint8Array

  constructor(
    readonly layout: Layout,
    before: Holdings | undefined,
    /** Each member's fair share, in partitions. Fullness is load divided by share. */
    readonly shares: readonly number[],
    private readonly bounds: Bounds = {},
  ) {
    const { members, partitionCount, racks, replicationFactor } = layout
    this.slotsBefore = before?.replicationFactor ?? 0
    this.before = before === undefined ? new Uint16Array(0) : survivors(layout, before)
    this.loads = new Uint32Array(members.length)
    const isNewcomer = newcomersTo(before)
    this.isNew = members.map(({ id }) => isNewcomer(id))
    this.rackCounts = new Uint8Array(racks.length)
    const pinned = bounds.inner?.replicationFactor ?? 0
    const width = Math.max(replicationFactor, this.slotsBefore + pinned)
    this.slots = new Uint16Array(partitionCount * width).fill(HOLE)
    this.width = width
    for (let partition = 0; partition < partitionCount; partition++) {
      let slot = 0
      for (let i = 0; i < pinned; i++) {
        const member = bounds.inner!.replica(partition, i)
        if (member < 0) continue
        this.slots[partition * width + slot++] = member
        this.loads[member]! += 1
      }
      for (let i = 0; i < this.slotsBefore; i++) {
        const member = this.before[partition * this.slotsBefore + i]!
        if (member === HOLE || !this.isAllowed(partition, member)) continue
        if (this.isPinned(partition, member)) continue
        this.slots[partition * width + slot++] = member
        this.loads[member]! += 1
      }
    }
  }

  member(partition: number, slot: number): number {
    return this.slots[partition * this.width + slot]!
  }

  /** How many replicas a partition has now. */
  placed(partition: number): number {
    let slot = 0
    while (slot < this.width && this.member(partition, slot) !== HOLE) slot += 1
    return slot
  }

  /** @returns the slot in which a member holds a partition, or −1. */
  slotOf(partition: number, member: number): number {
    for (let slot = 0; slot < this.width; slot++) {
      if (this.member(partition, slot) === member) return slot
    }
    return -1
  }

  /** Whether a member held a partition before the change, so that assigning it moves no data. */
  heldBefore(partition: number, member: number): boolean {
    for (let i = 0; i < this.slotsBefore; i++) {
      if (this.before[partition * this.slotsBefore + i] === member) return true
    }
    return false
  }

  /** Whether a member may fill a hole of a partition. */
  mayAdd(partition: number, member: number): boolean {
    if (!this.isAllowed(partition, member)) return false
    const { rackOf, rackMost, replicas, rackLeastSum } = this.layout
    const rack = rackOf[member]!
    let placed = 0
    let inRack = 0
    for (; placed < this.width; placed++) {
      const holder = this.member(partition, placed)
      if (holder === HOLE) break
      if (holder === member) return false
      if (rackOf[holder] === rack) inRack += 1
    }
    if (inRack >= rackMost[rack]!) return false
    if (rackLeastSum === 0) return true
    // After this replica, enough holes must remain to bring every rack to its minimum.
    const counts = this.countRacks(partition)
    counts[rack]! += 1
    return this.lacking(counts) <= replicas - placed - 1
  }

  /** Whether `member` may replace the current holder of a slot. */
  mayReplace(partition: number, slot: number, member: number): boolean {
    if (!this.isAllowed(partition, member)) return false
    if (this.isPinned(partition, this.member(partition, slot))) return false
    const { rackOf, rackLeast, rackMost } = this.layout
    const rackIn = rackOf[member]!
    const rackOut = rackOf[this.member(partition, slot)]!
    let countIn = 0
    let countOut = 0
    for (let i = 0; i < this.width; i++) {
      const holder = this.member(partition, i)
      if (holder === HOLE) break
      if (holder === member) return false
      if (rackOf[holder] === rackIn) countIn += 1
      if (rackOf[holder] === rackOut) countOut += 1
    }
    if (rackIn === rackOut) return true
    return countIn < rackMost[rackIn]! && countOut > rackLeast[rackOut]!
  }

  add(partition: number, member: number): void {
    this.slots[partition * this.width + this.placed(partition)] = member
    this.loads[member]! += 1
  }

  replace(partition: number, slot: number, member: number): void {
    const at = partition * this.width + slot
    this.loads[this.slots[at]!]! -= 1
    this.slots[at] = member
    this.loads[member]! += 1
  }

  /**
   * Drops the replicas that the rack rule forbids. It first drops replicas beyond a rack's maximum.
   * Then it drops those beyond the replication factor, and those whose slot another rack needs for
   * its minimum. Where there is a choice, the fullest member loses its replica.
   */
  dropMisplaced(): void {
    const { partitionCount, rackOf, rackLeast, rackMost, replicas } = this.layout
    for (let partition = 0; partition < partitionCount; partition++) {
      const counts = this.countRacks(partition)
      for (let rack = 0; rack < counts.length; rack++) {
        while (counts[rack]! > rackMost[rack]!) {
          this.dropFullest(partition, (member) => rackOf[member] === rack)
          counts[rack]! -= 1
        }
      }
      let placed = this.placed(partition)
      const allowed = replicas - this.lacking(counts)
      while (placed > allowed) {
        const dropped = this.dropFullest(partition, (member) => {
          const rack = rackOf[member]!
          return counts[rack]! > rackLeast[rack]!
        })
        counts[rackOf[dropped]!]! -= 1
        placed -= 1
      }
    }
  }

  toTable(): PlacementTable {
    const { members, partitionBits, partitionCount, replicationFactor } = this.layout
    const assignment = new Uint16Array(partitionCount * replicationFactor)
    for (let partition = 0; partition < partitionCount; partition++) {
      for (let slot = 0; slot < replicationFactor; slot++) {
        assignment[partition * replicationFactor + slot] = this.member(partition, slot)
      }
    }
    const ids = members.map(({ id }) => id)
    return new PlacementTable(partitionBits, replicationFactor, ids, assignment)
  }

  private isAllowed(partition: number, member: number): boolean {
    const { outer } = this.bounds
    return outer === undefined || holds(outer, partition, member)
  }

  private isPinned(partition: number, member: number): boolean {
    const { inner } = this.bounds
    return inner !== undefined && holds(inner, partition, member)
  }

  /** Removes and returns the fullest holder that `fits`. The last replica moves to its slot. */
  private dropFullest(partition: number, fits: (member: number) => boolean): number {
    let fullest = -1
    const last = this.placed(partition) - 1
    for (let slot = 0; slot <= last; slot++) {
      const member = this.member(partition, slot)
      if (!fits(member) || this.isPinned(partition, member)) continue
      if (fullest === -1 || this.isFuller(member, fullest)) fullest = member
    }
    const slot = this.slotOf(partition, fullest)
    this.slots[partition * this.width + slot] = this.member(partition, last)
    this.slots[partition * this.width + last] = HOLE
    this.loads[fullest]! -= 1
    return fullest
  }

  /** Whether member `a` is fuller than `b`, each relative to its fair share. */
  isFuller(a: number, b: number): boolean {
    const fullnessA = this.loads[a]! / this.shares[a]!
    const fullnessB = this.loads[b]! / this.shares[b]!
    return fullnessA !== fullnessB ? fullnessA > fullnessB : a < b
  }

  /** Counts a partition's replicas in each rack. The next call overwrites the result. */
  private countRacks(partition: number): Uint8Array {
    const counts = this.rackCounts.fill(0)
    for (let slot = 0; slot < this.width; slot++) {
      const member = this.member(partition, slot)
      if (member === HOLE) break
      counts[this.layout.rackOf[member]!]! += 1
    }
    return counts
  }

  /** How many more replicas are needed to bring every rack to its minimum. */
  private lacking(counts: Uint8Array): number {
    let lacking = 0
    for (let rack = 0; rack < counts.length; rack++) {
      const least = this.layout.rackLeast[rack]!
      if (counts[rack]! < least) lacking += least - counts[rack]!
    }
    return lacking
  }
}

/** The slots before the change, in the layout's indexes. Members that left become holes. */
function survivors(layout: Layout, before: Holdings): Uint16Array {
  const indexes = new Map(layout.members.map(({ id }, i) => [id, i]))
  const toLayout = before.memberIds.map((id) => indexes.get(id) ?? HOLE)
  const width = before.replicationFactor
  const slots = new Uint16Array(layout.partitionCount * width).fill(HOLE)
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    for (let slot = 0; slot < width; slot++) {
      const member = before.replica(partition, slot)
      if (member >= 0) slots[partition * width + slot] = toLayout[member]!
    }
  }
  return slots
}
