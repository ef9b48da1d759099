import type { CassioError } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { type Copy, copyOf, putBack } from './damage/damages'
import { type FaultKind, nodeName, POWER_KINDS, type RotPlace, STOPPING_TYPES } from './faults'
import type { History } from './history'
import { type DiskAction, LaidDiskFaults } from './laid-faults'
import { NodeGauges } from './node-gauges'
import { Proofs } from './proofs'
import { watchClock } from './right-clocks'
import { damageAny, isOutdated, rot } from './rot'

/** Virtual time that nodes have to come up again at the end. */
const RESTART_LIMIT_MS = 60_000
/** Virtual time that a damaged node has for the rest of its repair, once all calls have ended. */
const REPAIR_LIMIT_MS = 300_000
/** How often the nodes are looked at. */
const LOOK_EVERY_MS = 100
/** After which a node that has stopped by itself, or could not start, is started again. */
const RETRY_MS = 500
/**
 * A store that fails while its node is still being put together makes nobody stop the node, which goes
 * on without a store for good (seed 171). Until that is mended such nodes are started again and counted;
 * then this is to be false, and they are a violation.
 */
const ZOMBIES_ARE_KNOWN: boolean = false

/** Where members change, nodes are started and end in other ways, too. */
export interface LifeRules {
  /** A fault has replaced the node's directory by an old copy. */
  onRolledBack?(node: number): void
  /** Starts a node again over its disk; resolves when it serves. */
  restart(node: number): Promise<void>
  onServing(node: number): void
  /** Whether a node that has stopped by itself, or does not start, was to, and for good. */
  hasLeft(node: number, error: CassioError | undefined): boolean
}

/**
 * The lives of a run's nodes: they are killed and started again, stop by themselves where that is
 * right, and one of them may be damaged or stay dead for good.
 */
export class NodeLives {
  /** Summed over all nodes and all their starts. */
  readonly gauges = new NodeGauges()
  readonly proofs = new Proofs()
  private readonly starts = new Map<number, { promise: Promise<void>; token: object }>()
  /** Windows of faults that keep a node down or paused: the last one to end brings it back. */
  private readonly downUntilMs: number[]
  private readonly disks: LaidDiskFaults[]
  /** Nodes that a fault of their disk may have made stop. */
  private readonly troubled = new Set<number>()
  /** Damaged so that they cannot start, or left dead: they do not come back. */
  private readonly gone = new Set<number>()
  /** Nodes that began with an empty disk during the run, and have not served yet. */
  private readonly empty = new Set<number>()
  private damagedNode: number | undefined
  /** Each node's files when it first and last began to serve. */
  private readonly copies = new Map<number, { first: Copy; last: Copy }>()
  /** The rollback of the damaged node's directory. It is due until the first copy is outdated. */
  private rollback: 'due' | 'done' | undefined
  /** Nodes whose disks have been full or have failed, so that their watermarks may be outdated. */
  private readonly unmarked = new Set<number>()
  private healed = false
  private over = false
  private rules: LifeRules

  constructor(
    private readonly cluster: SimulatedCluster,
    private nodes: number,
    private readonly history: History,
    private readonly kinds: readonly FaultKind[],
  ) {
    this.rules = {
      restart: (node) => cluster.restart(node),
      onServing: () => {},
      hasLeft: () => false,
    }
    const all = Array.from({ length: nodes }, (_, node) => node)
    this.downUntilMs = all.map(() => 0)
    this.disks = all.map((node) => new LaidDiskFaults(cluster.machine(node)))
    for (const node of all) this.adopt(node)
    this.lookAgain()
  }

  /** Of all that there have ever been. */
  get count(): number {
    return this.nodes
  }

  /** To be called before anything befalls them. */
  follow(rules: LifeRules): void {
    this.rules = rules
    for (const node of this.alive) rules.onServing(node)
  }

  /** Another machine is there: a node is started on it. */
  begin(node: number): void {
    this.nodes = node + 1
    this.downUntilMs.push(0)
    this.disks.push(new LaidDiskFaults(this.cluster.machine(node)))
    this.empty.add(node)
    this.start(node)
  }

  /** A node ends, and nobody will start it again. @param isWiped Another one will, on an empty disk. */
  bury(node: number, isWiped = false): void {
    this.end(node, 'kill')
    if (!isWiped) {
      this.gone.add(node)
      return
    }
    this.cluster.machine(node).disk.wipe()
    this.empty.add(node)
    this.start(node)
  }

  /** Starts a node again that was buried, or has left. */
  revive(node: number): void {
    if (this.gone.delete(node)) this.start(node)
  }

  /** Nodes that serve, or are to. */
  get alive(): number[] {
    return Array.from({ length: this.nodes }, (_, node) => node).filter(
      (node) => !this.gone.has(node),
    )
  }

  /** The node of which files were damaged: it may be unable to say what a key is. */
  get damaged(): number | undefined {
    return this.damagedNode
  }

