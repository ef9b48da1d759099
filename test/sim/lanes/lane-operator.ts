import type { CassioError } from '@cassiopeia/client'
import {
  type ClusterMap,
  type ClusterMember,
  machineAddress,
  machinesOf,
} from '@cassiopeia/protocol'
import { type LanePlan, planLanes } from '../../../packages/kv/src/cluster/members/plan-lanes'
import type { LaneCluster } from '../../../packages/kv/test/lanes/lane-cluster'
import { type LaneKind, type MemberChange, type MemberKind, nodeName } from '../faults'
import { isAtRest, viewOf } from '../members/map-watch'
import { Operator, type OperatorParts } from '../members/operator'
import { CORES } from './draw-lanes'
import { layoutOf, MachineRules } from './machine-rules'

const SUPERVISE_EVERY_MS = 200

/** The operator of machines with lanes. It also plays their supervisors, by `planLanes`. */
export class LaneOperator extends Operator {
  private readonly switching = new Set<number>()
  private isFinished = false

  constructor(
    parts: OperatorParts,
    readonly lanes: LaneCluster,
  ) {
    super(parts)
    const rules = new MachineRules((rule, message) => this.incident(rule, message))
    rules.check(this.map)
    this.watch.onDecided = (map) => rules.check(map)
    this.supervise().catch((error: Error) => this.incident('operator', `${error.stack}`))
  }

  /** All nodes on the machine of this node. */
  lanesBeside(node: number): number[] {
    return this.lanes.machines[this.machineOf(node)]!.nodes.flat()
  }

  override restart(node: number): Promise<void> {
    const at = this.machineOf(node)
    const machine = this.lanes.machines[at]!
    const lane = machine.nodes.indexOf(node)
    machine.id = this.planOf(at).machine
    if (lane === 0 && this.ids[node] === undefined) {
      machine.options = { ...machine.options, members: undefined, join: this.lanes.contactPoints }
    }
    return this.lanes.startLane(at, lane)
  }

  override hasLeft(node: number, error: CassioError | undefined): boolean {
    const isRefused = /was removed/.test(error?.message ?? '')
    // A lane may be drained before it has stored its first map.
    if (isRefused && this.ids[node] === undefined) this.parts.cluster.machine(node).disk.wipe()
    return isRefused || this.map.removed.some(({ id }) => id === this.ids[node])
  }

  override heal(): void {
    super.heal()
    for (const machine of this.lanes.machines) machine.isFirewalled = false
  }

  protected override isDone(): boolean {
    const { lives } = this.parts
    const isDue = ({ awaitsLanes, id, phase }: ClusterMember) =>
      awaitsLanes || (phase === undefined && !lives.alive.includes(this.ids.indexOf(id)))
    const isGrowing = (at: number) =>
      this.isSupervised(at) && this.planOf(at).join.length + this.planOf(at).erase.length > 0
    return super.isDone() && !this.map.members.some(isDue) && !this.all.some(isGrowing)
  }

  override async finish(): Promise<void> {
    await super.finish()
    this.isFinished = true
    const lines = this.parts.cluster.simulation.processes.flatMap((each) => each.logLines())
    const alarm = lines.find(({ fields }) => /same node id/.test(`${fields?.reason}`))
    if (alarm !== undefined) this.incident('own-port', JSON.stringify(alarm))
  }

  protected override perform(
    change: MemberChange,
    draws: readonly number[],
    forMs: number,
  ): Promise<unknown> {
    const node = this.pick(draws[0]!) ?? 0
    const cores = CORES[Math.floor(draws[1]! * CORES.length)]!
    switch (change) {
      case 'cores': {
        const machines = draws[2]! < 0.3 ? this.all : [this.machineOf(node)]
        return Promise.all(machines.map((at) => this.switchCores(at, cores, true)))
      }
      case 'fewerCores':
        return this.switchCores(this.machineOf(node), 1, false)
      case 'laneKill':
        return this.stop([node], 'kill', forMs)
      case 'lanePause':
        return super.perform('longPause', draws, forMs)
      case 'laneWipe':
        return super.perform('wipe', draws, forMs)
      case 'blockedPorts':
        return this.blockPorts(this.machineOf(node), forMs)
      case 'splitPowerCut':
      case 'splitDiskFull':
      case 'splitCancel':
      case 'splitDrain':
      case 'splitKeyspace':
        return this.disturbSplit(change, draws, forMs)
      default:
        return super.perform(change, draws, forMs)
    }
  }

  protected override async newcomer(): Promise<number> {
    const at = this.lanes.addMachine(CORES[this.random.below(CORES.length)]!)
    this.run(at, 0)
    await this.untilListed(at)
    return this.lanes.indexOf(at)
  }

