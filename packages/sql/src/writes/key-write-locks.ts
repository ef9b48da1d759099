import { invariant } from '@cassiopeia/protocol'
import type { SqlPorts } from '../ports'
import { ownKindOf } from '../unique/own-keys'

/**
 * In-memory locks, so that only one write of a view (local SQLite copy) changes a key at a time.
 *
 * Unlocking a key wakes only the first write that waits for it. If all waiting writes woke, each
 * would run its statements again after every unlock, and n inserts with AUTOINCREMENT would cost n²
 * runs.
 */
export class KeyWriteLocks {
  private readonly taken = new Set<string>()
  /** For each key, the callbacks that wake the waiting writes, oldest first. */
  private readonly lines = new Map<string, Set<() => void>>()

  constructor(private readonly ports: SqlPorts) {}

  has(name: string): boolean {
    return this.taken.has(name)
  }

  /** Locks the keys, and returns the unlock function. Returns undefined if any key is locked. */
  take(names: readonly string[]): (() => void) | undefined {
    const { taken } = this
    if (names.some((name) => taken.has(name))) return undefined
    for (const name of names) taken.add(name)
    return () => {
      for (const name of names) invariant(taken.delete(name), 'a key is unlocked only once')
      for (const name of names) this.wakeNext(name)
    }
  }

  /**
   * Waits until no other write holds any of the keys.
   * @returns undefined if `endMs` has passed. Otherwise a function to call after the next `take`,
   * or on giving up: it wakes the next waiting write if the awaited key is still free.
   */
  async untilFree(names: readonly string[], endMs: number): Promise<(() => void) | undefined> {
    let passOn = () => {}
    for (;;) {
      const busy = names.filter((name) => this.taken.has(name))
      // Prefer to wait for an AUTOINCREMENT sequence: when the write runs again, it picks a new key
      // for its row, but needs the same sequence.
      const name = busy.find((each) => ownKindOf(each) === 'sequence') ?? busy[0]
      if (name === undefined) return passOn
      passOn()
      if (!(await this.wait(name, endMs))) return undefined
      passOn = () => this.wakeNext(name)
    }
  }

  private wait(name: string, endMs: number): Promise<boolean> {
    const { clock, timers } = this.ports
    const line = this.lines.get(name) ?? new Set()
    this.lines.set(name, line)
    return new Promise((resolve) => {
      const leave = (isWoken: boolean) => {
        timer.cancel()
        line.delete(wake)
        if (line.size === 0) this.lines.delete(name)
        resolve(isWoken)
      }
      const wake = () => leave(true)
      const timer = timers.after(Math.max(0, endMs - clock.monotonicMs()), () => leave(false))
      line.add(wake)
    })
  }

  private wakeNext(name: string): void {
    const [wake] = this.taken.has(name) ? [] : (this.lines.get(name) ?? [])
    wake?.()
  }
}
