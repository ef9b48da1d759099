/** The leader's check before a keyspace's name is used again: see `topology/freed-names.ts`. */
import {
  CassioError,
  type FreedName,
  type KeyspaceEdit,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { Membership } from '../topology/membership'

/** How long a member may take to get the map with the drop. */
const CONFIRM_MS = 3_000

interface Parts {
  readonly membership: Membership
  readonly calls: Pick<PeerCalls, 'call'>
}

/** Returns the addresses of members that may still serve one of the names at QUORUM, or none. */
export async function membersServing(names: readonly FreedName[], parts: Parts): Promise<string[]> {
  const lists = await Promise.all(names.map((freed) => quorumWithout(freed, parts)))
  return [...new Set(lists.flat())]
}

/** The checks for one edit by an operator. */
export class ReuseCheck {
  /** The numbers that have failed the check. A new keyspace can take another one. */
  readonly avoided: number[] = []
  private readonly passedEpochs = new Set<number>()

  constructor(
    private readonly edit: KeyspaceEdit,
    private readonly parts: Parts,
  ) {}

  hasPassed({ epoch }: FreedName): boolean {
    return this.passedEpochs.has(epoch)
  }

  /** @throws CassioError CASSIO_REFUSED if the check fails, and another number cannot help. */
  async check(freed: FreedName): Promise<void> {
    const missing = await quorumWithout(freed, this.parts)
    const number = keyspaceNumber(freed.id)
    const hasOtherName = this.edit.action === 'create' && this.edit.name !== freed.name
    if (missing.length === 0) this.passedEpochs.add(freed.epoch)
    else if (hasOtherName && !this.avoided.includes(number)) this.avoided.push(number)
    else {
      throw new CassioError(
        'CASSIO_REFUSED',
        `${missing.join(', ')} did not answer, and may still accept writes for a dropped ` +
          'keyspace with this name or number',
        { advice: 'Try again when they are back. If they are gone for good, remove them.' },
      )
    }
  }
}

function quorumWithout(
  { seats, epoch, quorum }: FreedName,
  { membership, calls }: Parts,
): Promise<string[]> {
  const view = membership.view!
  const hasDrop = async (seat: number): Promise<unknown> => {
    if (seat === view.ownIndex) {
      await membership.reach(epoch, CONFIRM_MS)
      return membership.epoch >= epoch
    }
    const peer = view.peers[seat]
    if (peer !== undefined && membership.changes.reportedEpochOf(peer) >= epoch) return true
    return view.isLive(seat) && calls.call(peer, 'has-map', { epoch }, CONFIRM_MS)
  }
  // A removed node may only be cut off, so it counts as lacking the drop. Removed nodes alone keep
  // no name from being used: the operator has declared them dead.
  const lacking = new Set(seats.filter((seat) => view.memberAt(seat) !== undefined))
  const removed = seats.length - lacking.size
  return new Promise((resolve) => {
    const asking = [...lacking].map(async (seat) => {
      if ((await hasDrop(seat).catch(() => false)) === true) lacking.delete(seat)
      if (lacking.size + removed < quorum) resolve([])
    })
    void Promise.all(asking).then(() => resolve([...lacking].map((seat) => view.addressOf(seat))))
  })
}
