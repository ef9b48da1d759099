import { forEachLimited, type Timer } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import type { Copies } from '../copies/copies'
import type { LockStore } from './lock-store'
import { KEYS_PREFIX, SESSIONS_PREFIX, sessionKey } from './records'
import type { LockPorts } from './retry'

/** An agent waits 1 to 2 times this long to free a key, so usually only one agent does it. */
const PAUSE_MS = 1_000
const CHANGES_IN_FLIGHT_MAX = 16

/**
 * Unlocks the keys of Consul sessions that have ended, and removes the lock records of deleted
 * keys. The agent's mirrors (local copies) only suggest candidates; a transaction on the cluster
 * decides. A read through an agent also unlocks such a key. So the reaper is only needed to wake
 * clients that wait for the key, and for clients that bypass the agent.
 */
export class Reaper {
  private readonly suspects = new Set<string>()
  /** The keys that were last seen with a holder. If a record vanishes, its lock delay must begin. */
  private readonly held = new Set<string>()
  private timer: Timer | undefined
  private isClosed = false

  constructor(
    private readonly copies: Copies,
    private readonly store: Pick<LockStore, 'change'>,
    private readonly ports: LockPorts,
    private readonly isWritable: (key: string) => boolean,
  ) {}

  /** Called for each key that changes in the agent's mirrors. */
  onKey(changed: string, exists: boolean): void {
    if (changed.startsWith(SESSIONS_PREFIX)) {
      if (exists) return
      for (const key of this.keysOf(changed.slice(SESSIONS_PREFIX.length))) this.suspect(key)
      return
    }
    const isRecord = changed.startsWith(KEYS_PREFIX)
    const key = isRecord ? changed.slice(KEYS_PREFIX.length) : changed
    if ((exists && !isRecord) || !this.isWritable(key)) return
    const record = this.copies.recordOf(key)
    if (record?.holder !== undefined) this.held.add(key)
    else if (record !== undefined) this.held.delete(key)
    if (record !== undefined || this.held.has(key)) this.suspect(key)
  }

  /** Frees the keys of a session that this agent has ended, without a pause. */
  onEnd(session: string): void {
    void this.reap(this.keysOf(session))
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private keysOf(session: string): string[] {
    return [...this.copies.holders]
      .filter(([key, each]) => each === session && this.isWritable(key))
      .map(([key]) => key)
  }

  private suspect(key: string): void {
    if (this.isClosed) return
    this.suspects.add(key)
    this.timer ??= this.ports.timers.after(PAUSE_MS * (1 + this.ports.random.unit()), async () => {
      const keys = [...this.suspects]
      this.suspects.clear()
      await this.reap(keys.filter((each) => this.isOrphan(each)))
      this.timer = undefined
      for (const each of this.suspects) this.suspect(each)
    })
  }

  private isOrphan(key: string): boolean {
    const [values, locks] = [this.copies.covering(key), this.copies.locks!]
    if (values.mirror.error !== undefined || locks.mirror.error !== undefined) return false
    if (!values.isComplete || !locks.isComplete) {
      this.suspects.add(key)
      return false
    }
    const record = this.copies.recordOf(key)
    if (record === undefined) return this.held.has(key)
    const session = record.holder?.session
    const hasEnded = session !== undefined && !locks.mirror.has(sessionKey(session))
    return hasEnded || !values.mirror.has(key)
  }

  private async reap(keys: readonly string[]): Promise<void> {
    const reap = async (key: string) => {
      try {
        await this.store.change(key, { do: 'reap' })
      } catch (error) {
        if ((error as CassioError).code !== 'CASSIO_FORBIDDEN') return this.suspect(key)
      }
      if (this.copies.recordOf(key) === undefined) this.held.delete(key)
    }
    await forEachLimited(keys.values(), CHANGES_IN_FLIGHT_MAX, reap, () => this.isClosed)
  }
}
