/**
 * Decides which changes of members the cluster makes by itself, when, and what stands in the way.
 *
 * 1. Replace: an empty node with `--add` answers at the address of a member with data.
 * 2. Add: other nodes with `--add` get their shares, in one change if they start together.
 * 3. Remove: a machine has been dead for `removeDeadAfterMs`.
 *
 * A change is an ordinary request without `acceptLoss` or factors. So the planner refuses it if it
 * would lose writes or leave too few nodes, and `DiskGuard` keeps it from filling a disk. This file
 * has only the rules that the planner leaves to an operator's judgement.
 *
 * A wrong removal costs a copy of the machine's data, and the writes at ONE that only it has. So
 * time counts towards a removal only while the evidence is good:
 *
 * - Any heartbeat of any lane starts the count again, even one that others have passed on.
 * - The count stops during an outage: see `outageOf`. The last machine to return from an outage
 *   thus gets the whole time.
 * - All counts start again under a new leader, and after this one was paused or cut off.
 *
 * Rejected: keeping the time of a death in the cluster map. It would survive elections, but the next
 * leader would have to trust another node's clock, and that node's view of the network. Pure.
 */
import {
  type AutomaticChange,
  type ClusterMap,
  type MembersRequest,
  machineOf,
} from '@cassiopeia/protocol'
import { GoalRows } from '../../topology/goal-rows'
import { namesFormerMembers } from '../plan/plan-members'
import { factorIn, replicationsOf } from '../plan/replications'
import { asMachines, isAwaited, type ObservedMachine, PATIENCE_MS, replacementOf } from './machines'

/**
 * A new node must answer for this long before it gets data. That gathers the nodes that start
 * together, and leaves out one that crashes at each start.
 */
export const STABLE_MS = 10_000
/** A longer gap between two calls, which come twice a second, means that the leader was paused. */
const PAUSE_MS = 3_000
const STARTING = 'not all of its lanes answer'

export interface AutopilotFacts {
  /** By the monotonic clock. */
  readonly nowMs: number
  /** The Raft term in which this node leads. */
  readonly term: number
  /** Whether the member answers the leader. */
  isLive(id: string): boolean
  /** Whether the member's heartbeats arrive, directly or through other members. */
  isHeard(id: string): boolean
  /** Whether the member's last report says that some of its data is damaged. */
  isDamaged(id: string): boolean
  /** Whether the planner has refused this request. */
  isRefused(request: MembersRequest): boolean
}

export interface Decision extends AutomaticChange {
  /** Absent if there is an `obstacle`. */
  readonly request?: MembersRequest
}

export interface Machine extends ObservedMachine {
  readonly rack: string
  readonly datacenter: string
  readonly isHeard: boolean
  readonly isDamaged: boolean
  /** Whether a live lane without a share runs with `--add`. */
  readonly asksShare: boolean
  readonly isHeld: boolean
}

export class AutopilotCore {
  private last = { term: -1, nowMs: 0 }
  /** By machine: how much of its silence counts towards its removal. */
  private deadMs = new Map<string, number>()
  /** By machine that asks for a share: since when all its lanes have answered. */
  private readyMs = new Map<string, number>()

  constructor(private readonly stableMs = STABLE_MS) {}

  /** Returns the changes that are due or expected, the most urgent first. Call it twice a second. */
  next(map: ClusterMap, facts: AutopilotFacts): Decision[] {
    const machines = machinesIn(map, facts)
    const outage = this.outageOf(machines)
    const { nowMs, term } = facts
    const hasLostTrack = this.hasLostTrack(facts)
    if (hasLostTrack || mayBeCutOff(machines)) this.deadMs.clear()
    if (hasLostTrack) this.readyMs.clear()
    const passedMs = outage === undefined ? nowMs - this.last.nowMs : 0
    this.last = { term, nowMs }
    const dead = map.removeDeadAfterMs ? machines.filter((each) => this.isSilent(each)) : []
    const asking = machines.filter(({ asksShare }) => asksShare)
    const ready = asking.filter(({ lacksLanes }) => !lacksLanes)
    this.deadMs = carryOver(this.deadMs, dead, (ms) => (ms === undefined ? 0 : ms + passedMs))
    this.readyMs = carryOver(this.readyMs, ready, (ms) => ms ?? nowMs)
    const shares = this.shares(map, machines, asking, facts)
    // A successor that cannot get the replicas must not keep the others from restoring them.
    const isTaken = ({ address }: Machine) =>
      shares.some(
        ({ nodes, request, obstacle }) =>
          nodes.includes(address) && (request ? !facts.isRefused(request) : obstacle === STARTING),
      )
    const removable = dead.filter((each) => each.role === 'joined' || !isTaken(each))
    return [...shares, ...this.removals(map, machines, removable, outage)]
  }

