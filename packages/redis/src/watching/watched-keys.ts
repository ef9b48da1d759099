import type { ClientAccount, ClientKeyspace } from '@cassiopeia/kv'
import { KeyMap } from '@cassiopeia/protocol'
import type { BlankKeys } from './blank-keys'

/** The memory for a watched key's version and map entry. The key's own bytes are extra. */
const KEY_BYTES = 192

/** The keys that a connection watches until its next EXEC. */
export class WatchedKeys {
  /** The version that each key had at WATCH, by the key's bytes as a latin1 string. */
  readonly versions = new KeyMap<string>()
  /** The keyspaces of the keys, by their ids. */
  readonly keyspaces = new Map<number, ClientKeyspace>()
  /**
   * Whether a WATCH has failed, so that the next EXEC must not run. Programs do not check WATCH's
   * answer, since in Redis it cannot fail. A later WATCH does not clear this flag, because that
   * WATCH does not guard what the program has read in between.
   */
  isIncomplete = false
  /** Tracks the watched keys that have neither a value nor a tombstone, if there are any. */
  blank: BlankKeys | undefined
  private bytes = 0

  constructor(private readonly account: ClientAccount) {}

  /**
   * Charges keys that are about to be watched to `account`, until `release`.
   * @throws as `ClientAccount.take`.
   */
  reserve(keys: readonly Buffer[]): void {
    const bytes = keys.reduce((sum, { length }) => sum + length + KEY_BYTES, 0)
    this.account.take(bytes, 'watch fewer keys')
    this.bytes += bytes
  }

  /** Returns the reserved memory to `account`. May be called twice. */
  release(): void {
    this.blank?.close()
    this.account.give(this.bytes)
    this.bytes = 0
  }
}
