/** The leader's check before a keyspace's name is used again: see `topology/freed-names.ts`. */
import { CassioError, type FreedName, keyspaceNumber } from '@cassiopeia/protocol'
import { areVotersSilent, hasMap, type MapParts } from '../topology/has-map'
import { type KeyspaceEditCall, tooFewVoters } from './leader-calls'

/** Returns the addresses of members that may still serve one of the names at QUORUM, or none. */
export async function membersServing(
  names: readonly FreedName[],
  parts: MapParts,
): Promise<string[]> {
  const lists = await Promise.all(names.map((freed) => quorumWithout(freed, parts)))
  return [...new Set(lists.flat())]
}

/** The checks for one edit by an operator. */
export class ReuseCheck {
  /** The numbers that have failed the check. A new keyspace can take another one. */
  readonly avoided: number[] = []
  /** Set once a check has failed, and another number cannot help. */
  refusal: CassioError | undefined
  private readonly passedEpochs = new Set<number>()

  constructor(
    private readonly call: KeyspaceEditCall,
    private readonly parts: MapParts,
  ) {}

  hasPassed({ epoch }: FreedName): boolean {
    return this.passedEpochs.has(epoch)
  }

  /** @throws CassioError CASSIO_UNAVAILABLE if this node itself seems to be stalled or cut off. */
  async check(freed: FreedName): Promise<void> {
    const missing = await quorumWithout(freed, this.parts)
    const { edit, isRepeat } = this.call
    if (areVotersSilent(this.parts.membership.view!, missing)) throw tooFewVoters(isRepeat)
    const number = keyspaceNumber(freed.id)
    const hasOtherName = edit.action === 'create' && edit.name !== freed.name
    if (missing.length === 0) this.passedEpochs.add(freed.epoch)
    else if (hasOtherName && !this.avoided.includes(number)) this.avoided.push(number)
    else {
      this.refusal = new CassioError(
        'CASSIO_REFUSED',
        `${missing.join(', ')} did not answer, and may still accept writes for a dropped ` +
          'keyspace with this name or number',
        { advice: 'Try again when they are back. If they are gone for good, remove them.' },
      )
    }
  }
}

function quorumWithout({ seats, epoch, quorum }: FreedName, parts: MapParts): Promise<string[]> {
  const { membership } = parts
  const view = membership.view!
  const hasDrop = async (seat: number): Promise<boolean> => {
    const peer = view.peers[seat]
    if (peer !== undefined && membership.changes.reportedEpochOf(peer) >= epoch) return true
    return hasMap(parts, view, seat, epoch)
  }
  // A removed node may only be cut off, so it counts as lacking the drop. Removed nodes alone keep
  // no name from being used: the operator has declared them dead.
  const lacking = new Set(seats.filter((seat) => view.memberAt(seat) !== undefined))
  const removed = seats.length - lacking.size
  return new Promise((resolve) => {
    const asking = [...lacking].map(async (seat) => {
      if (await hasDrop(seat)) lacking.delete(seat)
      if (lacking.size + removed < quorum) resolve([])
    })
    void Promise.all(asking).then(() => resolve([...lacking].map((seat) => view.addressOf(seat))))
  })
}