  /** Whether the leader may have missed heartbeats, because it is new or was paused. */
  hasLostTrack({ term, nowMs }: AutopilotFacts): boolean {
    return term !== this.last.term || nowMs - this.last.nowMs > PAUSE_MS
  }

  isSilent({ isAlive, isHeard }: Machine): boolean {
    return !isAlive && !isHeard
  }

  /**
   * Describes a failure that is larger than one machine. Its cause is probably power or the
   * network, and will pass. Copying its data would only load and fill the machines that are left.
   */
  outageOf(machines: readonly Machine[]): string | undefined {
    const holders = machines.filter(hasData)
    const sites = groupBy(holders, ({ datacenter }) => datacenter)
    for (const [name, site] of sites) {
      const away = site.filter(isAway).length
      const place = sites.size > 1 ? ` in ${name}` : ''
      if (away === site.length) return `datacenter ${name} is away`
      for (const [rack, inRack] of groupBy(site, (each) => each.rack)) {
        if (inRack.length > 1 && inRack.every(isAway)) return `rack ${rack}${place} is away`
      }
      if (3 * away >= site.length) {
        return `a third or more of the nodes${place} are away (${away} of ${site.length})`
      }
    }
    return undefined
  }

  /** Says why only an operator may give this machine a share; undefined if the cluster may. */
  whyNoShare(machine: Machine, machines: readonly Machine[], map: ClusterMap): string | undefined {
    if (hasData(machine)) return undefined
    const { address, datacenter, rack } = machine
    const old = predecessorOf(machine, machines)
    const change = old ? `--replace ${old.id.slice(0, 8)}=${address}` : `--add ${address}`
    const command = `cassio members ${change}`
    // If the drain was cancelled, the member at this address is wanted again, and so is its heir.
    if (old === undefined ? machine.isHeld : old.role === 'draining') {
      return `an operator has drained this address, or cancelled its share. To override: ${command}`
    }
    if (old !== undefined && (old.datacenter !== datacenter || old.rack !== rack)) {
      const [was, is] = [`${old.datacenter}/${old.rack}`, `${datacenter}/${rack}`]
      const advice = `Start it empty with --datacenter ${old.datacenter} --rack ${old.rack}`
      const override = old.datacenter === datacenter ? `. To override: ${command}` : ''
      return `it is in ${is}, and the member was in ${was}. ${advice}${override}`
    }
    if (!machines.some((each) => hasData(each) && each.datacenter === datacenter)) {
      return `${datacenter} has no replicas yet: cassio members --add ${datacenter} --rf ${datacenter}=N`
    }
    const { others, factor } = siteOf(machine, machines, map)
    const racks = new Set(others.filter(hasData).map((each) => each.rack))
    // With fewer machines than replicas, each one holds all partitions in any rack.
    const isTooSmall = others.filter(hasData).length < factor
    if (racks.has(rack) || racks.size >= factor || isTooSmall) return undefined
    return (
      `its rack ${rack} is new, and would get a replica of every partition. ` +
      `Start it empty with --rack ${[...racks].sort().join(' or ')}. To override: ${command}`
    )
  }