  protected override async drain(draw: number): Promise<void> {
    const node = this.pick(draw)
    if (node === undefined) return
    const isDone = () =>
      this.membersOf(this.machineOf(node)).every(({ phase }) => phase === 'draining')
    await this.wish({ drain: [this.addressOf(node)] }, isDone)
  }

  /** A wipe hits one lane. Other losses take a whole machine. */
  protected override async lose(
    change: MemberKind,
    draws: readonly number[],
    forMs: number,
  ): Promise<void> {
    if (change === 'wipe') return super.lose(change, draws, forMs)
    await this.until(() => this.healed || this.mayLose())
    const node = this.pick(draws[0]!)
    if (this.healed || node === undefined) return
    const [at, old] = [this.machineOf(node), this.addressOf(node)]
    const { voters } = this
    if (voters.length < 3 && this.membersOf(at).some(({ id }) => voters.includes(id))) return
    this.hasLost = true
    this.lost = this.ids[node]!
    this.note(`the machine ${old} is lost for good`)
    for (const lane of this.lanesBeside(node)) this.parts.lives.bury(lane)
    const isGone = () => this.membersOf(at).length === 0
    if (change === 'remove' && (await this.wish({ remove: [old] }, isGone, true, /needs?/))) return
    const by = this.addressOf(await this.newcomer())
    await this.wish({ replace: [{ old, by }] }, isGone, true)
  }

  protected override addressOf(node: number): string {
    return this.lanes.contactPoints[this.machineOf(node)]!
  }

  /** Follows the manual: a restart, `members --add`, and for one core another restart. */
  private async switchCores(at: number, cores: number, isAdded: boolean): Promise<void> {
    if (this.switching.has(at)) return
    this.switching.add(at)
    this.boot(at, cores)
    await this.untilListed(at)
    const shares = () => this.membersOf(at).filter(({ phase }) => phase === undefined).length
    // A wiped machine may return as a new one. Its replacement gives it the share, and would be
    // refused after an add.
    const isReplacing = () => machinesOf(this.membersOf(at)).size > 1
    const isDone = () => isReplacing() || [0, cores].includes(shares())
    if (isAdded) await this.wish({ add: [this.lanes.contactPoints[at]!] }, isDone)
    this.switching.delete(at)
    if (cores > 1) return
    await this.until(() => this.healed || this.planOf(at).start.length === 1)
    if (!this.healed) this.boot(at, this.lanes.machines[at]!.cores)
  }

  /** Strikes when a row reaches the drawn stage of a move within a machine, or has just ended it. */
  private async disturbSplit(
    kind: LaneKind,
    draws: readonly number[],
    forMs: number,
  ): Promise<unknown> {
    const stage = ['copying', 'joining'][Math.floor(draws[1]! * 3)]
    await this.until(() => this.healed || this.splittingLane(stage ?? 'joining') !== undefined, 5)
    const node = this.splittingLane(stage ?? 'joining')
    if (stage === undefined) await this.until(() => this.healed || isAtRest(this.map), 5)
    await this.sleep(draws[2]! * 30)
    if (this.healed || node === undefined) return
    this.note(`${kind} at ${nodeName(node)}, ${stage ?? 'after the moves'}`)
    if (kind === 'splitPowerCut') return this.stop(this.lanesBeside(node), 'powerCut', forMs)
    if (kind === 'splitCancel') return super.perform('cancel', draws, 0)
    if (kind === 'splitDrain') return this.drain(draws[0]!)
    if (kind === 'splitKeyspace') {
      const replicationFactor = Math.min(
        layoutOf(this.map).machines.length,
        2 + Math.floor(draws[3]! * 3),
      )
      const edit = { action: 'create', name: 'beside', replicationFactor }
      return this.call('keyspaces', edit).catch((error) => this.note(`${kind}: ${error.message}`))
    }
    const action = {
      type: 'diskFull',
      node,
      roomBytes: Math.floor(10 ** (2 + 3 * draws[3]!)),
    } as const
    this.parts.lives.layOnDisk(action)
    return this.after(forMs, () => this.parts.lives.liftFromDisk(action))
  }

  /** A lane that takes a row from another lane of its machine. */
  private splittingLane(stage: string): number | undefined {
    const { rows, seats } = this.map
    for (const { move } of rows.values()) {
      if (move?.stage !== stage) continue
      const [to, from] = [move.joiner, move.leaver].map((seat) =>
        this.ids.indexOf(seats[seat] ?? ''),
      )
      if (to! >= 0 && this.lanesBeside(to!).includes(from!)) return to
    }
    return undefined
  }

  private async stop(
    nodes: readonly number[],
    how: 'kill' | 'powerCut',
    forMs: number,
  ): Promise<void> {
    const { lives } = this.parts
    for (const node of nodes) {
      if (lives.stop(node, how, forMs)) this.after(forMs, () => lives.windowEnded(node))
    }
  }

