import { asUnknown, type CassioError } from '@cassiopeia/protocol'
import { encodeKey, type Key } from '../keys/keys'
import type { LockLine } from './line'
import type { Entrance, LineMembership } from './membership'
import { EndOfWait } from './waiting'

/** Bounds the memory for failed waits. The entries of older ones end with their `ttlMs`. */
const STRANDED_MAX = 1_000

/**
 * The waits of one client at barriers. Callers join the barrier's queue (its line). The first
 * caller that sees them all begins the next cycle and removes their entries, which lets them pass.
 */
export class Barriers {
  /** Failed waits that could not leave their line, with its key. A retry would count twice. */
  private readonly stranded = new Map<LineMembership, Buffer>()

  async wait(key: Key, member: LineMembership, parties: number): Promise<void> {
    const name = Buffer.from(encodeKey(key))
    let joinedCycle: number | undefined
    // If the key has expired or was deleted, its cycle is 0 again, and the caller joins anew.
    const hasPassed = ({ round: cycle = 0, entries }: LockLine, id: string) => {
      // An entry that is still there belongs to the present cycle, whichever it has joined.
      if (entries.some((each) => each.id === id)) joinedCycle = cycle
      return cycle > joinedCycle!
    }
    const entrance: Entrance = {
      prepare: () => this.removeStranded(name),
      own: ({ round: cycle = 0 }) => {
        // The cycle may have counted a join that got no answer. Another join would count twice.
        if (member.isJoinUnsure && cycle > joinedCycle!) throw unsureError()
        joinedCycle = cycle
        return { kind: 'shared', seats: 0 }
      },
      isAdmitted: hasPassed,
      step: (line) => line.edit({ pass: parties }).then(() => line.readIfUnsure()),
    }
    try {
      await member.enter(entrance)
    } catch (error) {
      // The cycle may have ended just before the entry could leave. The others have counted it.
      if (member.wasAdmitted(hasPassed)) {
        if ((error as CassioError).code === 'CASSIO_ABORTED') throw asUnknown(error)
        return
      }
      if (member.hasLeft) throw member.isJoinUnsure ? asUnknown(error) : error
      if (this.stranded.size === STRANDED_MAX) this.stranded.delete([...this.stranded.keys()][0]!)
      this.stranded.set(member, name)
      throw asUnknown(error)
    }
  }

  private async removeStranded(name: Buffer): Promise<void> {
    for (const [earlier, itsName] of [...this.stranded]) {
      if (!earlier.hasLeft && itsName.equals(name)) await earlier.leave()
      if (earlier.hasLeft) this.stranded.delete(earlier)
    }
  }
}

function unsureError(): CassioError {
  const message = 'the barrier opened while the arrival had no answer, and may have counted it'
  return new EndOfWait('CASSIO_TIMEOUT', message, { applied: 'unknown', isFinal: true })
}
