import type { ClientAccount } from '../../base/transport/client-budget'
import type { BlankKeys } from './blank-keys'

/** A watched key takes this much memory besides its name: its version, and its entry in the map. */
const KEY_BYTES = 192

/** The keys that a connection watches until its next EXEC. */
export class WatchedKeys {
  /** The version that each key had at WATCH, by the key's bytes as a latin1 string. */
  readonly versions = new Map<string, string>()
  /** Whether a WATCH was refused for lack of memory. The next EXEC must not run without it. */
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
    this.isIncomplete ||= !this.account.fits(bytes)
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