  private async blockPorts(at: number, forMs: number): Promise<void> {
    const { simulation } = this.parts.cluster
    const machine = this.lanes.machines[at]!
    machine.isFirewalled = true
    for (const node of machine.nodes.flat()) {
      for (const { name } of simulation.processes) simulation.resetConnections(name, nodeName(node))
    }
    this.after(forMs, () => {
      machine.isFirewalled = false
    })
  }

  /** Kills a machine's processes, and starts `cassio node --cores`. */
  private boot(at: number, cores: number): void {
    const machine = this.lanes.machines[at]!
    if (!this.isThere(at)) return
    this.note(`${machine.address} restarts with ${cores} cores`)
    for (const node of machine.nodes.flat()) this.parts.lives.bury(node)
    machine.cores = cores
    machine.id = undefined
    const { start, join } = this.planOf(at)
    machine.hasSupervisor = cores > 1 || start.length + join.length > 1
    for (const lane of start) this.run(at, lane)
    const idle = machine.nodes.find((node, lane) => this.memberAt(node) && !start.includes(lane))
    if (idle !== undefined) this.incident('lane-start', `${nodeName(idle)} is not started`)
  }

  private async supervise(): Promise<void> {
    const { lives } = this.parts
    for (; !this.isFinished; await this.sleep(SUPERVISE_EVERY_MS)) {
      for (const [at, { nodes }] of this.lanes.machines.entries()) {
        if (!this.isThere(at) && this.membersOf(at).length === 0) {
          for (const node of nodes.flat()) lives.bury(node)
        }
        if (!this.isSupervised(at) || !lives.serves(nodes[0]!)) continue
        const { join, erase } = this.planOf(at)
        for (const lane of join) this.run(at, lane)
        for (const node of erase.map((lane) => nodes[lane]!)) {
          if (lives.alive.includes(node)) continue
          this.ids[node] = undefined
          lives.bury(node, true)
        }
        void this.checkReadiness(nodes.flat())
      }
    }
  }

  /** A machine is not ready while a lane with a share is dead, whichever lane is asked. */
  private async checkReadiness(nodes: readonly number[]): Promise<void> {
    const { cluster, lives } = this.parts
    const serving = nodes.filter((node) => lives.serves(node) && !cluster.machine(node).paused)
    if (serving.length === 0) return
    const asked = cluster.node(serving[this.random.below(serving.length)]!)
    const hasShare = (node: number) =>
      viewOf(asked)!.map.members.some(({ id, phase }) => id === this.ids[node] && !phase)
    const dead = nodes.find((node) => !cluster.machine(node).alive && hasShare(node))
    if (dead === undefined) return
    const { life } = cluster.machine(dead)
    const reason = await asked.context.machine!.unreadiness()
    if (reason !== undefined || cluster.machine(dead).life !== life) return
    this.incident('machine-ready', `${asked.address} says ready while ${nodeName(dead)} is down`)
  }

  /** Starts a lane, unless it runs or a fault keeps it down. */
  private run(at: number, lane: number): void {
    const { lives } = this.parts
    const node = this.lanes.indexOf(at, lane)
    if (node < lives.count) lives.revive(node)
    else lives.begin(node)
  }

  private planOf(at: number): LanePlan {
    const { cores, nodes, id } = this.lanes.machines[at]!
    const stored = Array.from(nodes, (node) => {
      const nodeId = this.ids[node]
      return nodeId === undefined ? undefined : { nodeId, map: this.watch.used.get(nodeId) }
    })
    return planLanes(cores, stored, id)
  }

  /** Waits until the map has a machine's cores and lanes, or the machine has left. */
  private untilListed(at: number): Promise<void> {
    return this.until(() => {
      const { cores, nodes } = this.lanes.machines[at]!
      const members = Array.from({ length: cores }, (_, lane) => this.memberAt(nodes[lane]!))
      return !this.isThere(at) || members.every((each) => each && (each.cores ?? 1) === cores)
    })
  }

  private isSupervised(at: number): boolean {
    return this.lanes.machines[at]!.hasSupervisor && this.isThere(at)
  }

  private isThere(at: number): boolean {
    return this.parts.lives.alive.includes(this.lanes.indexOf(at))
  }

  private membersOf(at: number): ClusterMember[] {
    return this.map.members.filter((each) => machineAddress(each) === this.lanes.contactPoints[at])
  }

  private machineOf(node: number): number {
    return this.lanes.machines.findIndex(({ nodes }) => nodes.includes(node))
  }

  private get all(): number[] {
    return [...this.lanes.machines.keys()]
  }

  private get map(): ClusterMap {
    return this.watch.latest!
  }
}
