import { Sleeper, type Timers } from '@cassiopeia/env'
import { KeyMap } from '@cassiopeia/protocol'

/** After a read of a busy collection, the next read waits ("rests") this many times as long. */
const REST_FACTOR = 3
/** Limits a rest, so that clients that watch or mirror a key lag its writers by seconds at most. */
export const REST_MS_MAX = 1_000

/** One read of all elements of a large collection, which assembles them into one value. */
export interface Assembly<Result> {
  /** Waiting assemblies of one key that have the same name share one run. */
  readonly name: string
  readonly deadlineMs: number
  /** @param deadlineMs The latest deadline among the assemblies that share the run. */
  run(deadlineMs: number): Promise<Result>
  /** Whether more changes and assemblies are likely to follow. A failure counts as busy. */
  isBusy(result: Result): boolean
}

/** One run in a key's queue, which several assemblies may share. */
interface Turn<Result> {
  deadlineMs: number
  readonly result: Promise<Result>
}

interface KeyTurns<Result> {
  /** The turns that have not begun, by their assemblies' names. */
  readonly waiting: Map<string, Turn<Result>>
  /** `running` and `last` resolve when the current and the last turn end. Neither rejects. */
  running: Promise<unknown> | undefined
  last: Promise<unknown>
}

/**
 * Keeps the readers of a busy large collection from starving its writers. Without this queue, each
 * change would make every watch and mirror read all elements again (an assembly). Such a read is
 * retried after a conflict, and its last attempt blocks the key's writers.
 *
 * 1. A key has one assembly at a time.
 * 2. Waiting readers share the next assembly. It begins after they all arrived, so it is current.
 * 3. A busy key rests after each assembly. The rest counts from the end of the latest rest of any
 *    key, so that even many busy keys leave the node most of its time. A reader waits for a rest
 *    for at most half of the time until its deadline.
 */
export class AssemblyQueue<Result> {
  /** Both maps are keyed by the key's bytes as latin1. `restsUntilMs` is ordered by time. */
  private readonly keys = new KeyMap<KeyTurns<Result>>()
  private readonly restsUntilMs = new KeyMap<number>()
  private lastRestUntilMs = Number.NEGATIVE_INFINITY
  private readonly sleepers = new Set<Sleeper>()
  private closed = false

  /** @param nowMs Reads the monotonic clock. */
  constructor(
    private readonly timers: Pick<Timers, 'after'>,
    private readonly nowMs: () => number,
  ) {}

  /** Returns a promise that resolves when the key's running assembly ends, if there is one. */
  running(key: Buffer): Promise<unknown> | undefined {
    return this.keys.get(key.toString('latin1'))?.running
  }

  /** Queues an assembly and returns its result. @throws the errors of the run. */
  take(key: Buffer, assembly: Assembly<Result>): Promise<Result> {
    const keyName = key.toString('latin1')
    const turns = this.keys.get(keyName) ?? noTurns<Result>()
    this.keys.set(keyName, turns)
    const shared = turns.waiting.get(assembly.name)
    if (shared !== undefined) {
      shared.deadlineMs = Math.max(shared.deadlineMs, assembly.deadlineMs)
      return shared.result
    }
    const result = turns.last.then(() => this.run(keyName, turns, assembly))
    turns.waiting.set(assembly.name, { deadlineMs: assembly.deadlineMs, result })
    turns.last = result.catch(() => {})
    return result
  }

  /** Ends all rests and disables further ones. */
  close(): void {
    this.closed = true
    for (const sleeper of this.sleepers) sleeper.wake()
  }

  private async run(keyName: string, turns: KeyTurns<Result>, assembly: Assembly<Result>) {
    await this.rest(keyName, assembly.deadlineMs)
    const { deadlineMs } = turns.waiting.get(assembly.name)!
    turns.waiting.delete(assembly.name)
    const fromMs = this.nowMs()
    let isBusy = true
    try {
      const running = assembly.run(deadlineMs)
      turns.running = running.catch(() => {})
      const result = await running
      isBusy = assembly.isBusy(result)
      return result
    } finally {
      turns.running = undefined
      if (turns.waiting.size === 0) this.keys.delete(keyName)
      if (isBusy) this.beginRest(keyName, this.nowMs() - fromMs)
    }
  }

  private beginRest(keyName: string, tookMs: number): void {
    const nowMs = this.nowMs()
    const { restsUntilMs } = this
    for (const [each, untilMs] of restsUntilMs) {
      if (untilMs > nowMs) break
      restsUntilMs.delete(each)
    }
    const untilMs = Math.max(this.lastRestUntilMs, nowMs) + REST_FACTOR * tookMs
    this.lastRestUntilMs = Math.min(untilMs, nowMs + REST_MS_MAX)
    restsUntilMs.delete(keyName)
    restsUntilMs.set(keyName, this.lastRestUntilMs)
  }

  private async rest(keyName: string, deadlineMs: number): Promise<void> {
    const nowMs = this.nowMs()
    const untilMs = this.restsUntilMs.get(keyName) ?? nowMs
    const ms = Math.min(untilMs - nowMs, (deadlineMs - nowMs) / 2)
    if (ms < 1 || this.closed) return
    const sleeper = new Sleeper(this.timers)
    this.sleepers.add(sleeper)
    await sleeper.sleep(ms)
    this.sleepers.delete(sleeper)
  }
}

function noTurns<Result>(): KeyTurns<Result> {
  return { waiting: new Map(), running: undefined, last: Promise.resolve() }
}
