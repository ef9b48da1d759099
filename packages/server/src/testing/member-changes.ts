import { sleep } from '@cassiopeia/env'
import type { Node, NodeOptions } from '@cassiopeia/kv'
import type {
  CassioError,
  MembersAnswer,
  MembersParams,
  MembersRequest,
} from '@cassiopeia/protocol'
import { checkNodeOptions } from './cluster-options'

const POLL_INTERVAL_MS = 50
/** A change that takes longer than this has failed. */
const CALL_TIMEOUT_MS = 60_000

export interface ChangingCluster {
  readonly contactPoints: readonly string[]
  node(index: number): Node
  isRunning(index: number): boolean
  /** Starts another node, which joins the cluster. @returns its index once it is a member. */
  startNewcomer(changes: Partial<NodeOptions>): Promise<number>
  /** Ends a node for good. */
  end(index: number): void | Promise<void>
}

/** Changes the members of a test cluster, and waits until the data has moved. */
export class MemberChanges {
  constructor(private readonly cluster: ChangingCluster) {}

  async add(changes: Partial<NodeOptions> = {}): Promise<number> {
    checkNodeOptions(changes)
    const index = await this.cluster.startNewcomer(changes)
    await this.change({ add: [this.address(index)] })
    return index
  }

  async drain(index: number): Promise<void> {
    await this.change({ drain: [this.address(index)] })
    while (this.cluster.isRunning(index)) await this.pause()
  }

  async remove(index: number): Promise<void> {
    await this.cluster.end(index)
    await this.change({ remove: [this.address(index)] })
  }

  async replace(index: number, changes: Partial<NodeOptions> = {}): Promise<number> {
    checkNodeOptions(changes)
    await this.cluster.end(index)
    const replacement = await this.cluster.startNewcomer(changes)
    await this.change({ replace: [{ old: this.address(index), by: this.address(replacement) }] })
    return replacement
  }

  /** Begins a change, and waits until all live nodes have its last map. */
  async change(requested: MembersRequest): Promise<void> {
    await this.begin(requested)
    while (await this.isMoving()) await this.pause()
  }

  /** Begins a change without waiting for its end. */
  async begin(requested: MembersRequest): Promise<void> {
    for (;;) {
      try {
        await this.ask('change', requested)
        return
      } catch (error) {
        // A node that was just killed counts as live for some seconds. If the change was refused
        // because that node still "answers", try again.
        if (!/answers/.test((error as CassioError).message)) throw error
        await this.pause()
      }
    }
  }

  /** Cancels the current change, and waits until all data is back. */
  async cancel(): Promise<void> {
    await this.ask('cancel')
    while (await this.isMoving()) await this.pause()
  }

  private async isMoving(): Promise<boolean> {
    try {
      return (await this.ask('progress')).move !== null
    } catch (error) {
      // The node that was asked has left the cluster meanwhile.
      if ((error as CassioError).code !== 'CASSIO_CLOSED') throw error
      return true
    }
  }

  /** Sends the client call `members` to the first running node. */
  ask(action: MembersParams['action'], requested?: MembersRequest): Promise<MembersAnswer> {
    const node = this.anyNode()
    const params = { action, ...(requested && { wish: requested }) }
    return node.onClientCall(
      'members',
      params,
      node.nowMs() + CALL_TIMEOUT_MS,
    ) as Promise<MembersAnswer>
  }

  private anyNode(): Node {
    const index = this.cluster.contactPoints.findIndex((_, each) => this.cluster.isRunning(each))
    return this.cluster.node(index)
  }

  private address(index: number): string {
    return this.cluster.contactPoints[index]!
  }

  private pause(): Promise<void> {
    return sleep(this.anyNode().timers, POLL_INTERVAL_MS)
  }
}
