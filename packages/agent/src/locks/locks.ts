import type { CassioClient } from '@cassiopeia/client'
import type { Copies } from '../copies/copies'
import { LockStore } from './lock-store'
import { Reaper } from './reaper'
import { LOCKS_PREFIX, parseSession, SESSIONS_PREFIX } from './records'
import type { LockPorts } from './retry'
import { Sessions, type SessionsOptions } from './sessions'

export interface LocksOptions extends Omit<SessionsOptions, 'onEnd'> {
  /** The prefixes of the keys that programs on this host may change. */
  readonly writable: readonly string[]
}

/**
 * Consul's sessions and locks.
 *
 * - `lock-rule.ts` decides which session holds a key, and shows why two sessions never do.
 * - `lock-store.ts` runs that rule in transactions.
 * - `sessions.ts` keeps this agent's sessions under a lease, and ends them.
 * - `reaper.ts` frees the keys of sessions that have ended.
 */
export class Locks {
  readonly store: LockStore
  readonly sessions: Sessions
  private readonly reaper: Reaper

  constructor(
    client: Pick<CassioClient, 'lease' | 'get' | 'getEntry' | 'transaction'>,
    private readonly copies: Copies,
    ports: LockPorts,
    private readonly options: LocksOptions,
  ) {
    this.store = new LockStore(client, ports)
    this.reaper = new Reaper(copies, this.store, ports, (key) => this.isWritable(key))
    const onEnd = (id: string) => this.reaper.onEnd(id)
    this.sessions = new Sessions(client, ports, { ...options, onEnd })
  }

  /** Called for each key that changes in the agent's mirrors. */
  onKey(key: string, exists: boolean): void {
    this.reaper.onKey(key, exists)
    if (!key.startsWith(SESSIONS_PREFIX)) return
    const session = parseSession(this.copies.lockValue(key))
    if (session || !exists) this.sessions.onChange(key.slice(SESSIONS_PREFIX.length), session)
  }

  get hasWritableKeys(): boolean {
    return this.options.writable.length > 0
  }

  isWritable(key: string): boolean {
    const { writable } = this.options
    return !key.startsWith(LOCKS_PREFIX) && writable.some((prefix) => key.startsWith(prefix))
  }

  /** May be called twice. */
  close(): Promise<void> {
    this.reaper.close()
    return this.sessions.close()
  }
}
