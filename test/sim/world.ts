import { KeyedRandom, type Ports } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { LaneCluster } from '../../packages/kv/test/lanes/lane-cluster'
import { AbsentOperator } from './autopilot/absent-operator'
import { SiteOperator } from './datacenters/site-operator'
import { type FaultAction, nodeName, type PlannedFault } from './faults'
import type { FaultRecord, History } from './history'
import { isDiskAction, LaidLinkFaults } from './laid-faults'
import { LaneOperator } from './lanes/lane-operator'
import { startFounders, startMachines } from './members/machines'
import { Operator } from './members/operator'
import { NodeLives } from './node-lives'
import type { Plan } from './plan'
import { isConstantSkew } from './programs/draw-programs'

/** Other faults may set a clock back further, and none shows a time before 1970. */
const DAY_MS = 24 * 3_600_000
const PREPARE_LIMIT_MS = 60_000
/** The share of runs whose disks follow Windows' rules for open files. */
const WINDOWS_SHARE = 0.5

/** The cluster of one run, and everything that befalls it. */
export class World {
  readonly lives: NodeLives
  /** Where members change, or there are datacenters. */
  readonly operator: Operator | undefined
  private readonly links: LaidLinkFaults
  /** How far each node's clock is off by jumps and strobes that will be taken back. */
  private readonly clockDebtsMs = new Map<PlannedFault, { readonly node: number; ms: number }>()
  private readonly slowProcessors = new Set<FaultAction & { type: 'slowProcessor' }>()
  private healed = false

  private constructor(
    private readonly plan: Plan,
    private readonly history: History,
    readonly cluster: SimulatedCluster,
    private readonly lanes: LaneCluster | undefined,
  ) {
    this.lives = new NodeLives(cluster, plan.nodes, history, plan.kinds)
    this.links = new LaidLinkFaults(cluster.simulation)
    const { lives, links } = this
    const parts = { plan, cluster, lives, links, history }
    if (plan.sites !== undefined) this.operator = new SiteOperator(parts)
    else if (lanes !== undefined) this.operator = new LaneOperator(parts, lanes)
    else if (plan.autopilot !== undefined) this.operator = new AbsentOperator(parts)
    else if (plan.mood === 'members') this.operator = new Operator(parts)
  }

  static async start(plan: Plan, history: History): Promise<World> {
    const lanes = plan.lanes && (await startMachines(plan))
    const cluster = lanes
      ? (lanes.cluster as unknown as SimulatedCluster)
      : await startFounders(plan)
    // The choice has a random stream of its own, so it changes nothing else in the run.
    const followsWindows = new KeyedRandom(plan.seed, 'windows').chance(WINDOWS_SHARE)
    for (const { disk } of cluster.simulation.processes) disk.followsWindows = followsWindows
    const world = new World(plan, history, cluster, lanes)
    if (plan.lanes?.isSettled) await cluster.run(lanes!.settled(), PREPARE_LIMIT_MS)
    if (world.operator instanceof SiteOperator || world.operator instanceof AbsentOperator) {
      await cluster.run(world.operator.prepare(), PREPARE_LIMIT_MS)
    }
    await world.setConstantSkews()
    return world
  }

  /**
   * Sets the clocks that are off from the start, and waits until the nodes trust them again. To a
   * running node that is a jump, after which it may refuse writes.
   */
  private async setConstantSkews(): Promise<void> {
    const { cluster, plan } = this
    const skews = plan.faults.filter((fault) => isConstantSkew(plan, fault))
    if (skews.length === 0) return
    for (const skew of skews) this.begin(skew)
    const mayStamp = (_: string, node: number) =>
      cluster.node(node).coordinator.shared.stamper.refusal() === undefined
    await this.simulation.runUntil(() => cluster.contactPoints.every(mayStamp), PREPARE_LIMIT_MS)
  }

  get simulation() {
    return this.cluster.simulation
  }

  /** The addresses that an SDK is given. */
  get contactPoints(): readonly string[] {
    return (this.lanes ?? this.cluster).contactPoints
  }

