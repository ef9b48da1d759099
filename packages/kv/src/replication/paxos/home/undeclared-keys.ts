import {
  CELL_STAMP_AT,
  isColocatedKey,
  KeyMap,
  KeySet,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'

/**
 * Rule 1 of `home.ts` for the keys that a script finds only as it runs. The client's node cannot
 * send their plain cells along. So the node that runs the script checks them before the commit:
 *
 * 1. It reads the keys at LOCAL_QUORUM in the client's datacenter, all in one round trip. That
 *    finds every write which was acknowledged there before the script began.
 * 2. If each key has no plain cell there, or the very one that the script has used, it commits.
 * 3. Otherwise it gives the attempt up, applies the plain cells in the home, and tries again. Every
 *    later attempt is based on these cells or on newer ones, so a key is read only once.
 *
 * Rejected: returning the keys to the client's node, which would declare them and try again. Queues
 * name keys by a shared counter, so each attempt could find other keys, without an end.
 */

/** A key that an attempt has used, and the stamp of the version that it has found. */
export interface UsedKey {
  readonly key: Buffer
  readonly changed: StampText
}

export interface UndeclaredKeysParts {
  /** Whether the client's datacenter acknowledges writes of the key without the home. */
  readonly isOutside: (key: Buffer) => boolean
  /** Returns the key's newest plain cell in the client's datacenter. @throws CassioError. */
  readonly newestPlain: (key: Buffer, deadlineMs: number) => Promise<Buffer | undefined>
  /** Applies a plain cell in the home, unless the key has changed since. @throws CassioError. */
  readonly applyPlain: (plain: Buffer, deadlineMs: number) => Promise<void>
}

/** The state of these steps for one transaction, over all its attempts. */
export class UndeclaredKeys {
  /** The keys that need no check any more, as latin1. */
  private readonly settled: KeySet
  /** The plain cells that step 1 has found, and that step 3 has not applied. */
  private readonly plain = new KeyMap<Buffer>()

  constructor(
    declared: readonly Buffer[],
    private readonly parts: UndeclaredKeysParts,
  ) {
    this.settled = new KeySet(declared.map(nameOf))
  }

  /** Step 2: whether the attempt may be committed. */
  areCurrent(used: readonly UsedKey[]): boolean {
    return !used.some((each) => this.isInDoubt(each))
  }

  /** Step 1. @throws CassioError. */
  async read(used: readonly UsedKey[], deadlineMs: number): Promise<void> {
    const unread = used.filter((each) => this.isInDoubt(each) && !this.plain.has(nameOf(each.key)))
    await Promise.all(
      unread.map(async ({ key }) => {
        const cell = await this.parts.newestPlain(key, deadlineMs)
        if (cell === undefined) this.settled.add(nameOf(key))
        else this.plain.set(nameOf(key), cell)
      }),
    )
  }

  /** Step 3. The attempt must have released its locks. @throws CassioError. */
  async apply(used: readonly UsedKey[], deadlineMs: number): Promise<void> {
    const missed = used.filter((each) => this.isInDoubt(each) && this.plain.has(nameOf(each.key)))
    await Promise.all(
      missed.map(async ({ key }) => {
        await this.parts.applyPlain(this.plain.get(nameOf(key))!, deadlineMs)
        this.settled.add(nameOf(key))
        this.plain.delete(nameOf(key))
      }),
    )
  }

  /**
   * A key whose version equals the plain cell is not settled. The attempt may have read a single
   * replica, and the next attempt may read a majority that still lacks the cell.
   */
  private isInDoubt({ key, changed }: UsedKey): boolean {
    const name = nameOf(key)
    // Clients cannot write colocated keys.
    if (this.settled.has(name) || isColocatedKey(key) || !this.parts.isOutside(key)) return false
    const plain = this.plain.get(name)
    return plain === undefined || stampText(plain, CELL_STAMP_AT) !== changed
  }
}

function nameOf(key: Buffer): string {
  return key.toString('latin1')
}
