import type { CassioError } from '@cassiopeia/client'
import { type AutopilotKind, type MemberChange, type MemberKind, nodeName } from '../faults'
import { isAtRest } from '../members/map-watch'
import { both, Operator, type OperatorParts } from '../members/operator'
import { CareChecker, lackWithout, reasonToKeep } from './care-checker'

/** The cluster has done all that is due within this time after the heal. */
const ACTS_LIMIT_MS = 120_000
const RESTART_MS = 500
/** A flapping node stays up for this long. */
const FLAP_UP_MS = 2_000

/**
 * An operator who starts machines, and sometimes drains or cancels, but never adds, replaces or
 * removes a member. All nodes run with `--rejoin --add`, and a supervisor restarts those that leave.
 */
export class AbsentOperator extends Operator {
  /** Undefined while the base class adopts the founders. */
  private readonly checker: CareChecker | undefined
  private returning = 0
  /** The founders' racks. A machine that returns empty is still in its rack. */
  private readonly racks: readonly string[]

  constructor(parts: OperatorParts) {
    super(parts)
    const { cluster, plan, lives } = parts
    const checker = new CareChecker(cluster, plan.autopilot!, (text) =>
      this.incident('careful', text),
    )
    this.checker = checker
    this.racks = lives.alive.map((node) => this.memberAt(node)!.rack)
    checker.onDecided(this.watch.latest!)
    this.watch.onDecided = (map) => checker.onDecided(map)
    for (const node of lives.alive) checker.adopt(cluster.node(node))
  }

  async prepare(): Promise<void> {
    const { removeDeadAfterMs } = this.parts.plan.autopilot!
    const isSet = () => this.watch.latest!.removeDeadAfterMs !== undefined
    await this.wish({ removeDeadAfterMs }, isSet, true)
  }

  override restart(node: number): Promise<void> {
    const others = this.parts.cluster.contactPoints.filter((_, index) => index !== node)
    this.machines.joinAgain(node, others, true)
    const rack = this.racks[node]
    return this.machines.restart(node, { add: true, ...(rack && { rack }) })
  }

  override onServing(node: number): void {
    super.onServing(node)
    this.checker?.adopt(this.parts.cluster.node(node))
  }

  override hasLeft(node: number, error: CassioError | undefined): boolean {
    const isRemoved = this.watch.latest!.removed.some(({ id }) => id === this.ids[node])
    if (!isRemoved && !/was removed/.test(error?.message ?? '')) return false
    this.returning += 1
    void this.sleep(RESTART_MS).then(() => {
      this.returning -= 1
      this.parts.lives.revive(node)
    })
    return true
  }

  override async finish(): Promise<void> {
    const limitMs = this.nowMs + ACTS_LIMIT_MS
    await this.until(() => this.undone().length === 0 || this.nowMs > limitMs, 300)
    const undone = this.undone()
    if (undone.length > 0) this.incident('acts', `${undone.join(', ')}: ${this.intentions()}`)
    else await super.finish()
    this.checker!.close()
  }

  protected override isDone(): boolean {
    return this.undone().length === 0 && super.isDone()
  }

  /** In the end the members are exactly the running nodes, and each has a share unless it is held. */
  private undone(): string[] {
    const { lives } = this.parts
    const lacksShare = (node: number) => {
      const member = lives.serves(node) ? this.memberAt(node) : undefined
      return member === undefined || (member.phase && !this.checker!.held.has(member.address))
    }
    const dead = this.watch.latest!.members.filter(
      ({ id }) => !lives.alive.includes(this.ids.indexOf(id)),
    )
    return [
      ...(this.returning > 0 ? ['a node is restarting'] : []),
      ...lives.alive.filter(lacksShare).map((node) => `${nodeName(node)} has no share`),
      ...dead.map(({ address }) => `the dead ${address} is a member`),
    ]
  }

  private intentions(): string {
    const { leader } = this
    const status =
      leader === undefined ? undefined : this.parts.cluster.node(leader).reports.status()
    return JSON.stringify([status?.automaticChanges, status?.move])
  }