  get nowMs(): number {
    return this.cluster.simulation.nowMs
  }

  clientPorts(name: string, datacenter?: string): Ports {
    return this.cluster.clientPorts(name, datacenter)
  }

  /** Whether the run has datacenters, and this one has members now. */
  hasNodesIn(datacenter: string | undefined): boolean {
    return this.operator instanceof SiteOperator && this.operator.hasNodesIn(datacenter)
  }

  /** Lays the plan's faults on the world, from now on. */
  arm(): void {
    this.simulation.buggify.enabled = this.plan.buggify
    for (const fault of this.plan.faults) {
      if (!isConstantSkew(this.plan, fault)) this.inflict(fault, false)
    }
  }

  /**
   * Lays a fault on the world. Its `atMs` counts from now.
   * @param mayBeImmediate Whether a cut without delay begins before the caller sends anything.
   */
  inflict(fault: PlannedFault, mayBeImmediate = true): void {
    const startMs = this.nowMs + fault.atMs
    const begin = () => {
      if (!this.healed) this.begin(fault)
    }
    if (mayBeImmediate && fault.atMs === 0 && fault.action.type === 'cuts') begin()
    else this.simulation.at(startMs, begin)
    if (fault.forMs === 0) return
    this.simulation.at(startMs + fault.forMs, () => {
      if (!this.healed) this.end(fault)
    })
  }

  /**
   * Ends all faults, and resolves when all nodes serve that are to. Clocks that were set stay as they
   * are, within a second; those that jumped are set right.
   */
  async heal(): Promise<void> {
    this.healed = true
    this.note('heal', 'everything')
    this.simulation.buggify.enabled = false
    this.links.clear()
    this.operator?.heal()
    for (const { node, ms } of this.clockDebtsMs.values()) this.cluster.skewClock(node, -ms)
    this.clockDebtsMs.clear()
    this.slowProcessors.clear()
    for (let node = 0; node < this.lives.count; node += 1) {
      this.setProcessor(node)
      if (this.cluster.machine(node).alive) this.cluster.machine(node).setDrift(1)
    }
    await this.lives.heal(this.plan.staysDead)
    await this.operator?.finish()
    const { alive } = this.lives
    for (let node = 0; node < this.lives.count; node += 1) {
      if (!alive.includes(node)) this.note('heal', `${nodeName(node)} stays dead`)
    }
  }

  incident(rule: string, message: string): void {
    this.history.incidents.push({ rule, message })
  }

  private begin(fault: PlannedFault): void {
    const { action, kind, forMs } = fault
    const done = this.lay(fault)
    if (done === false) return
    const { type, ...details } = action
    const more = typeof done === 'string' ? `: ${done}` : ''
    this.note(kind, `${type} ${JSON.stringify(details)} for ${forMs} ms${more}`)
  }

  /** @returns false when there was nothing to do, or more words about it. */
  private lay(fault: PlannedFault): boolean | string {
    const { cluster, simulation, lives, links } = this
    const { action, forMs } = fault
    if (isDiskAction(action)) {
      lives.layOnDisk(action)
      return true
    }
    switch (action.type) {
      case 'links':
        links.lay(action.options, action.only)
        return true
      case 'someLinks':
        for (const pair of action.pairs) links.lay(action.options, pair)
        return true
      case 'reset':
        simulation.resetConnections(...action.between)
        return true
      case 'partition':
      case 'cuts':
        links.cut(pairsOf(action))
        return true
      case 'clockStep':
        cluster.skewClock(action.node, action.ms)
        return true
      case 'clockJump':
        this.setClock(fault, action.node, action.ms)
        return true
      case 'clockUnset':
        return this.unsetClock(fault, action.node)
      case 'strobe':
        this.strobe(fault, action)
        return true
      case 'clockRate':
        if (!cluster.machine(action.node).alive) return false
        cluster.machine(action.node).setDrift(action.wall, action.mono)
        return true
      case 'slowProcessor':
        this.slowProcessors.add(action)
        this.setProcessor(action.node)
        return true
      case 'pause':
        return lives.pause(action.node, forMs)
      case 'sleep':
        cluster.suspend(action.clocks)
        return true
      case 'members':
        return this.operator?.begin(action, forMs) ?? false
      case 'rot':
        return lives.rot(action.node, action.where, action.draws).join(', ') || false
      default: {
        const how = action.type
        return this.nodesHitBy(action).filter((node) => lives.stop(node, how, forMs)).length > 0
      }
    }
  }

