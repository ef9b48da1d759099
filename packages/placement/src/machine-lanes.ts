/**
 * Places partitions on machines that run several members, called lanes:
 *
 * 1. `fold` replaces each member by its machine.
 * 2. `nextSharedPlacement` places the partitions on the machines.
 * 3. `split` gives each replica to one lane of its machine, by `laneOf`. In large clusters that
 *    would overfill some lanes, so their excess goes to the emptiest lanes of the machine.
 *
 * So no machine gets a partition twice, and a change of lanes moves nothing between machines.
 *
 * Rejected: always choosing the emptiest lane. With `laneOf`, a lane shares partitions with lanes
 * of its own number, so it has few peers, and sends them large batches.
 */
import { type Holdings, newcomersTo } from './holdings'
import { PlacementTable } from './placement-table'
import { HOLE } from './placement-table-codec'

/**
 * Bit i of a lane's number is the parity of the position's bits under mask i. A machine holds
 * similar partitions, whose positions agree in many bits, so a few bits would divide them unevenly.
 * A search over placements on 24 machines found these masks. They must never change.
 */
const LANE_MASKS = [0xb25, 0x4e6, 0x77c, 0x1f1]

/** A lane holds at most this many times the mean of its machine's lanes, or the mean rounded up. */
const LANE_LOAD_MAX = 1.15

/**
 * The usual lane of a partition on a machine with `count` lanes. If `count` is doubled, each lane
 * keeps half of its partitions.
 * @param position The partition's number within its keyspace.
 * @param count 1, 2, 4, 8 or 16.
 */
export function laneOf(position: number, count: number): number {
  let lane = 0
  for (let bit = 0; 1 << bit < count; bit++) {
    for (let rest = position & LANE_MASKS[bit]!; rest !== 0; rest &= rest - 1) lane ^= 1 << bit
  }
  return lane
}

/** What the machines hold. A machine is a newcomer if all its members are. */
export function fold(holdings: Holdings, machineOf: (id: string) => string): Holdings {
  const machines = holdings.memberIds.map(machineOf)
  const memberIds = [...new Set(machines)].sort()
  const indexes = machines.map((id) => memberIds.indexOf(id))
  const isNewcomer = newcomersTo(holdings)
  const settled = new Set(holdings.memberIds.filter((id) => !isNewcomer(id)).map(machineOf))
  const machineIn = (position: number, slot: number) =>
    indexes[holdings.replica(position, slot)] ?? -1
  return {
    partitionBits: holdings.partitionBits,
    replicationFactor: holdings.replicationFactor,
    memberIds,
    newcomers: new Set(memberIds.filter((id) => !settled.has(id))),
    replica(position, slot) {
      const machine = machineIn(position, slot)
      // During a change of lanes, two keyspaces may have one position in different lanes.
      for (let earlier = 0; earlier < slot; earlier++) {
        if (machineIn(position, earlier) === machine) return -1
      }
      return machine
    },
  }
}

/** The table of machines that has the first `factor` slots of a table of members. */
export function foldTable(
  table: PlacementTable,
  factor: number,
  machineOf: (id: string) => string,
): PlacementTable {
  return renamed(
    table,
    factor,
    (id) => [machineOf(id)],
    () => 0,
  )
}

/**
 * Turns a table of machines into a table of their lanes. A table may have holes only if every member
 * holds every partition. So with lanes, the slots for which there is no machine are left out.
 * @param lanesOf The ids of a machine's members, in the order of their lanes.
 * @param kept The last table of the same machines. A machine with the same lanes as there keeps its
 * partitions in them, so that a new replication factor moves no data of other keyspaces.
 */
export function split(
  table: PlacementTable,
  lanesOf: (machine: string) => readonly string[],
  kept?: { readonly table: PlacementTable; readonly machineOf: (id: string) => string },
): PlacementTable {
  const { memberIds, replicationFactor } = table
  const choosers = memberIds.map((machine, index): LaneChooser => {
    const lanes = lanesOf(machine)
    if (lanes.length === 1) return () => 0
    const former = kept?.table.memberIds.filter((id) => kept.machineOf(id) === machine)
    const isKept = former?.join() === lanes.toSorted().join()
    return isKept ? keptLanes(kept!.table, lanes) : evenLanes(table, index, lanes.length)
  })
  const hasLanes = memberIds.some((id) => lanesOf(id).length > 1)
  const width = hasLanes ? Math.min(replicationFactor, memberIds.length) : replicationFactor
  return renamed(table, width, lanesOf, (machine, position) => choosers[machine]!(position))
}

/** Returns the lane in which one machine holds a partition. */
type LaneChooser = (position: number) => number

function keptLanes(kept: PlacementTable, lanes: readonly string[]): LaneChooser {
  return (position) => {
    const holder = kept.replicaIds(position).find((id) => lanes.includes(id))
    return holder === undefined ? laneOf(position, lanes.length) : lanes.indexOf(holder)
  }
}

function evenLanes(table: PlacementTable, machine: number, count: number): LaneChooser {
  const mean = table.partitionsOf(machine) / count
  const loadMax = Math.max(Math.ceil(mean), Math.floor(LANE_LOAD_MAX * mean))
  const loads = new Array<number>(count).fill(0)
  const excess: number[] = []
  for (let position = 0; position < table.partitionCount; position++) {
    if (!table.holds(position, machine)) continue
    const lane = laneOf(position, count)
    if (loads[lane]! < loadMax) loads[lane]! += 1
    else excess.push(position)
  }
  const moved = new Map<number, number>()
  for (const position of excess) {
    const emptiest = loads.indexOf(Math.min(...loads))
    loads[emptiest]! += 1
    moved.set(position, emptiest)
  }
  return (position) => moved.get(position) ?? laneOf(position, count)
}

/**
 * A table of `width` slots, in which each id is replaced by one of its new ids.
 * @param choose Given an index into the table's ids, returns an index into that id's new ids.
 */
function renamed(
  table: PlacementTable,
  width: number,
  newIdsOf: (id: string) => readonly string[],
  choose: (index: number, position: number) => number,
): PlacementTable {
  const newIds = table.memberIds.map(newIdsOf)
  const isSame = newIds.every((ids, at) => ids.length === 1 && ids[0] === table.memberIds[at])
  if (isSame && width <= table.replicationFactor) return table.firstSlots(width)
  const memberIds = [...new Set(newIds.flat())].sort()
  const choices = newIds.map((ids) => ids.map((id) => memberIds.indexOf(id)))
  const filled = Math.min(width, table.replicationFactor, table.memberIds.length)
  const assignment = new Uint16Array(table.partitionCount * width).fill(HOLE)
  for (let position = 0; position < table.partitionCount; position++) {
    for (let slot = 0; slot < filled; slot++) {
      const index = table.replica(position, slot)
      assignment[position * width + slot] = choices[index]![choose(index, position)]!
    }
  }
  return new PlacementTable(table.partitionBits, width, memberIds, assignment)
}
