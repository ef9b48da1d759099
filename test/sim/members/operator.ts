import type { CassioError } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import {
  type ClusterMember,
  type MembersAnswer,
  type MembersRequest,
  quorum,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import {
  type Direction,
  type FaultAction,
  type MemberChange,
  type MemberKind,
  nodeName,
} from '../faults'
import type { History } from '../history'
import type { LaidLinkFaults } from '../laid-faults'
import type { LifeRules, NodeLives } from '../node-lives'
import type { Plan } from '../plan'
import { Machines } from './machines'
import { authorityOf, isAtRest, MapWatch, strayCells, workOf } from './map-watch'

/** An answer that has not come by then was lost with whoever was to give it. */
const CALL_MS = 8_000
const RETRY_MS = 300
/** Within so long from heal on all data is where it is to be. */
const MOVES_LIMIT_MS = 120_000
/** Nodes notice within this time that one is cut off. */
const SUSPICION_MS = 6_000
const LEADER_KILLS_MAX = 4

export interface OperatorParts {
  readonly plan: Plan
  readonly cluster: SimulatedCluster
  readonly lives: NodeLives
  readonly links: LaidLinkFaults
  readonly history: History
}

/**
 * Who changes the members of a run, and gets in the way of that. Losses for good come one at a time: each is made up
 * for before the next, as more than that no cluster promises to survive.
 */
export class Operator implements LifeRules {
  protected readonly machines: Machines
  protected readonly watch: MapWatch
  protected readonly random: KeyedRandom
  /** Node ids by index; a wiped node gets another one. */
  protected readonly ids: (string | undefined)[] = []
  /** Ids of those that were told to go. */
  protected readonly leaving = new Set<string>()
  /** What is under way, in words. */
  private readonly tasks = new Set<string>()
  private losses: Promise<unknown> = Promise.resolve()
  protected hasLost = false
  /** Changes that have been asked for, and not answered. */
  private asking = 0
  /** The id of the node that was lost last. */
  protected lost = ''
  protected healed = false
  private taskCount = 0

  constructor(protected readonly parts: OperatorParts) {
    const { plan, cluster, lives } = parts
    this.random = new KeyedRandom(plan.seed, 'operator')
    this.machines = new Machines(cluster, plan.racks ?? 1)
    this.watch = new MapWatch(cluster, (rule, message) => this.incident(rule, message))
    lives.follow(this)
  }

  restart(node: number): Promise<void> {
    return this.machines.restart(node)
  }

  onServing(node: number): void {
    this.ids[node] = this.parts.cluster.node(node).nodeId
    this.watch.adopt(node)
  }

  /**
   * A node knows its newest map only from its directory, so no node could start with that map after
   * a rollback. Its epochs must rise again from the copy's, and `NodeLives` judges its recovery.
   */
  onRolledBack(node: number): void {
    this.watch.used.delete(this.ids[node]!)
  }

  hasLeft(node: number, error: CassioError | undefined): boolean {
    const id = this.ids[node]
    if (id === undefined || !this.leaving.has(id)) return false
    const isRemoved = this.watch.latest!.removed.some((each) => each.id === id)
    return isRemoved || /was removed/.test(error?.message ?? '')
  }

  /** Begins what a plan says; it goes on by itself. */
  begin({ change, draws }: FaultAction & { type: 'members' }, forMs: number): boolean {
    this.taskCount += 1
    const name = `${change} ${this.taskCount}`
    this.tasks.add(name)
    this.perform(change, draws, forMs)
      .catch((error: Error) => this.incident('operator', `${name}: ${error.stack}`))
      .finally(() => this.tasks.delete(name))
    return true
  }

  /** Nothing more goes wrong from now on. */
  heal(): void {
    this.healed = true
  }

  /** Resolves when what was begun is done, and data is where it is to be. */
  async finish(): Promise<void> {
    const limitMs = this.nowMs + MOVES_LIMIT_MS
    while (!this.isDone()) {
      if (this.nowMs > limitMs) {
        this.incident('moves-end', `${MOVES_LIMIT_MS} ms after heal ${this.inWords()}`)
        return
      }
      await this.sleep(RETRY_MS)
    }
  }

  /** To be called a while after the end of all moves: nodes keep nothing that is not theirs. */
  async checkCells(): Promise<void> {
    const { lives, cluster } = this.parts
    for (const node of lives.alive.filter((each) => lives.serves(each))) {
      const strays = await strayCells(cluster.node(node))
      if (strays.length === 0) continue
      this.incident(
        'stray-cells',
        `${nodeName(node)} has what is not its own: ${strays.join(', ')}`,
      )
    }
  }

  protected isDone(): boolean {
    const { lives, cluster } = this.parts
    const { latest } = this.watch
    return (
      this.tasks.size === 0 &&
      isAtRest(latest!) &&
      lives.alive.every(
        (node) => cluster.isRunning(node) && cluster.node(node).epoch === latest!.epoch,
      )
    )
  }

  private inWords(): string {
    const { rows, members, epoch, before } = this.watch.latest!
    const { lives, cluster } = this.parts
    const [first] = rows
    const nodes = lives.alive.map((node) =>
      cluster.isRunning(node)
        ? `${nodeName(node)} at ${cluster.node(node).epoch}${workOf(cluster.node(node))}`
        : `${nodeName(node)} down`,
    )
    return [
      `at epoch ${epoch} ${rows.size} rows are not where they are to be`,
      first === undefined ? '' : ` (${JSON.stringify(first)})`,
      `; ${before === undefined ? 'nothing' : 'a change'} is under way; `,
      `members ${members.map((each) => `${each.address} ${each.phase ?? ''}`).join(', ')}; `,
      `${nodes.join(', ')}; to be done: ${[...this.tasks].join(', ') || 'nothing'}`,
    ].join('')
  }

  protected perform(
    change: MemberChange,
    draws: readonly number[],
    forMs: number,
  ): Promise<unknown> {
    switch (change) {
      case 'join':
        return this.newcomer()
      case 'add':
        return this.add(draws[0]! < 0.3 ? 2 : 1)
      case 'fullNewcomer':
        return this.add(1, { roomBytes: Math.floor(10 ** (2 + 4 * draws[0]!)), forMs })
      case 'drain':
        return this.drain(draws[0]!)
      case 'remove':
      case 'replace':
      case 'wipe':
        this.losses = this.losses.then(() => this.lose(change, draws, forMs))
        return this.losses
      case 'factor':
        return this.changeFactor(draws[0]!)
      case 'cancel':
        return this.cancel(forMs)
      case 'leaderKill':
        return this.killLeaders(draws, forMs)
      case 'voterCut':
        return this.cutVoters(forMs)
      case 'longPause':
        return this.pause(draws[0]!, forMs)
      default:
        throw new Error(`${change} needs a run with datacenters or lanes`)
    }
  }

  /** Starts another node. @returns its index, once it is a member. */
  protected async newcomer(datacenter = this.anyDatacenter()): Promise<number> {
    const seeds = this.watch.latest!.members.map(({ address }) => address)
    const node = this.machines.add(seeds, datacenter)
    this.parts.lives.begin(node)
    await this.until(() => this.memberAt(node) !== undefined)
    return node
  }

  /** One that has a share of the data; undefined in a run without datacenters. */
  private anyDatacenter(): string | undefined {
    if (this.parts.plan.sites === undefined) return undefined
    return this.memberAt(this.pick(this.random.unit())!)!.datacenter
  }

  private async add(count: number, full?: { roomBytes: number; forMs: number }): Promise<void> {
    const nodes = await Promise.all(Array.from({ length: count }, () => this.newcomer()))
    if (full !== undefined && !this.healed) {
      const { lives } = this.parts
      const action = { type: 'diskFull', node: nodes[0]!, roomBytes: full.roomBytes } as const
      lives.layOnDisk(action)
      this.after(full.forMs, () => lives.liftFromDisk(action))
    }
    await this.giveShares(nodes)
  }

  protected async giveShares(nodes: readonly number[]): Promise<void> {
    const hasShare = (node: number) => this.memberAt(node)?.phase !== 'joined'
    await this.wish({ add: nodes.map((node) => this.addressOf(node)) }, () => nodes.every(hasShare))
  }

  protected async drain(draw: number): Promise<void> {
    const node = this.pick(draw)
    if (node === undefined) return
    // By its id: another node may come to its address before the wish is granted.
    const id = this.ids[node]!
    this.leaving.add(id)
    await this.wish({ drain: [id] }, () => {
      const member = this.watch.latest!.members.find((each) => each.id === id)
      return member === undefined || member.phase === 'draining'
    })
  }

  /** A node is lost for good, and made up for. */
  protected async lose(change: MemberKind, draws: readonly number[], forMs: number): Promise<void> {
    await this.until(() => this.healed || this.mayLose())
    const node = this.pick(draws[0]!)
    if (this.healed || node === undefined || this.sharing.length < 2) return
    const id = this.ids[node]!
    if (this.voters.includes(id) && this.voters.length < 3) return
    const datacenter = this.parts.plan.sites && this.memberAt(node)!.datacenter
    const isGone = () => !this.watch.latest!.members.some((each) => each.id === id)
    this.leaving.add(id)
    this.hasLost = true
    const isSpare = this.sharing.length > this.watch.latest!.replicationFactor
    if (change === 'remove' && isSpare && draws[1]! < 0.4) {
      await this.removeLive(node, id, forMs, isGone)
      return
    }
    this.note(`${nodeName(node)} is lost for good`)
    this.lost = id
    const { lives } = this.parts
    if (change === 'wipe') {
      this.machines.joinAgain(node, this.seedsFor(node))
      this.ids[node] = undefined
      lives.bury(node, true)
      await this.until(() => this.memberAt(node) !== undefined)
      const wish = { replace: [{ old: id, by: this.ids[node]! }] }
      await this.wish(wish, isGone, true)
      return
    }
    lives.bury(node)
    if (
      change === 'remove' &&
      isSpare &&
      (await this.wish({ remove: [id] }, isGone, true, /needs/))
    )
      return
    const heir = await this.newcomer(datacenter)
    await this.wish({ replace: [{ old: id, by: this.addressOf(heir) }] }, isGone, true)
  }

  /** It is cut off from the others, not from clients, and learns later that it is no member any more. */
  private async removeLive(
    node: number,
    id: string,
    forMs: number,
    isGone: () => boolean,
  ): Promise<void> {
    const { links, lives } = this.parts
    const others = lives.alive.filter((each) => each !== node)
    const pairs = others.flatMap((other) => both(nodeName(node), nodeName(other)))
    this.note(`${nodeName(node)} is cut off and removed`)
    links.cut(pairs)
    let isOver = false
    this.after(SUSPICION_MS + forMs, () => {
      isOver = true
      links.mend(pairs)
    })
    await this.wish({ remove: [id] }, () => isGone() || isOver || this.healed, true)
    // What was asked for last may still be granted.
    if (!isGone()) await this.sleep(CALL_MS)
  }

  private async changeFactor(draw: number): Promise<void> {
    const replicationFactor = 1 + Math.floor(draw * Math.min(5, this.sharing.length))
    const isSo = () => this.watch.latest!.replicationFactor === replicationFactor
    await this.wish({ replicationFactor }, isSo)
  }

  private async cancel(forMs: number): Promise<void> {
    await this.until(() => this.healed || !isAtRest(this.watch.latest!))
    await this.sleep(forMs / 10)
    if (!this.healed)
      await this.ask('cancel').catch((error) => this.note(`cancel: ${error.message}`))
  }

  /** Whoever leads the voters dies just after it has had something decided, again and again. */
  private async killLeaders(draws: readonly number[], forMs: number): Promise<void> {
    const { lives } = this.parts
    for (let left = Math.ceil(draws[0]! * LEADER_KILLS_MAX); left > 0; left -= 1) {
      const { epoch } = this.watch.latest!
      await this.until(() => this.healed || this.watch.latest!.epoch > epoch, 20)
      await this.sleep(draws[1]! * 40)
      const { leader } = this
      if (this.healed) return
      if (leader === undefined || !lives.stop(leader, 'kill', forMs)) continue
      this.note(`${nodeName(leader)}, which leads the voters, is killed for ${forMs} ms`)
      this.after(forMs, () => lives.windowEnded(leader))
    }
  }

  private async cutVoters(forMs: number): Promise<void> {
    const { links } = this.parts
    const voters = this.voters.map((id) => nodeName(this.ids.indexOf(id)))
    const pairs = voters.flatMap((one, at) => voters.slice(at + 1).flatMap((two) => both(one, two)))
    this.note(`voters ${voters.join(', ')} do not reach each other`)
    links.cut(pairs)
    this.after(forMs, () => links.mend(pairs))
  }

  private async pause(draw: number, forMs: number): Promise<void> {
    const { lives } = this.parts
    const node = this.pick(draw)
    if (node === undefined || !lives.pause(node, forMs)) return
    this.note(`${nodeName(node)} is paused for ${forMs} ms`)
    this.after(forMs, () => lives.windowEnded(node))
  }

  /** Whether a node more can be lost: all acknowledged writes are on others as well, and will be. */
  protected mayLose(): boolean {
    const map = this.watch.latest!
    const { lives } = this.parts
    if (this.asking > 0) return false
    const isThere = ({ id }: ClusterMember) => lives.alive.includes(this.ids.indexOf(id))
    if (this.hasLost && isAtRest(map) && map.members.every(isThere)) this.hasLost = false
    // Who decides on members is chosen anew only after a loss has been made up for.
    const { voters } = this
    if (voters.length === 0 || !voters.every((id) => this.knowsVoters(id, voters))) return false
    const factors = [...map.rows.values()].flatMap(({ factor, move }) => [
      factor,
      move?.factor ?? 2,
    ])
    return !this.hasLost && [map.replicationFactor, ...factors].every((each) => quorum(each) > 1)
  }

  /** Whether who decides on members knows that the node that was lost last is not there. */
  protected isLossNoticed(): boolean {
    const { leader, lost } = this
    const view =
      leader === undefined ? undefined : this.parts.cluster.node(leader).coordinator.shared.view
    const seat = view?.map.seats.indexOf(lost) ?? -1
    return lost === '' || (view !== undefined && (seat < 0 || !view.isLive(seat)))
  }

  /** While one of them knows only those of before, a majority of these must be there too. */
  private knowsVoters(id: string, voters: readonly string[]): boolean {
    const { cluster, lives } = this.parts
    const node = this.ids.indexOf(id)
    const isMember = this.watch.latest!.members.some((member) => member.id === id)
    if (!isMember || !lives.alive.includes(node) || !cluster.isRunning(node)) return false
    const known = authorityOf(cluster.node(node))
    return !known.isChangingVoters && known.voters.join() === voters.join()
  }

  /**
   * Has a wish come true, or refused.
   * @param isDone Whether the cluster has it already. @param mustBe It is not given up, whatever is said against it.
   * @param unless Words after which it is all the same. @returns whether it was done.
   */
  protected async wish(
    wish: MembersRequest,
    isDone: () => boolean,
    mustBe = false,
    unless = /^$/,
  ): Promise<boolean> {
    let said = ''
    while (!isDone()) {
      // Nobody begins something else in the moment in which a node is lost.
      if (!mustBe) await this.until(() => this.healed || this.isLossNoticed())
      try {
        const { epoch } = (await this.ask('change', wish)) as MembersAnswer
        this.note(`done: ${JSON.stringify(wish)}`)
        // What is judged next is to be judged by the map with it.
        await this.until(() => this.watch.latest!.epoch >= epoch)
        return true
      } catch (error) {
        const { code, message } = error as CassioError
        if (message !== said) this.note(`${JSON.stringify(wish)}: ${message}`)
        said = message
        const isRefused = code === 'CASSIO_REFUSED' && (!mustBe || unless.test(message))
        if (isRefused || (this.healed && !mustBe)) return false
      }
      await this.sleep(RETRY_MS)
    }
    return true
  }

  private ask(action: 'change' | 'cancel', wish?: MembersRequest): Promise<unknown> {
    return this.call('members', { action, ...(wish && { wish }) })
  }

  /** Asks any node that serves. */
  protected async call(method: string, params: object): Promise<unknown> {
    const { cluster, lives } = this.parts
    const serving = lives.alive.filter(
      (each) => lives.serves(each) && !cluster.machine(each).paused,
    )
    if (serving.length === 0) throw new Error('no node serves')
    const node = cluster.node(serving[this.random.below(serving.length)]!)
    const late = this.sleep(CALL_MS).then(() => {
      throw new Error('no answer came')
    })
    this.asking += 1
    try {
      return await Promise.race([node.onClientCall(method, params, node.nowMs() + CALL_MS), late])
    } finally {
      this.asking -= 1
    }
  }

  /** One of those that have a share of the data. */
  protected pick(draw: number): number | undefined {
    return this.sharing[Math.floor(draw * this.sharing.length)]
  }

  private get sharing(): number[] {
    const { members } = this.watch.latest!
    return members
      .filter(({ phase }) => phase === undefined)
      .map(({ id }) => this.ids.indexOf(id))
      .filter((node) => this.parts.lives.alive.includes(node))
      .sort((a, b) => a - b)
  }

  /** Whoever leads the voters, as far as that node knows. */
  protected get leader(): number | undefined {
    const { cluster, lives } = this.parts
    return lives.alive.find(
      (node) => cluster.isRunning(node) && authorityOf(cluster.node(node)).isLeader,
    )
  }

  /** Ids of those who decide on members; empty while nobody leads them. */
  protected get voters(): readonly string[] {
    const { leader } = this
    return leader === undefined ? [] : authorityOf(this.parts.cluster.node(leader)).voters
  }

  protected memberAt(node: number): ClusterMember | undefined {
    return this.watch.latest!.members.find(({ id }) => id === this.ids[node])
  }

  private seedsFor(node: number): string[] {
    const addresses = this.watch.latest!.members.map(({ address }) => address)
    return addresses.filter((address) => address !== this.addressOf(node))
  }

  protected addressOf(node: number): string {
    return this.parts.cluster.contactPoints[node]!
  }

  protected get nowMs(): number {
    return this.parts.cluster.simulation.nowMs
  }

  protected sleep(ms: number): Promise<void> {
    return this.parts.cluster.simulation.sleep(ms)
  }

  protected async until(isSo: () => boolean, everyMs = 50): Promise<void> {
    while (!isSo()) await this.sleep(everyMs)
  }

  /** Unless all has been healed by then. */
  protected after(ms: number, run: () => void): void {
    this.parts.cluster.simulation.at(this.nowMs + ms, () => {
      if (!this.healed) run()
    })
  }

  protected note(what: string): void {
    this.parts.history.faults.push({ atMs: this.nowMs, kind: 'node', what: `operator: ${what}` })
  }

  protected incident(rule: string, message: string): void {
    this.note(message)
    this.parts.history.incidents.push({ rule, message })
  }
}

export function both(a: string, b: string): Direction[] {
  return [
    [a, b],
    [b, a],
  ]
}