  private end(fault: PlannedFault): void {
    const { cluster, lives, links } = this
    const { action } = fault
    if (isDiskAction(action)) {
      lives.liftFromDisk(action)
      return
    }
    switch (action.type) {
      case 'links':
        links.lift(action.options, action.only)
        break
      case 'someLinks':
        for (const pair of action.pairs) links.lift(action.options, pair)
        break
      case 'partition':
      case 'cuts':
        links.mend(pairsOf(action))
        break
      case 'clockJump':
      case 'clockUnset':
      case 'strobe':
        this.setClock(fault, action.node, 0)
        this.clockDebtsMs.delete(fault)
        break
      case 'clockRate':
        cluster.machine(action.node).setDrift(1)
        break
      case 'slowProcessor':
        this.slowProcessors.delete(action)
        this.setProcessor(action.node)
        break
      case 'sleep':
        cluster.wake()
        break
      case 'pause':
      case 'kill':
      case 'powerCut':
        for (const node of this.nodesHitBy(action)) lives.windowEnded(node)
        break
      default:
    }
  }

  /** The lanes of a machine lose their power together. */
  private nodesHitBy({ type, node }: { type: string; node: number }): number[] {
    const { operator } = this
    return type === 'powerCut' && operator instanceof LaneOperator
      ? operator.lanesBeside(node)
      : [node]
  }

  /** Makes a node as slow as the worst fault that lasts. */
  private setProcessor(node: number): void {
    const laid = [...this.slowProcessors].filter((action) => action.node === node)
    this.cluster.slowDown(node, Math.max(0, ...laid.map(({ factor }) => factor)))
  }

  /** Sets a clock off by `ms` on account of this fault, instead of what it was off by for it before. */
  private setClock(fault: PlannedFault, node: number, ms: number): void {
    const debt = this.clockDebtsMs.get(fault) ?? { node, ms: 0 }
    this.cluster.skewClock(node, ms - debt.ms)
    debt.ms = ms
    this.clockDebtsMs.set(fault, debt)
  }

  /** @returns false when the clock is unset already. */
  private unsetClock(fault: PlannedFault, node: number): boolean {
    const ms = DAY_MS - this.history.epochMs
    const isUnset = [...this.clockDebtsMs.values()].some(
      (debt) => debt.node === node && debt.ms === ms,
    )
    if (!isUnset) this.setClock(fault, node, ms)
    return !isUnset
  }

  private strobe(fault: PlannedFault, action: FaultAction & { type: 'strobe' }): void {
    let isOff = false
    const turn = (): void => {
      const isOver = this.healed || (isOff && !this.clockDebtsMs.has(fault))
      if (isOver) return
      isOff = true
      const debt = this.clockDebtsMs.get(fault)
      this.setClock(fault, action.node, (debt?.ms ?? 0) === 0 ? action.ms : 0)
      this.simulation.at(this.nowMs + action.everyMs, turn)
    }
    turn()
  }

  private note(kind: FaultRecord['kind'], what: string): void {
    this.history.faults.push({ atMs: this.nowMs, kind, what })
  }
}

/** Everything that does not pass: between groups nothing does, either way. */
function pairsOf(action: FaultAction & { type: 'partition' | 'cuts' }) {
  if (action.type === 'cuts') return action.pairs
  const { groups } = action
  return groups.flatMap((group, index) =>
    groups
      .filter((_, other) => other !== index)
      .flatMap((others) => group.flatMap((a) => others.map((b) => [a, b] as const))),
  )
}
