import { KeyMap } from '@cassiopeia/protocol'
import type { ClientAccount } from '../../base/transport/client-budget'
import type { ClientKeyspace } from '../../services/keys/client-keyspace'
import type { BlankKeys } from './blank-keys'

/** A watched key takes this much memory besides its name: its version, and its entry in the map. */
const KEY_BYTES = 192

/** The keys that a connection watches until its next EXEC. */
export class WatchedKeys {
  /** The version that each key had at WATCH, by the key's bytes as a latin1 string. */
  readonly versions = new KeyMap<string>()
  /** The keyspaces of the keys, by their ids. */
  readonly keyspaces = new Map<number, ClientKeyspace>()
  /**
   * Whether a WATCH has failed. The next EXEC must not run without it: in Redis it cannot fail, so
   * programs do not wait for its answer. A later WATCH is too late for what they have read since.
   */
  isIncomplete = false
  /** Set once a key without a value or a tombstone is watched. */
  blank: BlankKeys | undefined
  private bytes = 0

  constructor(private readonly account: ClientAccount) {}

  /**
   * Counts keys that are about to be watched, until `release`.
   * @throws as `ClientAccount.take`.
   */
  reserve(keys: readonly Buffer[]): void {
    const bytes = keys.reduce((sum, { length }) => sum + length + KEY_BYTES, 0)
    this.account.take(bytes, 'watch fewer keys')
    this.bytes += bytes
  }

  /** May be called twice. */
  release(): void {
    this.blank?.close()
    this.account.give(this.bytes)
    this.bytes = 0
  }
}
