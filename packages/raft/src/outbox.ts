import { invariant } from './invariant'

/** How many effects may wait for the disk. Further messages are dropped, which Raft tolerates. */
const HELD_MAX = 1_000

/**
 * Holds effects back, in order, until the state that they depend on is durable. An answer to
 * `RequestVote` or `AppendEntries` is a promise that must survive a crash (§5). A node's own vote
 * and log entries do not count before they are saved either.
 */
export class Outbox<Effect> {
  private held: { readonly effect: Effect; readonly after: number }[] = []

  /** @param durable The number of the last durable state (`State.saves`). */
  constructor(private durable: number) {}

  /** Queues an effect until state number `after` is durable. If `droppable`, it may be lost. */
  hold(effect: Effect, after: number, droppable: boolean): void {
    invariant(after >= (this.held.at(-1)?.after ?? 0), 'effects wait in the order of their states')
    if (droppable && this.held.length >= HELD_MAX) return
    this.held.push({ effect, after })
  }

  clear(): void {
    this.held = []
  }

  saved(number: number): void {
    this.durable = Math.max(this.durable, number)
  }

  /** Removes and returns the next effect, if the state that it waits for is durable. */
  take(): Effect | undefined {
    if (this.held.length === 0 || this.held[0]!.after > this.durable) return undefined
    return this.held.shift()!.effect
  }
}
