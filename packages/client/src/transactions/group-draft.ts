import { invariant, KeyMap, type TransactionParams } from '@cassiopeia/protocol'
import type { DraftedKey, DraftedKeys, FoundKey } from './draft'

/** A node accepts at most this many keys in one transaction. */
export const KEYS_MAX = 1_024
/**
 * The most bytes of a group of transactions that are committed together. A single transaction may
 * be larger. Nodes accept 1 MiB by default.
 */
const GROUP_BYTES_MAX = 512 * 1024

/**
 * Merges the reads and changes of a group: transactions that run one after the other, each on the
 * result of those before it. One call commits all of them. Pure.
 *
 * The call lists every key that any of the transactions has read from the cluster, with the stamp
 * found there, even if that transaction's function threw. So if the cluster accepts the call, all
 * the transactions took place at that moment, in the group's order.
 */
export class GroupDraft {
  private readonly keys = new KeyMap<DraftedKey>()
  private bytes = 0
  /** Whether the group takes no more transactions, because one of them has set an expiry time. */
  isClosed = false

  /** The value that earlier transactions wrote to a key; undefined if none changed it. */
  find(name: string): FoundKey | undefined {
    const next = this.keys.get(name)?.next
    return next === undefined ? undefined : { stamp: undefined, stored: next ?? undefined }
  }

  /**
   * Adds the next transaction.
   * @returns false, and adds nothing, if the group would become too large for one call.
   */
  add(drafted: DraftedKeys): boolean {
    invariant(!this.isClosed, 'no transaction follows one that sets an expiry')
    const merged = [...drafted].map(([name, after]): [string, DraftedKey] => {
      const before = this.keys.get(name)
      if (before === undefined) {
        const isChecked = after.found === undefined || after.found.stamp !== undefined
        invariant(isChecked, 'a value that no earlier transaction has set was read with its stamp')
        return [name, after]
      }
      return [name, { ...before, next: after.next === undefined ? before.next : after.next }]
    })
    const fresh = merged.filter(([name]) => !this.keys.has(name))
    const before = merged.flatMap(([name]) => this.keys.get(name) ?? [])
    const bytes = this.bytes + bytesOf(merged.map(([, each]) => each)) - bytesOf(before)
    const isTooMuch = this.keys.size + fresh.length > KEYS_MAX || bytes > GROUP_BYTES_MAX
    if (this.keys.size > 0 && isTooMuch) return false
    invariant(bytes >= 0, 'the size of a group is not negative')
    this.bytes = bytes
    for (const [name, each] of merged) {
      this.keys.set(name, each)
      // Only the nodes' clocks decide when the value expires, so a following transaction cannot
      // know whether the value is still there.
      if (each.next?.expiryMs) this.isClosed = true
    }
    return true
  }

  get params(): TransactionParams {
    return paramsOf(this.keys)
  }
}

/** The request that commits these changes, provided that no key that was read has changed. */
export function paramsOf(drafted: DraftedKeys): TransactionParams {
  const keys = [...drafted.values()]
  return {
    reads: keys.flatMap(({ key, found }) =>
      found?.stamp === undefined
        ? []
        : { key, stamp: found.stamp, isThere: found.stored !== undefined },
    ),
    writes: keys.flatMap(({ key, next }) => (next === undefined ? [] : { key, value: next })),
  }
}

/** The size of the keys, and of the values read and written. */
export function bytesOf(keys: Iterable<DraftedKey>): number {
  let bytes = 0
  for (const { key, found, next } of keys) {
    bytes += key.length + (found?.stored?.bytes.length ?? 0) + (next?.bytes.length ?? 0)
  }
  return bytes
}
