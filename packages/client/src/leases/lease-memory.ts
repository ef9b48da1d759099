import { CassioError, KeyMap, LEASE_KEYS_MAX } from '@cassiopeia/protocol'
import type { LeaseWrite } from './lease-writes'

/**
 * The latest write of one key of a lease. A session is one period of holding the lease, and is
 * identified by its fencing token (fence).
 */
export interface RememberedWrite extends LeaseWrite {
  /** The fence of the session that made the write; undefined if made while the lease was lost. */
  readonly madeUnder: bigint | undefined
  /** The fence of the last session that has stored the write. */
  storedUnder: bigint | undefined
  isInFlight: boolean
  /** The key's previous write, which becomes the latest again if this write is refused. */
  earlier: RememberedWrite | undefined
}

/** The most keys remembered: `LEASE_KEYS_MAX` with values, and as many unconfirmed deletes. */
const REMEMBERED_MAX = 2 * LEASE_KEYS_MAX

/**
 * Remembers the latest write of each key, so that a `RetakingLease` can write its keys again after
 * the lease was lost. Pure.
 *
 * A write is remembered from the moment of the call, even if it fails, unless the cluster refuses
 * it. So a key that the program has deleted during an outage is not written again.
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
      // `earlier` is the write to fall back on if this one is refused. A delete has none, because
      // even a refused delete must not bring the earlier value back.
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

  /** Whether any write of this write's key is remembered. */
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
    // Make `write` the fallback of the key's newer write, unless a delete lies between them. A
    // session's answers come in order, so such a delete is not stored yet, and is still
    // `latest.earlier`.
    const isInOrder = latest.madeUnder === write.madeUnder && latest.earlier?.value !== null
    if (isInOrder) latest.earlier = write
  }

  /** The cluster will never accept this write, so the key's previous write counts again. */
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
