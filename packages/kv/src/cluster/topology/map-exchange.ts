import type { Disk, Random, Tuning } from '@cassiopeia/env'
import { CassioError, type ClusterMap, type MapChange, MessageType } from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerLink } from '../../base/transport/peer-link'
import { Authority, type AuthorityOwner } from './authority'
import type { ClusterView } from './cluster-view'
import { OLD_COPY_TEXT } from './disk-mark'
import { decodeMapUpdate, MapUpdates } from './map-updates'
import type { ProvisionalMap } from './provisional-map'

/** The same changes of the cluster map are sent to a peer again only after this time. */
const RESEND_MS = 1_000

export interface MapExchangeOwner {
  readonly storedView: ClusterView | undefined
  /** The newest map, which may not be durable yet. */
  readonly latest: ClusterMap | undefined
  /** Like `latest`, but also a map that did not fit on the disk. */
  readonly newestReceived?: ClusterMap | undefined
  readonly peers: readonly PeerLink[]
  peerAt(address: string): PeerLink | undefined
  peerOf(nodeId: string): PeerLink | undefined
  /** Uses a committed map, unless this node already has one at least as new. */
  offer(map: ClusterMap): void
  onFatal(error: CassioError): void
}

export interface MapExchangePorts {
  readonly disk: Disk
  readonly random: Random
  readonly time: LoopTime
  readonly tuning?: Tuning | undefined
}

/**
 * Spreads new cluster maps from the Raft voters to all members. A node with a newer map sends other
 * nodes the changes that they lack.
 */
export class MapExchange implements AuthorityOwner {
  readonly authority: Authority
  readonly history: MapUpdates
  /** Set before the start if the node's map comes from its Raft log. */
  provisional: ProvisionalMap | undefined
  /** When each peer was last sent changes, and from which epoch on. */
  private readonly lastSent = new Map<PeerLink, { readonly epoch: number; readonly atMs: number }>()
  /** The epoch that each peer in another datacenter reports, and since when. */
  private readonly lastReported = new Map<PeerLink, { epoch: number; atMs: number }>()
  private readonly epochs = new WeakMap<PeerLink, number>()

  constructor(
    nodeId: string,
    settings: { readonly dataDirectory: string },
    private readonly owner: MapExchangeOwner,
    private readonly ports: MapExchangePorts,
  ) {
    this.history = new MapUpdates(ports)
    this.authority = new Authority(nodeId, `${settings.dataDirectory}/raft`, this, ports)
  }

  get latest(): ClusterMap | undefined {
    return this.owner.latest
  }

  /** The map in use, unless it may not be committed. Only this map is sent to other nodes. */
  get committed(): ClusterMap | undefined {
    return this.isInDoubt ? undefined : this.owner.storedView?.map
  }

  private get isInDoubt(): boolean {
    return this.provisional !== undefined && this.provisional.state !== 'confirmed'
  }

  /** Called with each heartbeat. */
  tick(): void {
    const { authority, provisional } = this
    authority.tick()
    provisional?.tick(authority.restingEpoch, this.ports.time.nowMs)
    if (provisional?.state !== 'refuted') return
    const message = "the voters have not confirmed the cluster map from this node's Raft log"
    this.owner.onFatal(new CassioError('CASSIO_CORRUPT', message))
  }

  /**
   * Handles the epoch that a peer has reported. If the peer's map is older than this node's, the
   * peer is sent the changes that it lacks.
   */
  onEpoch(address: string, epoch: number): void {
    const peer = this.owner.peerAt(address)
    if (peer === undefined) return
    this.epochs.set(peer, epoch)
    this.provisional?.onPeerEpoch(epoch, this.ports.time.nowMs)
    if (epoch > 0 && !this.isFollowing(peer, epoch)) this.inform(peer, epoch)
  }

  /** The last epoch that a peer has reported, or 0 if it has reported none to this process. */
  reportedEpochOf(peer: PeerLink): number {
    return this.epochs.get(peer) ?? 0
  }

  /**
   * Whether a peer in another datacenter has lately reported a new epoch, and so needs no resend.
   * While data moves, the map changes so often that such a peer's reports always lag. Without this
   * check, every node would resend changes that are already on their way.
   */
  private isFollowing(peer: PeerLink, epoch: number): boolean {
    if (this.owner.storedView?.isRemote(peer.member) !== true) return false
    const { nowMs } = this.ports.time
    const last = this.lastReported.get(peer)
    if (last?.epoch === epoch) return nowMs < last.atMs + RESEND_MS
    this.lastReported.set(peer, { epoch, atMs: nowMs })
    return last !== undefined
  }

  inform(peer: PeerLink, epoch: number): void {
    const map = this.committed
    if (map === undefined || epoch >= map.epoch || !peer.isUsable) return
    const { nowMs } = this.ports.time
    const last = this.lastSent.get(peer)
    if (last !== undefined && last.epoch >= epoch && nowMs < last.atMs + RESEND_MS) return
    this.lastSent.set(peer, { epoch, atMs: nowMs })
    for (const message of this.history.since(epoch, map)) {
      peer.send(MessageType.MAP_CHANGE, message)
    }
  }

  forget(peer: PeerLink): void {
    this.lastSent.delete(peer)
    this.lastReported.delete(peer)
  }

  /** Handles MAP_CHANGE. @throws RangeError if damaged; CassioError for an unusable map. */
  onMapChange(body: Buffer): void {
    if (this.isInDoubt) return
    const update = decodeMapUpdate(body, this.owner.newestReceived ?? this.owner.latest)
    if (update === undefined) return
    if (update.change !== undefined) this.history.add(update.change)
    this.owner.offer(update.map)
  }

  onDecided(map: ClusterMap, change?: MapChange): void {
    this.provisional?.onDecided(map, this.authority.voterState?.hasRecovered === true)
    if (change !== undefined) {
      this.history.add(change)
      if (this.authority.isLeader) this.spread(change.epoch, map)
    }
    if (map.epoch > (this.owner.latest?.epoch ?? 0) && !this.isInDoubt) this.owner.offer(map)
  }

  /** The leader sends each change to all members immediately. `inform` resends lost changes. */
  private spread(epoch: number, map: ClusterMap): void {
    for (const message of this.history.since(epoch, map)) {
      for (const peer of this.owner.peers) {
        if (peer.isUsable) peer.send(MessageType.MAP_CHANGE, message)
      }
    }
  }

  onRaftMessage(to: string, message: Buffer): void {
    const peer = this.owner.peerOf(to)
    if (peer?.isUsable === true) peer.send(MessageType.RAFT, message)
  }

  isFar(id: string): boolean {
    const view = this.owner.storedView
    return view?.hasDatacenters === true && view.isRemote(view.seatOf(id))
  }

  onOutdated(): void {
    this.owner.onFatal(new CassioError('CASSIO_CORRUPT', OLD_COPY_TEXT))
  }

  onFatal(error: CassioError): void {
    this.owner.onFatal(error)
  }
}
