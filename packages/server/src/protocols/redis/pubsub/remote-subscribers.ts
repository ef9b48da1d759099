import {
  announcedLevel,
  type ControlMethod,
  FeatureLevel,
  type Hello,
  type Welcome,
} from '@cassiopeia/protocol'
import type { PeerLink } from '../../../base/transport/peer-link'
import {
  type AnnouncementPorts,
  Announcer,
  CALL_MS,
  hasAnnouncements,
  parseSubscribed,
} from './announcer'
import type { Channels, Subscribers } from './channels'
import { QuietNodes } from './quiet-nodes'

/** This answer to 'publish' means: "I have no subscribers, and will announce the first one". */
const NO_SUBSCRIBERS = 'none'

/**
 * Carries published messages between this node and the other nodes. `announcer.ts` explains how
 * nodes without subscribers are skipped.
 */
export class RemoteSubscribers {
  private readonly announcer: Announcer
  private readonly quiet: QuietNodes
  /** For each peer that owes an answer: when it was first called after its last answer. */
  private readonly owedSinceMs = new WeakMap<PeerLink, number>()

  /** @param ownLevelMax The highest feature level that this node supports. */
  constructor(
    private readonly channels: Pick<Channels, 'publish' | 'isEmpty'>,
    private readonly ownLevelMax: number,
    private readonly ports: AnnouncementPorts,
  ) {
    this.announcer = new Announcer(() => !channels.isEmpty, ports)
    this.quiet = new QuietNodes(ports)
  }

  /**
   * @param isLocal If true, the answers of other datacenters are neither awaited nor counted.
   * @returns how many clients have received the message, on the nodes that answer in time.
   */
  async publish(channel: Buffer, message: Buffer, isLocal = false): Promise<number> {
    const counts = await this.ask('publish', { channel, message }, isLocal)
    return counts.reduce<number>((sum, count) => sum + Number(count), 0)
  }

  /** Returns the subscriptions of the other nodes that have some, and answer in time. */
  subscribersOf(names: readonly Buffer[], isListing: boolean): Promise<readonly Subscribers[]> {
    return this.ask('subscribers', { names, isListing }) as Promise<readonly Subscribers[]>
  }

  announce(): Promise<void> | undefined {
    return this.announcer.announce()
  }

  /** Serves the call 'publish'. */
  onPublished(from: string, channel: Buffer, message: Buffer): number | typeof NO_SUBSCRIBERS {
    const isPromised = hasAnnouncements(this.ports.view()) && this.announcer.promise(from)
    return isPromised ? NO_SUBSCRIBERS : this.channels.publish(channel, message)
  }

  /** Serves the call 'subscribed'. @throws CassioError. */
  async onSubscribed(params: unknown): Promise<null> {
    const { node, to } = parseSubscribed(params)
    this.quiet.drop(node)
    if (to !== undefined) await this.announcer.relay({ node, to })
    return null
  }

  /** Returns the promise to announce the first subscriber, if any, for the handshake's WELCOME. */
  welcome(hello: Hello): Pick<Welcome, 'hasNoSubscribers'> {
    const level = Math.min(this.ownLevelMax, announcedLevel(hello))
    if (hello.role !== 'peer' || level < FeatureLevel.announcedSubscribers) return {}
    return this.announcer.promise(hello.nodeId!) ? { hasNoSubscribers: true } : {}
  }

  onPeerFound(peer: PeerLink, { nodeId, hasNoSubscribers }: Welcome): void {
    if (hasNoSubscribers === true) this.quiet.onPromise(nodeId, peer.dialledMs)
    else this.quiet.drop(nodeId)
    this.announcer.onConnected(nodeId)
  }

  onPeerLost({ nodeId }: PeerLink): void {
    if (nodeId !== undefined) this.quiet.drop(nodeId)
  }

  onView(): void {
    this.quiet.onView()
    void this.announcer.announce()
  }

  /** Idempotent. */
  close(): void {
    this.announcer.close()
    this.quiet.close()
  }

  /**
   * Calls the nodes that may have subscribers. The calls to one node keep their order.
   * @returns the answers that come in time, except for `NO_SUBSCRIBERS`.
   */
  private async ask(
    method: ControlMethod,
    params: unknown,
    isLocal = false,
  ): Promise<readonly unknown[]> {
    const quiet = this.quiet.current()
    const isAsked = (peer: PeerLink | undefined): peer is PeerLink =>
      peer?.isUsable === true && peer.isSerial === true && !quiet.has(peer.nodeId!)
    const view = this.ports.view()
    const peers = view?.peers.filter(isAsked) ?? []
    if (peers.length === 0) return []
    const askedMs = this.ports.nowMs()
    const ask = async (peer: PeerLink): Promise<unknown[]> => {
      const { nodeId } = peer
      if (!this.owedSinceMs.has(peer)) this.owedSinceMs.set(peer, askedMs)
      const result = await this.ports.calls.call(peer, method, params, CALL_MS)
      this.owedSinceMs.delete(peer)
      if (result !== NO_SUBSCRIBERS) return [result]
      this.quiet.onPromise(nodeId!, askedMs)
      return []
    }
    const ended = await Promise.allSettled(
      peers.map((peer) => {
        const isFar = isLocal && view!.isRemote(view!.seatOf(peer.nodeId!))
        const isAwaited = !isFar && !this.hangs(peer)
        const answer = ask(peer)
        if (isAwaited) return answer
        answer.catch(() => {})
        return []
      }),
    )
    return ended.flatMap((end) => (end.status === 'fulfilled' ? end.value : []))
  }

  /**
   * Whether waiting for a peer would only hold up the client. Silence alone does not show that: the
   * peer may owe only writes to a slow disk. Once its link is full, waiting slows publishers down.
   */
  private hangs(peer: PeerLink): boolean {
    const owedMs = this.ports.nowMs() - (this.owedSinceMs.get(peer) ?? Number.POSITIVE_INFINITY)
    return peer.isSilent && owedMs >= CALL_MS / 2 && peer.hasBudgetFor(0)
  }
}
