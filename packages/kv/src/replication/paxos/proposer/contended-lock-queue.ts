import type { Timer, Timers } from '@cassiopeia/env'

/** Asks for an advisory lock: the exclusive right to run Paxos rounds on some contended keys. */
export interface ContendedLockCall {
  /** Unique among all nodes. */
  readonly id: string
  /** The hashes of the keys. */
  readonly hashes: readonly number[]
  /** The request is dropped if the lock has not been granted within this time. */
  readonly waitMs: number
  /** The lock expires after this time, in case its holder is lost. */
  readonly holdMs: number
}

/** 'free': granted without a wait. 'waited': granted after a wait. 'busy': not granted. */
export type ContendedLockAnswer = 'free' | 'waited' | 'busy'

export interface ContendedLockPeer {
  take(call: ContendedLockCall): Promise<ContendedLockAnswer>
  /** Releases a lock, or withdraws the request for it. */
  end(call: Pick<ContendedLockCall, 'id'>): Promise<unknown>
}

interface Entry {
  readonly call: ContendedLockCall
  readonly isLost: () => boolean
  readonly hashes: ReadonlySet<number>
  readonly answer: (answer: ContendedLockAnswer) => void
  timer: Timer
  hasBegun: boolean
}

/** The most requests in the queue. Further callers go on without a lock. */
const ENTRIES_MAX = 4_096

/**
 * Grants the advisory locks of `contended-key-locks.ts`. A request is granted once no earlier
 * request shares a key with it. It gets all its keys together, so requests cannot deadlock.
 */
export class ContendedLockQueue implements ContendedLockPeer {
  private readonly entries = new Map<string, Entry>()
  /** The requests for each hash. The oldest is first. */
  private readonly lines = new Map<number, Entry[]>()

  constructor(private readonly timers: Timers) {}

  /**
   * @param isLost Whether the caller's node is lost. If so, its lock expires as soon as it is
   * granted. Otherwise each request of a lost datacenter would delay all others for `holdMs`.
   */
  async take(call: ContendedLockCall, isLost = () => false): Promise<ContendedLockAnswer> {
    if (this.entries.size >= ENTRIES_MAX || this.entries.has(call.id)) return 'free'
    return new Promise((answer) => {
      const timer = this.timers.after(call.waitMs, () => this.remove(call.id))
      const entry = { call, isLost, hashes: new Set(call.hashes), answer, timer, hasBegun: false }
      this.entries.set(call.id, entry)
      for (const hash of entry.hashes)
        this.lines.set(hash, [...(this.lines.get(hash) ?? []), entry])
      this.beginIfFirst(entry, 'free')
    })
  }

  async end({ id }: Pick<ContendedLockCall, 'id'>): Promise<null> {
    this.remove(id)
    return null
  }

  /** Lets all callers go on. */
  close(): void {
    for (const { timer, answer } of this.entries.values()) {
      timer.cancel()
      answer('free')
    }
    this.entries.clear()
    this.lines.clear()
  }

  private beginIfFirst(entry: Entry, answer: ContendedLockAnswer): void {
    if (entry.hasBegun) return
    for (const hash of entry.hashes) if (this.lines.get(hash)![0] !== entry) return
    entry.hasBegun = true
    entry.timer.cancel()
    const holdMs = entry.isLost() ? 0 : entry.call.holdMs
    entry.timer = this.timers.after(holdMs, () => this.remove(entry.call.id))
    entry.answer(answer)
  }

  private remove(id: string): void {
    const entry = this.entries.get(id)
    if (entry === undefined) return
    this.entries.delete(id)
    entry.timer.cancel()
    if (!entry.hasBegun) entry.answer('busy')
    const next = new Set<Entry>()
    for (const hash of entry.hashes) {
      const line = this.lines.get(hash)!.filter((other) => other !== entry)
      if (line.length === 0) this.lines.delete(hash)
      else next.add(this.lines.set(hash, line).get(hash)![0]!)
    }
    for (const first of next) this.beginIfFirst(first, 'waited')
  }
}