  protected override perform(
    change: MemberChange,
    draws: readonly number[],
    forMs: number,
  ): Promise<unknown> {
    const faults: Partial<Record<MemberKind | AutopilotKind, () => unknown>> = {
      longDeath: () => this.stop([this.pick(draws[0]!)], forMs + 3_000),
      flap: () => this.flap(this.pick(draws[0]!)),
      rackDown: () => this.stop(this.rackOf(this.pick(draws[0]!)), forMs + 3_000),
      blindLeader: () => this.blindLeader(this.pick(draws[0]!), 2 * forMs),
      pausedLeader: () => this.pauseLeader(this.pick(draws[0]!), forMs),
    }
    const fault = faults[change as AutopilotKind]
    return fault ? Promise.resolve(fault()) : super.perform(change, draws, forMs)
  }

  protected override async giveShares(): Promise<void> {}

  /** If a careful operator would not remove the lost node, this one starts further machines. */
  protected override async lose(change: MemberKind, draws: readonly number[]): Promise<void> {
    await this.until(() => this.healed || this.mayLose())
    const node = this.pick(draws[0]!)
    if (this.healed || node === undefined) return
    const id = this.ids[node]!
    this.note(`${nodeName(node)} is lost for good`)
    this.hasLost = true
    this.lost = id
    this.ids[node] = undefined
    this.parts.lives.bury(node, change === 'wipe')
    for (; ; await this.sleep(RESTART_MS)) {
      const map = this.watch.latest!
      const dead = map.members.find((each) => each.id === id)
      if (dead === undefined) return
      const isHeld = ({ address }: { address: string }) => this.checker!.held.has(address)
      const isComing = map.members.some((each) => each.phase === 'joined' && !isHeld(each))
      if (isComing || (change === 'wipe' && !isHeld(dead))) continue
      if (reasonToKeep(map, [dead]) ?? lackWithout(map, dead)) await this.newcomer()
    }
  }

  /** A loss must not coincide with the removal of a node that is merely away. */
  protected override mayLose(): boolean {
    const { leader } = this
    const map = this.watch.latest!
    if (leader === undefined || !isAtRest(map) || !super.mayLose()) return false
    const view = this.parts.cluster.node(leader).coordinator.shared.view!
    return map.members.every(({ id }) => view.isLive(view.seatOf(id))) && this.voters.length >= 3
  }

  private stop(nodes: readonly (number | undefined)[], forMs: number): void {
    const { lives } = this.parts
    for (const node of nodes) {
      if (node === undefined || !lives.stop(node, 'kill', forMs)) continue
      this.note(`${nodeName(node)} is killed for ${forMs} ms`)
      this.after(forMs, () => lives.windowEnded(node))
    }
  }

  private rackOf(node: number | undefined): number[] {
    const rack = node === undefined ? undefined : this.memberAt(node)?.rack
    return this.parts.lives.alive.filter((each) => this.memberAt(each)?.rack === rack)
  }

  /** The node is down most of the time, but never for long enough. */
  private async flap(node: number | undefined): Promise<void> {
    const downMs = Math.round(this.parts.plan.autopilot!.removeDeadAfterMs * 0.75)
    while (!this.healed) {
      this.stop([node], downMs)
      await this.sleep(downMs + FLAP_UP_MS)
    }
  }

  private blindLeader(node: number | undefined, forMs: number): void {
    const { leader, parts } = this
    if (leader === undefined || node === undefined || node === leader) return
    const pairs = both(nodeName(leader), nodeName(node))
    this.note(`the leader does not reach ${nodeName(node)}`)
    parts.links.cut(pairs)
    this.after(forMs, () => parts.links.mend(pairs))
  }

  /** A node dies, and all others are paused, as when their host hangs. */
  private async pauseLeader(node: number | undefined, forMs: number): Promise<void> {
    const { lives } = this.parts
    this.stop([node], forMs + 8_000)
    await this.sleep(2_000)
    for (const each of this.healed ? [] : lives.alive) {
      if (lives.pause(each, forMs)) this.after(forMs, () => lives.windowEnded(each))
    }
  }
}
