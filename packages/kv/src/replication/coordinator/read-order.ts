/**
 * Decides whether overlapping reads of different keys take effect in the order in which they began.
 * That holds among reads that are *in order*. A read is in order if this node's vote was enough, or
 * if all of this is true:
 *
 * 1. The votes of this node and of one other replica, the *partner*, have agreed and were enough.
 *    All the reads have the same partner.
 * 2. This node's replica of the key has not changed between the read's start and its end.
 * 3. The partner was asked at the start, and had no reason to hold the request back.
 *
 * Proof. When the partner looks the key up, it and this node hold the same version (1, 2). They are
 * a quorum, so that version is chosen and no later one is: the read takes effect at that moment. The
 * partner looks keys up in the order of the link (3), and a store answers with the state at the call.
 *
 * Rule 2 is needed at both ends. If this node got the version later, it was chosen after the
 * partner's vote. If this node got another one earlier, the version may have been replaced by then.
 */
import { invariant } from '@cassiopeia/protocol'
import type { Coordination } from './coordination'
import type { ReadOperation } from './operation'
import { chooseRemote, OWN_REPLICA } from './read-replicas'

export class ReadOrder {
  /**
   * By seat: the highest version of a row for which the node has voted. A node holds requests back
   * only while its map is older than their row.
   */
  private readonly votedVersions: number[] = []

  constructor(private readonly shared: Pick<Coordination, 'store' | 'local'>) {}

  /** Chooses one of the `wanted` replicas like `chooseRemote`, but prefers the partner. */
  choose(read: ReadOperation, wanted: number): number {
    const nearby = wanted & ~read.remote & ~OWN_REPLICA
    const partner = partnerOf(read) & (nearby === 0 ? wanted : nearby)
    const replica = partner === 0 ? -1 : chooseRemote(read, partner)
    return replica < 0 ? chooseRemote(read, wanted) : replica
  }

  /** Call it when the first replicas have been asked. */
  onAsked(read: ReadOperation): void {
    const { core, requester, members, row, hash, partition } = read
    const { store, local } = this.shared
    const asked = core.pending & ~OWN_REPLICA
    if (requester.partner === -1 && asked !== 0)
      requester.partner = members[31 - Math.clz32(asked)]!
    const isPrompt = asked === 0 || row.version <= (this.votedVersions[requester.partner!] ?? -1)
    const mayBeInOrder =
      members[0] === read.view.ownIndex &&
      row.move === undefined &&
      isPrompt &&
      (asked === 0 || (asked === partnerOf(read) && !store.isPending(hash)))
    read.orderedSequence = mayBeInOrder ? read.sequence : -1
    read.orderedVoters = asked | OWN_REPLICA
    read.arrivals = local.cutoffs.arrivals[partition]!
  }

  /** Call it when the read has its result. Returns whether the read is in order. */
  onEnded(read: ReadOperation): boolean {
    const { core, members, row, partition } = read
    invariant(read.requester.partner !== undefined, 'only reads that ask for it are judged')
    for (let replica = 1; replica < members.length; replica += 1) {
      if (((core.voted >>> replica) & 1) === 0) continue
      const seat = members[replica]!
      this.votedVersions[seat] = Math.max(this.votedVersions[seat] ?? -1, row.version)
    }
    if (read.sequence !== read.orderedSequence || core.voted !== read.orderedVoters) return false
    if (core.voted === OWN_REPLICA) return true
    const isUnchanged = read.arrivals === this.shared.local.cutoffs.arrivals[partition]
    return isUnchanged && core.isVoting && !core.disagreed
  }
}

/** Returns the partner's bit in the read's replicas; 0 if it is none of them. */
function partnerOf({ requester: { partner }, members }: ReadOperation): number {
  const replica = partner === undefined ? -1 : members.indexOf(partner)
  return replica < 0 ? 0 : 1 << replica
}
