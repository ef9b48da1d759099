import {
  type ClusterMember,
  type MachineStatus,
  type MemberStatus,
  type MembersPlan,
  machineAddress,
  machinesOf,
  type NodeStatus,
  sum,
} from '@cassiopeia/protocol'
import type { Style } from './style'

/** A line of a table of members: a machine, one of its lanes, or a node without lanes. */
export type MemberLine = MemberStatus & Partial<MachineStatus>

type Listed = Pick<NodeStatus, 'members' | 'machines'>

/** The machines of the listed members. In a cluster without lanes, those are the members. */
export function machinesIn({ members, machines }: Listed): MemberLine[] {
  const ids = new Set(members.map(({ id }) => id))
  return machines?.filter(({ memberIds }) => memberIds.some((id) => ids.has(id))) ?? [...members]
}

/** A machine's line, followed by the lanes that are down while others run, or by all lanes. */
export function withLanes(machine: MemberLine, { members }: Listed, all: boolean): MemberLine[] {
  const lanes = (machine.memberIds ?? [])
    .flatMap((id) => members.find((each) => each.id === id && each.lane !== undefined) ?? [])
    .filter(({ state }) => all || (state !== 'alive' && machine.lanesAlive !== 0))
  return [machine, ...lanes.map((lane) => ({ ...lane, address: `  ${lane.address}` }))]
}

/** The cell of the column LANES. */
export function renderLanes({ lane, memberIds, lanesAlive, lanesWithShare }: MemberLine): string {
  if (memberIds === undefined) return `lane ${lane}`
  const { length } = memberIds
  if (lanesAlive !== length) return `${lanesAlive} of ${length} alive`
  return lanesWithShare === length || lanesWithShare === 0
    ? String(length)
    : `${lanesWithShare} of ${length} used`
}

/** The state of a machine that has lost only some of its lanes; undefined for all other lines. */
export function renderDegraded(
  { state, lanesAlive = 0 }: MemberLine,
  style: Style,
): string | undefined {
  return state !== 'alive' && lanesAlive > 0 ? style.yellow('degraded') : undefined
}

/** Adds up the lanes in a plan. Data that moves between a machine's lanes goes both out and in. */
export function planByMachine(plan: MembersPlan, known: readonly ClusterMember[]): MembersPlan {
  const planned = plan.members.map((each) => ({
    ...known.find(({ id }) => id === each.id),
    each,
    id: each.id,
    address: each.address,
  }))
  const members = Array.from(machinesOf(planned).values(), (group) => {
    const lanes = group.map(({ each }) => each)
    const figures = ['now', 'then', 'in', 'out'] as const
    return {
      // Each lane's `freeThen` is that of the whole disk already.
      ...lanes[0]!,
      ...Object.fromEntries(figures.map((name) => [name, sum(lanes.map((lane) => lane[name]))])),
      address: machineAddress(group[0]!),
      isMember: lanes.some(({ isMember }) => isMember),
    }
  })
  return { ...plan, members }
}

/**
 * Suggests commands for machines whose data is not on the lanes that `--cores` asks for.
 * @param automatic The addresses of machines that the cluster changes by itself.
 */
export function adviseOnLanes(status: Listed, automatic: readonly string[] = []): string[] {
  const advice: string[] = []
  const switching: string[] = []
  for (const { address, role, memberIds, cores, lanesWithShare } of machinesIn(status)) {
    if (memberIds === undefined || role !== 'normal' || automatic.includes(address)) continue
    const lanes = status.members.filter(({ id }) => memberIds.includes(id))
    const alive = lanes.filter(({ state }) => state === 'alive')
    for (const { id, lane } of alive.filter((each) => each.role === 'joined')) {
      const former = lanes.find((each) => each.lane === lane && each.role !== 'joined')
      if (former === undefined) continue
      advice.push(
        `lane ${lane} of ${address} has returned without its data; copy the data to it with: ` +
          `cassio members --replace ${former.id.slice(0, 8)}=${id.slice(0, 8)}`,
      )
    }
    const hasSurplus = lanes.some((each) => each.lane! >= cores! && each.role !== 'draining')
    if ((lanesWithShare === cores && !hasSurplus) || alive.length === 0) continue
    if (alive.length >= cores!) switching.push(address)
    else advice.push(`${address} has --cores ${cores}, but not all its lanes answer: see its log`)
  }
  if (switching.length === 0) return advice
  const command = `cassio members --add ${switching.sort().join(' ')}`
  return [...advice, `--cores has changed: divide the data among the lanes with: ${command}`]
}
