import { asUnknown, type CassioError } from '@cassiopeia/protocol'
import { encodeKey, type Key } from '../keys/keys'
import { EMPTY, type LockLine } from './line'
import type { LineMembership } from './membership'
import type { SharedLine } from './shared-line'

/** Bounds the memory for failed waits. The entries of older ones end with their `ttlMs`. */
const STRANDED_MAX = 1_000

/**
 * The waits of one client at barriers. Callers join the barrier's queue (its line). The first
 * caller that sees them all begins the next round and removes their entries, which lets them pass.
 */
export class Barriers {
  /** Failed waits that could not leave their line, with its key. A retry would count twice. */
  private readonly stranded = new Map<LineMembership, Buffer>()

  async wait(key: Key, member: LineMembership, parties: number): Promise<void> {
    const name = Buffer.from(encodeKey(key))
    for (const [earlier, itsName] of this.stranded) {
      if (!itsName.equals(name)) continue
      await earlier.release()
      this.stranded.delete(earlier)
    }
    let joinedRound: number | undefined
    // If the key has expired or was deleted, its round is 0 again, and the caller joins anew.
    const hasPassed = ({ round = 0, entries }: LockLine, id: string) =>
      round > joinedRound! && !entries.some((each) => each.id === id)
    try {
      await member.enter(
        ({ round = 0 }) => {
          joinedRound = round
          return { kind: 'shared', seats: 0 }
        },
        hasPassed,
        (line) => endRound(line, parties),
      )
    } catch (error) {
      // The round may have ended just before the entry could leave. The others have counted it.
      const isAborted = (error as CassioError).code === 'CASSIO_ABORTED'
      if (member.wasAdmitted(hasPassed)) {
        if (isAborted) throw asUnknown(error)
        return
      }
      // They may also have counted an entry whose join got no answer.
      const isJoinUnsure = isAborted && joinedRound !== undefined && member.fence === 0n
      if (member.hasLeft) throw isJoinUnsure ? asUnknown(error) : error
      if (this.stranded.size === STRANDED_MAX) this.stranded.delete([...this.stranded.keys()][0]!)
      this.stranded.set(member, name)
      throw asUnknown(error)
    }
    // The barrier is passed, so a failed release is ignored: a retry would wait for the next round.
    await member.release().catch(() => {})
  }
}

async function endRound(line: SharedLine, parties: number): Promise<void> {
  if ((line.latest ?? EMPTY).entries.length < parties) return
  await line.change((now): LockLine | undefined => {
    if (now === undefined || now.entries.length < parties) return now
    return { round: (now.round ?? 0) + 1, entries: now.entries.slice(parties) }
  })
}