  /** Says why this machine must stay although there is no outage; undefined if it may go. */
  whyNoRemoval(
    machine: Machine,
    machines: readonly Machine[],
    map: ClusterMap,
  ): string | undefined {
    if (isRestoringWithout(map, machine))
      return 'the replicas of a removed node are not restored yet'
    const damaged = machines.find(({ isDamaged }) => isDamaged)
    if (damaged !== undefined)
      return `${damaged.address} has damaged data, and may need its replicas`
    if (machine.role !== 'normal') return undefined
    const { others, factor } = siteOf(machine, machines, map)
    const racks = new Set(others.filter(({ role }) => role === 'normal').map(({ rack }) => rack))
    if (racks.has(machine.rack) || racks.size >= factor) return undefined
    return `it is the last node of rack ${machine.rack}, so replicas would share a rack: add a node there`
  }

  private shares(
    map: ClusterMap,
    machines: readonly Machine[],
    asking: readonly Machine[],
    facts: AutopilotFacts,
  ): Decision[] {
    const blocked: Decision[] = []
    const heirs: Machine[] = []
    const newcomers: Machine[] = []
    let areMoreComing = false
    for (const machine of asking) {
      const isHeir = machine.lostLanes.length > 0 || predecessorOf(machine, machines) !== undefined
      // New lanes of a machine with data are left to the operator, who may be restarting all nodes.
      if (hasData(machine) && (!isHeir || machine.role === 'draining')) continue
      const refusal = this.whyNoShare(machine, machines, map)
      const isStarting = refusal === undefined && (isAwaited(machine) || machine.lacksLanes)
      const obstacle = isStarting ? STARTING : refusal
      areMoreComing ||= isStarting && !isHeir
      if (obstacle !== undefined)
        blocked.push(waiting(isHeir ? 'replace' : 'add', machine, obstacle))
      else if (isHeir) heirs.push(machine)
      else newcomers.push(machine)
    }
    const replace = (batch: readonly Machine[]) =>
      replacementOf(
        machines.filter((each) => batch.some(({ address }) => address === each.address)),
      ).request
    const add = (batch: readonly Machine[]) => ({ add: batch.map(({ id }) => id) })
    // One refused node must not keep the others from their shares.
    const singles = (batch: readonly Machine[], requestFor: typeof replace | typeof add) =>
      batch.length > 1 && facts.isRefused(requestFor(batch)) ? batch : []
    return [
      ...this.together('replace', heirs, false, replace),
      ...singles(heirs, replace).flatMap((each) =>
        this.together('replace', [each], false, replace),
      ),
      ...this.together('add', newcomers, areMoreComing, add),
      ...singles(newcomers, add).flatMap((each) => this.together('add', [each], false, add)),
      ...blocked,
    ]
  }

  /** Waits for all of these machines to be stable. No machine waits for others beyond its patience. */
  private together(
    action: 'add' | 'replace',
    machines: readonly Machine[],
    areMoreComing: boolean,
    requestFor: (batch: readonly Machine[]) => MembersRequest,
  ): Decision[] {
    if (machines.length === 0) return []
    const ageOf = (machine: Machine) => this.last.nowMs - this.readyMs.get(machineOf(machine))!
    const ages = machines.map(ageOf)
    const patienceMs = PATIENCE_MS - Math.max(...ages)
    const leftMs = areMoreComing ? patienceMs : this.stableMs - Math.min(...ages)
    const inMs = Math.ceil(Math.max(0, Math.min(leftMs, patienceMs)))
    const batch = inMs > 0 ? machines : machines.filter((each) => ageOf(each) >= this.stableMs)
    return [
      { action, nodes: batch.map(({ address }) => address), inMs, request: requestFor(batch) },
    ]
  }

  private removals(
    map: ClusterMap,
    machines: readonly Machine[],
    dead: readonly Machine[],
    outage: string | undefined,
  ): Decision[] {
    // A node in a datacenter without data is there to vote. It must outlast a cut link.
    const sites = new Set(machines.filter(hasData).map(({ datacenter }) => datacenter))
    return dead
      .filter(({ datacenter }) => sites.has(datacenter))
      .map((machine): Decision => {
        const obstacle = outage ?? this.whyNoRemoval(machine, machines, map)
        if (obstacle !== undefined) return waiting('remove', machine, obstacle)
        const leftMs = map.removeDeadAfterMs! - this.deadMs.get(machineOf(machine))!
        const inMs = Math.ceil(Math.max(0, leftMs))
        return {
          action: 'remove',
          nodes: [machine.address],
          inMs,
          request: { remove: [machine.id] },
        }
      })
  }
}

