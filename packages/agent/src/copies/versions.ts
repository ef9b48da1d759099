import { BoundedMap } from '@cassiopeia/protocol'
import { type Indexes, Topic } from './indexes'

/** The most keys whose last read is remembered. A forgotten key at worst fails a check-and-set. */
const KEYS_MAX = 10_000

export interface Version {
  /** Undefined if the key has no value. */
  readonly stamp: string | undefined
  /** The session that has locked the key. Deleting the lock changes this, but not the stamp. */
  readonly holder?: string | undefined
}

/**
 * Assigns Consul indexes to key versions that were read from the cluster and may not be mirrored
 * yet. An index never stands for two versions of a key, so it can be mapped back to a stamp. Pure.
 */
export class Versions {
  private readonly lastRead = new BoundedMap<Version & { readonly index: number }>({
    entriesMax: KEYS_MAX,
  })

  constructor(private readonly indexes: Indexes) {}

  /**
   * @param copied The version that the mirror has.
   * @returns the index of `read`, and whether `read` differs from the key's previous read (or from
   * `copied`, if this is the first read).
   */
  onRead(key: string, read: Version, copied: Version, wallMs: number) {
    const last = this.lastRead.get(key)
    if (last !== undefined && isSame(last, read)) return { index: last.index, isChange: false }
    const mirrorIndex = this.indexes.of(Topic.key(key))
    const isCopied = isSame(copied, read) && mirrorIndex > (last?.index ?? 0)
    const index = isCopied ? mirrorIndex : this.indexes.next(wallMs)
    this.lastRead.setNewest(key, { ...read, index })
    return { index, isChange: last !== undefined || !isCopied }
  }

  /** @returns the stamp, if the last read of the key has returned this index. */
  stampOf(key: string, index: number): string | undefined {
    const last = this.lastRead.get(key)
    return last?.index === index ? last.stamp : undefined
  }
}

function isSame(a: Version, b: Version): boolean {
  return a.stamp === b.stamp && a.holder === b.holder
}
