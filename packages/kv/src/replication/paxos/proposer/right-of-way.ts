import type { Timer, Timers } from '@cassiopeia/env'
import { type Step, StepKind } from '../steps/step'

/** A node that has more to do sends its next step within this many round trips, backoff included. */
const QUIET_TRIPS = 3
/** After this long, this node gets a round even if the slow one has not finished. */
const WAIT_MS_MAX = 500

interface Wait {
  readonly over: Promise<void>
  readonly untilMs: number
  readonly end: () => void
  timer?: Timer
}

/**
 * Lets a slow node finish its rounds on a key that this node changes often. A slow node leads no
 * keys, but it may still have operations from the time when it did. Without a pause, this node's
 * quick rounds would overtake each of its ballots, until those operations had timed out.
 */
export class RightOfWay {
  /** By key, as latin1. */
  private readonly waits = new Map<string, Wait>()

  constructor(
    private readonly timers: Timers,
    private readonly time: { readonly nowMs: number },
    private readonly isBusy: (key: Buffer) => boolean,
  ) {}

  /** Call it with each step of a slow node. @param tripMs The round trip to that node. */
  onStep({ kind, key }: Step, tripMs: number): void {
    if (kind !== StepKind.prepare && kind !== StepKind.accept) return
    const name = key.toString('latin1')
    const wait = this.waits.get(name) ?? (this.isBusy(key) ? this.begin(name) : undefined)
    if (wait === undefined) return
    const leftMs = Math.max(0, wait.untilMs - this.time.nowMs)
    wait.timer?.cancel()
    wait.timer = this.timers.after(Math.min(QUIET_TRIPS * tripMs, leftMs), wait.end)
  }

  /** Returns what the next round on a key must wait for, if anything. */
  whenFree(name: string): Promise<void> | undefined {
    return this.waits.get(name)?.over
  }

  close(): void {
    for (const { timer, end } of this.waits.values()) {
      timer?.cancel()
      end()
    }
  }

  private begin(name: string): Wait {
    let end!: () => void
    const over = new Promise<void>((resolve) => {
      end = () => {
        this.waits.delete(name)
        resolve()
      }
    })
    const wait = { over, end, untilMs: this.time.nowMs + WAIT_MS_MAX }
    this.waits.set(name, wait)
    return wait
  }
}
