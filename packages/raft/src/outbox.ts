import { invariant } from './invariant'

/** How many effects may wait for the disk. Further messages are dropped, as a network may do. */
const HELD_MAX = 1_000

/**
 * Holds effects back, in their order, until the state that they are based on is saved. Answers to
 * `RequestVote` and `AppendEntries` are promises to remember (§5). The leader's own vote and log
 * entries do not count before they are saved either.
 */
export class Outbox<Effect> {
  private held: { readonly effect: Effect; readonly after: number }[] = []

  /** @param durable The number of the last saved state. */
  constructor(private durable: number) {}

  /**
   * @param after The number of the state that must be saved first.
   * @param droppable Whether the effect may be lost.
   */
  hold(effect: Effect, after: number, droppable: boolean): void {
    invariant(after >= (this.held.at(-1)?.after ?? 0), 'effects wait in the order of their states')
    if (droppable && this.held.length >= HELD_MAX) return
    this.held.push({ effect, after })
  }

  /** Drops everything that waits. */
  clear(): void {
    this.held = []
  }

  saved(number: number): void {
    this.durable = Math.max(this.durable, number)
  }

  /** The next effect that need not wait. */
  take(): Effect | undefined {
    if (this.held.length === 0 || this.held[0]!.after > this.durable) return undefined
    return this.held.shift()!.effect
  }
}
