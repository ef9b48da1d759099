import type { Timer, Timers } from '@cassiopeia/env'
import { invariant, KeyMap } from '@cassiopeia/protocol'

/** The longest wait of a pop for its turn. An older command may be stuck on another key. */
const TURN_WAIT_MS_MAX = 100

/** What a blocked command competes for with the other commands of this node. */
export interface Demand {
  /** Commands compete if they wait for the same key, and have the same `line`. */
  readonly line: string
  /** The most elements that the command takes. */
  readonly count: number
}

/**
 * Wakes blocked commands, such as BLPOP, when one of their keys changes through this node. To find
 * changes made through other nodes, the commands read again from time to time.
 *
 * The command that has waited longest is served first: a command takes elements only if enough
 * remain for all older ones (`mayTake`), and its pop is queued behind theirs (`popInTurn`). It does
 * not wait for their results, so the pops of many workers still share one Paxos round.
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
  add(keys: readonly Buffer[], demand?: Demand): KeyWaiter {
    const names = keys.map((key) => key.toString('latin1'))
    const waiter = new KeyWaiter(names, demand, this.timers)
    for (const name of names) this.byKey.set(name, (this.byKey.get(name) ?? new Set()).add(waiter))
    return waiter
  }

  /**
   * Whether a command may take from a key. If not, the commands that go first are woken, since they
   * may not have noticed the elements yet.
   * @param available How many elements the key has.
   */
  mayTake(waiter: KeyWaiter, key: Buffer, available: number): boolean {
    const { count } = waiter.demand!
    const older: KeyWaiter[] = []
    let left = available
    for (const other of this.olderThan(waiter, key.toString('latin1'))) {
      // An older pop in the same queue has run before this one, and has taken its elements.
      if (waiter.queue !== undefined && other.queue === waiter.queue) continue
      older.push(other)
      left -= other.demand!.count
      if (left >= count) continue
      for (const each of older) each.wake()
      waiter.hasYielded = true
      return false
    }
    return true
  }

  /**
   * Calls `pop` once each older command for the key has ended, or has its pop in the same queue.
   * @param way How the pop is carried out. Only pops that go the same way stay in order.
   * @param pop Resolves to undefined if it has taken nothing.
   */
  async popInTurn<Result>(
    waiter: KeyWaiter,
    key: Buffer,
    way: 'change' | 'transaction' | 'move',
    pop: () => Promise<Result>,
  ): Promise<Result> {
    const name = key.toString('latin1')
    const queue = `${way} ${name}`
    const ahead = () => [...this.olderThan(waiter, name)].filter((other) => other.queue !== queue)
    let older = ahead()
    if (older.length > 0) {
      // They may not have noticed the elements yet.
      for (const other of older) other.wake()
      let timer: Timer | undefined
      const late = new Promise<boolean>((resolve) => {
        timer = this.timers.after(TURN_WAIT_MS_MAX, () => resolve(true))
      })
      while (older.length > 0 && !(await Promise.race([older.at(-1)!.nextStep(), late]))) {
        older = ahead()
      }
      timer!.cancel()
    }
    waiter.queue = queue
    const popping = pop()
    waiter.endStep()
    const result = await popping
    if (result === undefined) waiter.queue = undefined
    return result
  }

  /** Whether an older command that is not served yet competes for this one's first key. */
  hasOlder(waiter: KeyWaiter): boolean {
    return this.olderThan(waiter, waiter.names[0]!).next().done !== true
  }

  /** The older commands that compete with this one for a key, and are not served yet. */
  private *olderThan(waiter: KeyWaiter, name: string): Generator<KeyWaiter> {
    for (const other of this.byKey.get(name) ?? []) {
      if (other === waiter) return
      if (!other.isServed && other.demand?.line === waiter.demand!.line) yield other
    }
  }

  /** Wakes the next command that has yielded, for each key of a command that needs no more. */
  passTurn({ names, demand }: KeyWaiter): void {
    for (const name of demand === undefined ? [] : names) {
      for (const other of this.byKey.get(name) ?? []) {
        if (!other.hasYielded || other.hasTurn || other.demand!.line !== demand!.line) continue
        other.hasTurn = true
        other.wake()
        break
      }
    }
  }

  remove(waiter: KeyWaiter): void {
    invariant(this.clients >= 0, 'the number of blocked clients is not negative')
    for (const name of waiter.names) {
      const waiting = this.byKey.get(name)
      waiting?.delete(waiter)
      if (waiting?.size === 0) this.byKey.delete(name)
    }
    waiter.endStep()
    this.passTurn(waiter)
  }
}

export class KeyWaiter {
  /** The command's read of a stream is under way, so later commands need not wait for it. */
  isServed = false
  /** The latest attempt has left elements to older commands. */
  hasYielded = false
  /** `passTurn` has woken the command, so its next call wakes another one. */
  hasTurn = false
  /** Names the queue that holds the command's pop, while the pop is under way. */
  queue: string | undefined
  private readonly followers: (() => void)[] = []
  private hasChanged = false
  private endWait: (() => void) | undefined

  constructor(
    readonly names: readonly string[],
    readonly demand: Demand | undefined,
    private readonly timers: Timers,
  ) {}

  /** Call it before each attempt. */
  beginAttempt(): void {
    this.hasYielded = false
    this.hasTurn = false
  }

  /** Resolves when the command next queues a pop, or ends. */
  nextStep(): Promise<void> {
    return new Promise((resolve) => this.followers.push(resolve))
  }

  endStep(): void {
    for (const resolve of this.followers.splice(0)) resolve()
  }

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
