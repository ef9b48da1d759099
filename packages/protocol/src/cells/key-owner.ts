import { isDeletedRow } from '../values/deleted-row'
import type { StoredValue } from '../values/value'
import { type KeyOwner, type Moment, NEVER } from './serial-record'

/**
 * Decides whether a value belongs to a lease. Atomic operations, lease expiry and backups all use
 * these rules. A lease session is identified by its fencing token, and has a record that lists its
 * keys. A key's fence is the highest token of all writes to the key. The key's cell may store an
 * `owner`:
 *
 * | `owner` | who has written the value | the value belongs to |
 * | --- | --- | --- |
 * | 'lease' | a lease | the session whose token is the fence |
 * | 'none' | a writer without a token, after a delete | no lease |
 * | not stored | any other writer | the session whose token is the fence, if it lists the key |
 *
 * The last row covers leases that were taken before 0.5.0. It also covers clients that write with
 * a lease's token, as an import does. A change or delete without a token keeps the owner.
 */

/** The parts of a key's state that say who owns it. */
export interface Ownership {
  readonly value: StoredValue | undefined
  readonly fence: Moment
  readonly owner?: KeyOwner | undefined
}

/** @param listing The tokens of the lease sessions whose records list the key. */
export function isLeased({ value, fence, owner }: Ownership, listing: readonly Moment[]): boolean {
  if (value === undefined) return false
  return owner === undefined ? listing.includes(fence) : owner === 'lease'
}

/**
 * Returns the owner after a write that does not come from a lease.
 * @param next The new value. Null if the write deletes the key.
 * @param token The write's fencing token, if it has one.
 */
export function ownerAfter(
  key: Buffer,
  { value, fence, owner }: Ownership,
  next: StoredValue | null,
  token?: Moment,
): KeyOwner | undefined {
  if (fence === NEVER) return undefined
  if (next === null) return token === undefined ? owner : undefined
  if (token !== undefined) {
    return token === fence && value !== undefined && owner === 'lease' ? owner : undefined
  }
  if (value === undefined || next.isDeletion === true) return 'none'
  // A transaction left open before 0.5.0 lacks `isDeletion`, so check the old value.
  return owner ?? (isDeletedRow(key, value) ? 'none' : undefined)
}
