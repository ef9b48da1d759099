import { setTimeout as sleep } from 'node:timers/promises'
import type { CassioClient, CassioError, MembersRequest, NodeStatus } from '@cassiopeia/client'
import type { History } from '../sim/history'
import type { ChaosCluster } from './chaos-cluster'
import { type ChaosKind, type MemberKind, nodeName, SIMULATED_KINDS } from './faults'
import { type ChaosPlan, REPLICATION_FACTOR } from './plan'

const LOOK_EVERY_MS = 300
const CALL_TIMEOUT_MS = 10_000
/** A cluster may grow by so many. */
const SPARE_MAX = 2

/**
 * Who changes the members of a run while faults come and go. What it has begun it also ends, after heal if need be. Nodes
 * are lost for good one at a time: each is made up for before the next, as more than that no cluster promises to
 * survive.
 */
export class Operator {
  readonly counts = new Map<ChaosKind, number>()
  /** What is under way, in words. */
  private readonly tasks = new Set<string>()
  /** Nodes that have a share of the data, or are to get one. */
  private readonly sharing: Set<number>
  private losses: Promise<void> = Promise.resolve()

  constructor(
    private readonly plan: ChaosPlan,
    private readonly cluster: ChaosCluster,
    private readonly history: History,
    private readonly observer: CassioClient,
    private readonly nowMs: () => number,
    private readonly signal: AbortSignal,
    private readonly onError: (error: unknown) => void,
  ) {
    this.sharing = new Set(Array.from({ length: plan.nodes }, (_, index) => index))
  }

  /** It goes on by itself. @param draw From 0 to below 1: which node. */
  begin(drawn: MemberKind, draw: number): void {
    const change = this.possible(drawn)
    this.counts.set(change, (this.counts.get(change) ?? 0) + 1)
    const name = `${change} ${this.counts.get(change)}`
    this.tasks.add(name)
    this.perform(change, draw)
      .catch((error) => {
        if (!this.signal.aborted) this.onError(error)
      })
      .finally(() => this.tasks.delete(name))
  }

  /** What is not done yet, in words; undefined when all data is where it is to be. */
  async isUnfinished(): Promise<string | undefined> {
    if (this.plan.newcomers === 0) return undefined
    const { epoch, move, members } = await this.latest()
    const statuses = await this.cluster.statuses(this.observer)
    const behind = [...statuses].find(([, status]) => status.epoch !== epoch)
    if (behind !== undefined)
      return `${nodeName(behind[0])} is at epoch ${behind[1].epoch}, not ${epoch}`
    if (move !== null) return `data moves: ${JSON.stringify(move)}`
    if (this.tasks.size === 0) return undefined
    const seen = members.map(({ address, role }) => `${address} ${role}`)
    return `${[...this.tasks].join(', ')} not done; members: ${seen.join(', ')}`
  }

  private possible(change: MemberKind): MemberKind {
    const { size } = this.sharing
    if (change === 'drain' && size <= REPLICATION_FACTOR) return 'add'
    return change === 'add' && size >= this.plan.nodes + SPARE_MAX ? 'drain' : change
  }

  private perform(change: MemberKind, draw: number): Promise<void> {
    if (change === 'add') return this.add()
    if (change === 'drain') return this.drain(draw)
    this.losses = this.losses.then(() => this.replace(draw))
    return this.losses
  }

  private async add(): Promise<void> {
    const index = await this.newcomer('add')
    this.sharing.add(index)
    const node = this.addressOf(index)
    await this.wish({ add: [node] }, ({ members }) =>
      members.some(({ address, role }) => address === node && role !== 'joined'),
    )
  }

  private async drain(draw: number): Promise<void> {
    const index = this.pick(draw)
    const node = this.addressOf(index)
    this.tell('drain', `drain ${nodeName(index)}`)
    this.cluster.lives.letGo(index)
    await this.wish({ drain: [node] }, (status) => !hasShare(status, node))
    await this.until(async () => this.cluster.lives.gone.has(index))
  }

  private async replace(draw: number): Promise<void> {
    const { lives } = this.cluster
    await this.until(async () => (await this.latest()).move === null)
    const index = this.pick(draw)
    const old = this.addressOf(index)
    this.tell('replace', `${nodeName(index)} is lost for good`)
    await lives.bury(index)
    const heir = await this.newcomer('replace')
    this.sharing.add(heir)
    const isGone = ({ members }: NodeStatus) => members.every(({ address }) => address !== old)
    await this.wish({ replace: [{ old, by: this.addressOf(heir) }] }, isGone)
    await this.until(async () => (await this.latest()).move === null)
  }

  /** Starts one more node. @returns its index, once it is a member. */
  private async newcomer(why: MemberKind): Promise<number> {
    const index = this.cluster.join()
    this.tell(why, `${nodeName(index)} joins`)
    const own = this.addressOf(index)
    await this.until(async () => {
      const { members } = await this.latest()
      return members.some(({ address }) => address === own)
    })
    return index
  }

  /** One that has a share of the data, and will have it no more. Full disks need a node that stays. */
  private pick(draw: number): number {
    const able = [...this.sharing].filter((index) => index !== this.plan.smallDiskNode)
    const index = able[Math.floor(draw * able.length)]!
    this.sharing.delete(index)
    return index
  }

  /** Asks until it has come true, whatever is said against it meanwhile. */
  private async wish(wish: MembersRequest, isSo: (status: NodeStatus) => boolean): Promise<void> {
    let said = ''
    await this.until(async () => {
      if (isSo(await this.latest())) return true
      try {
        await this.observer.members(
          { action: 'change', change: wish },
          { timeoutMs: CALL_TIMEOUT_MS },
        )
      } catch (error) {
        const { message } = error as CassioError
        if (message !== said) this.note(`${JSON.stringify(wish)}: ${message}`)
        said = message
      }
      return false
    })
    this.note(`done: ${JSON.stringify(wish)}`)
  }

  /** What the node says that knows the newest cluster map. */
  private async latest(): Promise<NodeStatus> {
    const statuses = [...(await this.cluster.statuses(this.observer)).values()]
    if (statuses.length === 0) throw new Error('no node answers')
    return statuses.reduce((best, each) => (each.epoch > best.epoch ? each : best))
  }

  /** Looks again and again; an error is one more "not yet". */
  private async until(look: () => Promise<boolean>): Promise<void> {
    while (!(await look().catch(() => false))) {
      await sleep(LOOK_EVERY_MS, undefined, { signal: this.signal })
    }
  }

  private addressOf(index: number): string {
    return this.cluster.addresses[index]!
  }

  private tell(kind: MemberKind, what: string): void {
    this.history.faults.push({ atMs: this.nowMs(), kind: SIMULATED_KINDS[kind], what })
  }

  private note(what: string): void {
    this.cluster.lives.note(`operator: ${what}`)
  }
}

function hasShare({ members }: NodeStatus, node: string): boolean {
  return members.some(({ address, role }) => address === node && role === 'normal')
}