function machinesIn({ members }: ClusterMap, facts: AutopilotFacts): Machine[] {
  const observed = members.map((member) => {
    const { id, phase: role = 'normal' as const } = member
    return { ...member, role, isAlive: facts.isLive(id), isVoter: false }
  })
  const byMachine = groupBy(observed, machineOf)
  return asMachines(observed).map((machine) => {
    const lanes = byMachine.get(machineOf(machine))!
    const { rack, datacenter } = lanes.find(({ id }) => id === machine.id)!
    return {
      ...machine,
      rack,
      datacenter,
      isHeard: lanes.some(({ id }) => facts.isHeard(id)),
      isDamaged: lanes.some(({ id, isAlive }) => isAlive && facts.isDamaged(id)),
      asksShare: lanes.some(({ asksShare, isAlive }) => asksShare && isAlive),
      isHeld: lanes.some(({ isHeld }) => isHeld),
    }
  })
}

/** The other machines in a machine's placement table, and the largest factor that uses it. */
function siteOf(
  machine: Machine,
  machines: readonly Machine[],
  map: ClusterMap,
): { readonly others: readonly Machine[]; readonly factor: number } {
  const site = map.scheme && machine.datacenter
  return {
    others: machines.filter((each) => each !== machine && (!site || each.datacenter === site)),
    factor: Math.max(...replicationsOf(map).map((each) => factorIn(each, site))),
  }
}

function hasData({ role }: Machine): boolean {
  return role !== 'joined'
}

function isAway({ isAlive }: Machine): boolean {
  return !isAlive
}

/**
 * A cut-off leader finds most machines away. Those without data do not count, because a container
 * that keeps crashing leaves a dead member at each start.
 */
function mayBeCutOff(machines: readonly Machine[]): boolean {
  const holders = machines.filter(hasData)
  return 2 * holders.filter(isAway).length > holders.length
}

/** The machine with data whose address this one has taken. */
function predecessorOf({ address }: Machine, machines: readonly Machine[]): Machine | undefined {
  return machines.find((each) => each.address === address && each.isSucceeded && hasData(each))
}

/**
 * Whether some partition still counts a removed node among its replicas. Partitions that are to
 * move to the `dead` machine do not count: only its removal lets them go elsewhere.
 */
function isRestoringWithout(map: ClusterMap, dead: Machine): boolean {
  const machines = new Map(map.members.map((member) => [member.id, machineOf(member)]))
  const machineAt = (seat: number) => machines.get(map.seats[seat]!)
  const isDead = (seat: number) => machineAt(seat) === machineOf(dead)
  let goal: GoalRows | undefined
  for (const [partition, { holders }] of map.rows) {
    if (holders.every((seat) => machineAt(seat) !== undefined)) continue
    goal ??= new GoalRows(map, map.seats)
    if (holders.some(isDead) || !goal.rowOf(partition).holders.some(isDead)) return true
  }
  return namesFormerMembers(map)
}

function waiting(action: Decision['action'], { address }: Machine, obstacle: string): Decision {
  return { action, nodes: [address], inMs: null, obstacle }
}

/** Returns new times for these machines, and forgets those of all others. */
function carryOver(
  times: ReadonlyMap<string, number>,
  machines: readonly Machine[],
  update: (ms: number | undefined) => number,
): Map<string, number> {
  return new Map(machines.map(machineOf).map((id) => [id, update(times.get(id))]))
}

function groupBy<Item>(
  items: readonly Item[],
  nameOf: (item: Item) => string,
): Map<string, Item[]> {
  const groups = new Map<string, Item[]>()
  for (const item of items) {
    const group = groups.get(nameOf(item))
    if (group === undefined) groups.set(nameOf(item), [item])
    else group.push(item)
  }
  return groups
}
