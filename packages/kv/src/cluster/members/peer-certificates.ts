import type { Channel, PeerCertificate } from '@cassiopeia/env'
import { peerCertificateError } from '../../base/transport/certificate-trust'
import type { NodeTls } from '../../base/transport/node-tls'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { CheckingPeers } from '../../base/transport/reload-check'
import type { Membership } from '../topology/membership'

/** How long peers get to say if they accept a new certificate. Silence counts as consent. */
const ANSWER_MS = 2_000

export interface PeerCertificatesParts {
  readonly tls: NodeTls
  readonly membership: Pick<Membership, 'peers' | 'peerAt' | 'view'>
  readonly calls: Pick<PeerCalls, 'call'>
  readonly nodeId: string
}

/**
 * Moves a node's links to renewed certificates, if the node runs with `tlsPeers: 'certificate'`.
 *
 * A link ends when its certificate is no longer trusted. After a renewal, all links still have the
 * earlier certificates, and would end together when these expire or their CA is removed. Each node
 * therefore redials its links: after its own renewal, and when a peer connects with a different
 * certificate. The node redials one link at a time, so that it keeps its quorums.
 */
export class PeerCertificates implements CheckingPeers {
  /** The TLS channels of dialled links whose peer has since presented a different certificate. */
  private readonly outdated = new WeakSet<Channel>()
  /** The fingerprint with which a peer has called, until `tick` has compared its link with it. */
  private readonly called = new WeakMap<PeerLink, string | undefined>()
  /** The link that was redialled last. */
  private renewing: PeerLink | undefined

  constructor(private readonly parts: PeerCertificatesParts) {}

  get ownNames(): readonly string[] {
    const { tls, membership, nodeId } = this.parts
    return [tls.host, ...tls.urisOf(membership.view?.map.clusterId ?? '', nodeId)]
  }

  get certificates(): ReadonlyMap<string, PeerCertificate> {
    return new Map(this.links.map((peer) => [peer.name, channelOf(peer).certificate!]))
  }

  async refusersOf(chainText: string): Promise<readonly string[]> {
    const { parts } = this
    const links = parts.membership.peers.filter(({ isUsable }) => isUsable)
    // A peer that does not answer must not hold up a renewal, so an error counts as consent.
    const ask = (peer: PeerLink) =>
      parts.calls.call(peer, 'knows-ca', { chainText }, ANSWER_MS).catch(() => true)
    const answers = await Promise.all(links.map(ask))
    return links.filter((_, index) => answers[index] === false).map(({ name }) => name)
  }

  /** Call it when another node has connected to this one. */
  onCalled(address: string, channel: Channel | undefined): void {
    const peer = this.parts.membership.peerAt(address)
    // The link may be in its handshake, and already have the peer's earlier certificate.
    if (peer !== undefined) this.called.set(peer, channel?.certificate?.fingerprint)
  }

  /** Call this once a second. */
  tick(): void {
    const { tls } = this.parts
    for (const peer of this.links) {
      this.compareWithCall(peer)
      const problem = tls.trust.problemOf(channelOf(peer).certificate!)
      if (problem !== undefined) peer.refuse(peerCertificateError(peer.name, problem))
    }
    if (this.renewing?.isUsable === false && this.renewing.lastError === undefined) return
    this.renewing = this.links.find(
      (peer) => peer.shownChain !== tls.context.chainText || this.outdated.has(channelOf(peer)),
    )
    this.renewing?.redial()
  }

  private compareWithCall(peer: PeerLink): void {
    if (!this.called.has(peer)) return
    const dialled = channelOf(peer)
    if (dialled.certificate?.fingerprint !== this.called.get(peer)) this.outdated.add(dialled)
    this.called.delete(peer)
  }

  private get links(): PeerLink[] {
    return this.parts.membership.peers.filter(({ open }) => open)
  }
}

/** An open link has TLS and a certificate, because `NodeTls.checkPeer` has accepted it. */
function channelOf(peer: PeerLink): Channel {
  return peer.link!.connection.channel!
}
