import type { Timers } from '@cassiopeia/env'
import { invariant, KeyMap } from '@cassiopeia/protocol'

/**
 * Wakes blocked commands, such as BLPOP, when one of their keys changes through this node. To find
 * changes made through other nodes, the commands read again from time to time.
 */
export class KeyWaiters {
  /** How many clients have a blocked command, including commands that are rereading keys. */
  clients = 0
  /** The waiters of each key, oldest first. They are woken in this order. */
  private readonly byKey = new KeyMap<Set<KeyWaiter>>()

  constructor(private readonly timers: Timers) {}

  /** Whether a blocked command waits for this key. */
  has(key: Buffer): boolean {
    return this.byKey.size > 0 && this.byKey.has(key.toString('latin1'))
  }

  /** Call this when a key was changed through this node. */
  wake(key: Buffer): void {
    if (this.byKey.size === 0) return
    for (const waiter of this.byKey.get(key.toString('latin1')) ?? []) waiter.wake()
  }

  /**
   * Registers a waiter. Call this before first reading the keys, so that a change during the read
   * is not missed. Call `remove` when the command ends.
   */
  add(keys: readonly Buffer[]): KeyWaiter {
    const names = keys.map((key) => key.toString('latin1'))
    const waiter = new KeyWaiter(names, this.timers)
    for (const name of names) this.byKey.set(name, (this.byKey.get(name) ?? new Set()).add(waiter))
    return waiter
  }

  remove(waiter: KeyWaiter): void {
    invariant(this.clients >= 0, 'the number of blocked clients is not negative')
    for (const name of waiter.names) {
      const waiting = this.byKey.get(name)
      waiting?.delete(waiter)
      if (waiting?.size === 0) this.byKey.delete(name)
    }
  }
}

export class KeyWaiter {
  private hasChanged = false
  private endWait: (() => void) | undefined

  constructor(
    readonly names: readonly string[],
    private readonly timers: Timers,
  ) {}

  wake(): void {
    this.hasChanged = true
    this.endWait?.()
  }

  /**
   * Waits at most `ms` for a change. After an earlier change, it only yields to the event loop.
   * @returns whether a key was changed through this node since the last wait.
   */
  wait(ms: number): Promise<boolean> {
    invariant(this.endWait === undefined, 'a command has one wait at a time')
    return new Promise((resolve) => {
      const end = () => {
        timer.cancel()
        resolve(this.hasChanged)
        this.hasChanged = false
        this.endWait = undefined
      }
      const timer = this.timers.after(this.hasChanged ? 0 : ms, end)
      this.endWait = end
    })
  }
}
