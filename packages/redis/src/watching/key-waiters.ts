import type { Timers } from '@cassiopeia/env'
import { invariant, KeyMap } from '@cassiopeia/protocol'

/** What a blocked command competes for with the other commands of this node. */
export interface Demand {
  /** Commands compete if they wait for the same key, and have the same `line`. */
  readonly line: string
  /** The most elements that the command takes. */
  readonly count: number
}

/** Pops of a key stay in order only if they are carried out in the same way. */
interface Queue {
  readonly way: 'change' | 'transaction' | 'move'
  readonly name: string
}

/** A command has queued its pop, has found nothing in an attempt, or has ended. */
type Step = 'queued' | 'failed' | 'ended'

function isSameQueue(a: Queue | undefined, b: Queue | undefined): boolean {
  return a !== undefined && a.way === b?.way && a.name === b.name
}

/**
 * Wakes blocked commands, such as BLPOP, when one of their keys changes through this node. To find
 * changes made through other nodes, the commands read again from time to time.
 *
 * The command that has waited longest is served first: a command takes elements only if enough
 * remain for all older ones (`mayTake`), and its pop is queued behind theirs (`popInTurn`). It does
 * not wait for their results, so the pops of many workers still share one Paxos round. A command
 * waits only for older ones, and only while they make an attempt, so no wait is endless.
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
    const name = key.toString('latin1')
    const { queue, demand } = waiter
    const older: KeyWaiter[] = []
    let left = available
    for (const other of this.olderThan(waiter, name)) {
      // An older pop in the same queue has run before this one.
      if (other.hasTaken && isSameQueue(other.queue, queue)) continue
      older.push(other)
      left -= other.demand!.count
      // The pop itself would take the first elements, which belong to the older command.
      if (left >= demand!.count && queue?.name !== name) continue
      for (const each of older) each.wake()
      waiter.hasYielded = true
      return false
    }
    waiter.hasTaken = queue !== undefined
    return true
  }

  /**
   * Calls `pop` once each older command for the key has ended, or has its pop in the same queue.
   * @param pop Resolves to undefined if it has taken nothing.
   * @returns undefined also if an older command's attempt has failed. The key may be empty by now,
   *   so the command is woken to read it again.
   */
  async popInTurn<Result>(
    waiter: KeyWaiter,
    key: Buffer,
    way: Queue['way'],
    pop: () => Promise<Result>,
  ): Promise<Result | undefined> {
    const queue = { way, name: key.toString('latin1') }
    const ahead = () =>
      [...this.olderThan(waiter, queue.name)].filter((other) => !isSameQueue(other.queue, queue))
    let older = ahead()
    // They may not have noticed the elements yet.
    for (const other of older) other.wake()
    for (; older.length > 0; older = ahead()) {
      if ((await older.at(-1)!.nextStep()) !== 'failed') continue
      waiter.hasYielded = true
      waiter.wake()
      return undefined
    }
    waiter.queue = queue
    const popping = pop()
    waiter.endStep('queued')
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
    waiter.endStep('ended')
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
  /** The queue that holds the command's pop, while the pop is under way. */
  queue: Queue | undefined
  /** The latest run of that pop has taken elements. */
  hasTaken = false
  private readonly followers: ((step: Step) => void)[] = []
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

  nextStep(): Promise<Step> {
    return new Promise((resolve) => this.followers.push(resolve))
  }

  endStep(step: Step): void {
    for (const resolve of this.followers.splice(0)) resolve(step)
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
    this.endStep('failed')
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