  /** @returns whether the node was alive. */
  stop(node: number, how: 'kill' | 'powerCut', forMs: number): boolean {
    if (!this.cluster.machine(node).alive) return false
    this.end(node, how)
    this.stayDown(node, forMs)
    return true
  }

  pause(node: number, forMs: number): boolean {
    if (!this.cluster.machine(node).alive) return false
    this.cluster.pause(node)
    this.stayDown(node, forMs)
    return true
  }

  /** A window that kept the node down or paused has ended. */
  windowEnded(node: number): void {
    if (this.healed || this.nowMs < this.downUntilMs[node]!) return
    if (this.cluster.machine(node).alive) this.cluster.resume(node)
    else this.start(node)
  }

  layOnDisk(action: DiskAction): void {
    this.disks[action.node]!.lay(action)
    if (action.type !== 'slowDisk') this.unmarked.add(action.node)
    if (STOPPING_TYPES.includes(action.type)) this.troubled.add(action.node)
  }

  liftFromDisk(action: DiskAction): void {
    this.disks[action.node]!.lift(action)
  }

  /** Damages files of a node that is down. At most one node of a run is damaged. */
  rot(node: number, where: RotPlace, draws: readonly number[]): string[] {
    if ((this.damagedNode ?? node) !== node) return []
    if (where === 'directory') {
      this.damagedNode = node
      this.rollback ??= 'due'
      return [`the directory of ${nodeName(node)} will be rolled back`]
    }
    if (where === 'any') return this.stopAndDamage(node, draws)
    if (this.cluster.machine(node).alive) return []
    const done = rot(this.cluster.machine(node).disk, where, draws)
    if (done.length > 0) this.damagedNode = node
    return done
  }

  private stopAndDamage(node: number, draws: readonly number[]): string[] {
    const machine = this.cluster.machine(node)
    if (!this.serves(node) || machine.paused) return []
    const token = {}
    const damage = () => {
      if (this.starts.get(node)?.token !== token) return
      this.end(node, 'kill')
      if (!this.unmarked.has(node)) {
        this.note(damageAny(machine.disk, this.copies.get(node)!.last, draws).join(', '))
      }
      this.startLater(node)
    }
    this.damagedNode = node
    this.starts.set(node, { promise: this.cluster.node(node).close().then(damage, damage), token })
    return [`${nodeName(node)} stops`]
  }

  private rollBack(node: number): void {
    const { first } = this.copies.get(node)!
    const peers = this.alive
      .filter((each) => each !== node)
      .map((each) => this.cluster.machine(each).disk)
    const mayLosePower = POWER_KINDS.some((kind) => this.kinds.includes(kind))
    if (!isOutdated(first, peers, mayLosePower)) return
    this.rollback = 'done'
    this.end(node, 'kill')
    putBack(this.cluster.machine(node).disk, first)
    this.rules.onRolledBack?.(node)
    this.note(`/data of ${nodeName(node)} is rolled back`)
    this.startLater(node)
  }

  /** Whether a node has stopped because the others have noticed its rollback. */
  private isRefusedCopy(node: number, error: CassioError | undefined): boolean {
    return this.rollback === 'done' && node === this.damagedNode && error?.code === 'CASSIO_CORRUPT'
  }

  /** Waits until the damaged node has repaired itself, and reports it if that does not happen. */
  async awaitRepair(): Promise<void> {
    const node = this.damagedNode
    const limitMs = this.nowMs + REPAIR_LIMIT_MS
    while (node !== undefined && !this.gone.has(node)) {
      const state = this.serves(node) ? this.cluster.node(node).unreadiness() : 'it is down'
      if (!/repairs itself|it is down/.test(state ?? '')) return
      if (this.nowMs > limitMs)
        return this.incident('self-repair', `${nodeName(node)} has not repaired itself: ${state}`)
      await this.cluster.advance(RETRY_MS)
    }
  }

  /** Ends what keeps nodes down, and resolves when all serve that are to. */
  async heal(staysDead: number | undefined): Promise<void> {
    this.healed = true
    this.downUntilMs.fill(0)
    for (const disk of this.disks) disk.clear()
    if (staysDead !== undefined && staysDead < this.nodes && this.gone.size === 0) {
      this.end(staysDead, 'kill')
      this.gone.add(staysDead)
    }
    for (const node of this.alive) {
      this.cluster.resume(node)
      if (!this.cluster.machine(node).alive) this.start(node)
    }
    const limitMs = this.nowMs + RESTART_LIMIT_MS
    while (!this.alive.every((node) => this.serves(node))) {
      if (this.nowMs > limitMs) break
      await this.cluster.simulation.sleep(20)
    }
    for (const node of this.alive.filter((each) => !this.serves(each))) {
      this.incident('restart', `${nodeName(node)} does not serve ${RESTART_LIMIT_MS} ms after heal`)
    }
  }

  serves(node: number): boolean {
    return this.cluster.isRunning(node) && !this.starts.has(node)
  }

  /** The last look, before the cluster is closed. */
  finish(): void {
    this.over = true
    for (const node of this.alive) this.gauges.release(node)
  }

