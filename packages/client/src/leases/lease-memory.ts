import { CassioError, KeyMap, LEASE_KEYS_MAX } from '@cassiopeia/protocol'
import type { LeaseWrite } from './lease-writes'

/** The latest write of one key. */
export interface RememberedWrite extends LeaseWrite {
  /** The fence of the session in which the program made it; undefined if the lease was lost. */
  readonly madeUnder: bigint | undefined
  /** The fence of the last session that has stored it. */
  storedUnder: bigint | undefined
  isInFlight: boolean
  /** The write that counts again if this one is refused. */
  earlier: RememberedWrite | undefined
}

/** The keys of a full lease, and as many deletes that the cluster has not confirmed. */
const REMEMBERED_MAX = 2 * LEASE_KEYS_MAX

/**
 * The latest write of each key of a lease that takes itself again. Pure.
 *
 * A write counts from the moment of the call, even if it fails, unless the cluster refuses it. So a
 * key that the program has deleted during an outage is not written again.
 */
export class LeaseMemory {
  private readonly latest = new KeyMap<RememberedWrite>()

  /** @throws CassioError CASSIO_OVERLOADED, and then remembers none of the writes. */
  add(writes: readonly LeaseWrite[], madeUnder: bigint | undefined): RememberedWrite[] {
    const { latest } = this
    const added = writes.filter((write) => !latest.has(nameOf(write)))
    if (latest.size + added.length > REMEMBERED_MAX) {
      const message = `a lease remembers the writes of at most ${REMEMBERED_MAX} keys`
      throw new CassioError('CASSIO_OVERLOADED', message, { advice: 'Use several leases.' })
    }
    return writes.map((write) => {
      const before = latest.get(nameOf(write))
      const isCertain = before?.storedUnder !== undefined || before?.value === null
      // Even a refused delete must not bring the earlier value back.
      const earlier = write.value === null ? undefined : isCertain ? before : before?.earlier
      const remembered = { ...write, madeUnder, storedUnder: undefined, isInFlight: false, earlier }
      latest.set(nameOf(write), remembered)
      return remembered
    })
  }

  /** Returns the writes that the session with this fence has not stored. */
  missingUnder(fence: bigint): RememberedWrite[] {
    return [...this.latest.values()].filter(({ storedUnder }) => storedUnder !== fence)
  }

  /** Whether this or another write of its key is remembered. */
  has(write: LeaseWrite): boolean {
    return this.latest.has(nameOf(write))
  }

  isLatest(write: RememberedWrite): boolean {
    return this.latest.get(nameOf(write)) === write
  }

  onStored(write: RememberedWrite, fence: bigint): void {
    const latest = this.latest.get(nameOf(write))
    if (write.storedUnder === undefined || write.storedUnder < fence) write.storedUnder = fence
    write.earlier = undefined
    if (write.value === null) this.forget(write)
    if (write.value === null || !latest?.value || latest.storedUnder !== undefined) return
    // Within a session the answers come in order, so no delete in between is stored yet.
    const isInOrder = latest.madeUnder === write.madeUnder && latest.earlier?.value !== null
    if (isInOrder) latest.earlier = write
  }

  /** The cluster will never take this write, so the one before it counts again. */
  onRefused(write: RememberedWrite): void {
    if (write.earlier === undefined) this.forget(write)
    else if (this.isLatest(write)) this.latest.set(nameOf(write), write.earlier)
  }

  /** Forgets the key, unless the program has written it again. */
  forget(write: RememberedWrite): void {
    if (this.isLatest(write)) this.latest.delete(nameOf(write))
  }
}

function nameOf({ key }: LeaseWrite): string {
  return key.toString('latin1')
}