  private get nowMs(): number {
    return this.cluster.simulation.nowMs
  }

  private adopt(node: number): void {
    const running = this.cluster.node(node)
    if (this.kinds.includes('rot')) {
      const last = copyOf(this.cluster.machine(node).disk)
      this.copies.set(node, { first: this.copies.get(node)?.first ?? last, last })
    }
    const unreadiness = running.unreadiness() ?? ''
    if (unreadiness.includes('repairs itself')) {
      if (node === this.damagedNode) this.note(`${nodeName(node)} repairs itself`)
      else this.incident('restart', `${nodeName(node)} is not damaged, but says ${unreadiness}`)
    }
    this.gauges.adopt(node, running)
    this.proofs.adopt(node, running)
    watchClock(node, running, this.history)
  }

  private end(node: number, how: 'kill' | 'powerCut'): void {
    if (!this.cluster.machine(node).alive) return
    this.history.deaths += 1
    this.gauges.release(node)
    this.starts.delete(node)
    if (how === 'kill') this.cluster.kill(node)
    else this.cluster.powerCut(node)
  }

  private stayDown(node: number, forMs: number): void {
    this.downUntilMs[node] = Math.max(this.downUntilMs[node]!, this.nowMs + forMs)
  }

  private start(node: number): void {
    if (this.gone.has(node)) return
    const token = {}
    const disk = this.disks[node]!
    const failedAtFirst = disk.fails
    const isCurrent = () => this.starts.get(node)?.token === token
    const promise = this.rules.restart(node).then(
      () => {
        if (!isCurrent()) return
        this.starts.delete(node)
        this.empty.delete(node)
        // It may have stopped in the same moment.
        if (!this.cluster.isRunning(node)) return
        this.adopt(node)
        this.rules.onServing(node)
      },
      (error: CassioError) => {
        if (!isCurrent() || this.over) return
        this.end(node, 'kill')
        this.onFailedStart(node, error, failedAtFirst || disk.fails)
      },
    )
    this.starts.set(node, { promise, token })
  }

  private onFailedStart(node: number, error: CassioError, isExcused: boolean): void {
    if (this.leaves(node, error)) return
    if (this.damagedNode === node && error.message.includes('has the only copy')) {
      this.gone.add(node)
      this.note(`${nodeName(node)} refuses to start on damaged files: ${error.message}`)
      return
    }
    // A new node must create its files. Any other node starts on a full disk.
    const lacksSpace = this.empty.has(node) && error.message.includes('ENOSPC')
    if (!isExcused && !lacksSpace && !this.isRefusedCopy(node, error)) {
      this.incident('restart', `${nodeName(node)} did not start again: ${error.message}`)
    }
    this.startLater(node)
  }

  private startLater(node: number): void {
    this.stayDown(node, RETRY_MS)
    this.cluster.simulation.at(this.nowMs + RETRY_MS, () => {
      const isDown = !this.cluster.machine(node).alive && this.nowMs >= this.downUntilMs[node]!
      if (isDown && !this.over) this.start(node)
    })
  }

  /** Notices nodes that have stopped by themselves, and how much the others hold. */
  private lookAgain(): void {
    this.cluster.simulation.at(this.nowMs + LOOK_EVERY_MS, () => {
      if (this.over) return
      for (let node = 0; node < this.nodes; node += 1) this.look(node)
      if (this.rollback === 'due' && !this.healed) this.rollBack(this.damagedNode!)
      this.lookAgain()
    })
  }

  private look(node: number): void {
    const machine = this.cluster.machine(node)
    if (!machine.alive || machine.paused || this.starts.has(node)) return
    if (this.cluster.isRunning(node)) {
      this.gauges.sample(node)
      if (!this.gauges.isZombie(node)) return
      const message = `${nodeName(node)} goes on though its store has failed`
      if (ZOMBIES_ARE_KNOWN) this.note(message)
      else this.incident('zombie', message)
      this.gauges.count('zombies', 1)
    } else {
      const error = this.cluster.fatalErrors.at(-1)
      if (this.leaves(node, error)) {
        this.end(node, 'kill')
        return
      }
      const message = `${nodeName(node)} stopped by itself: ${error?.code} ${error?.message}`
      if (this.troubled.has(node) || this.isRefusedCopy(node, error)) this.note(message)
      else this.incident('fatal', message)
      this.gauges.count('stoppedByDisk', 1)
    }
    // A process that has stopped ends, and is started again by whoever watches over it.
    this.end(node, 'kill')
    this.startLater(node)
  }

  private leaves(node: number, error: CassioError | undefined): boolean {
    if (!this.rules.hasLeft(node, error)) return false
    this.gone.add(node)
    this.note(`${nodeName(node)} has left: ${error?.message}`)
    return true
  }

  private note(what: string): void {
    this.history.faults.push({ atMs: this.nowMs, kind: 'node', what })
  }

  private incident(rule: string, message: string): void {
    this.note(message)
    this.history.incidents.push({ rule, message })
  }
}
