import type { Timer, Timers } from '@cassiopeia/env'
import { KeyMap } from '@cassiopeia/protocol'

/** A pause ends after this time unless it is renewed, because its reader may have died. */
export const PAUSE_MS = 2_000

export interface PauseStep {
  /** Random, and the same in all steps of one pause. */
  readonly id: string
  readonly step: 'begin' | 'renew' | 'end'
}

interface Paused {
  /** By the ids of the pauses. */
  readonly timers: Map<string, Timer>
  onEnd?: () => void
}

/**
 * The CQL partitions whose changes wait at this leader for a `LongRead`. A pause only keeps the
 * reader from starving. The reader does not rely on it, and checks the header itself.
 */
export class Pauses {
  /** By the header's key as latin1. */
  private readonly paused = new KeyMap<Paused>()

  constructor(private readonly timers: Timers) {}

  apply(name: string, { id, step }: PauseStep): void {
    const paused: Paused = this.paused.get(name) ?? { timers: new Map() }
    const { timers } = paused
    if (step !== 'begin' && !timers.has(id)) return
    timers.get(id)?.cancel()
    if (step === 'end') timers.delete(id)
    else
      timers.set(
        id,
        this.timers.after(PAUSE_MS, () => this.apply(name, { id, step: 'end' })),
      )
    if (timers.size > 0) this.paused.set(name, paused)
    else {
      this.paused.delete(name)
      paused.onEnd?.()
    }
  }

  /** Resolves once the CQL partition has no pauses. Only one caller may wait for each. */
  endOf(name: string): Promise<void> | undefined {
    const paused = this.paused.get(name)
    if (paused === undefined) return undefined
    return new Promise((resolve) => {
      paused.onEnd = resolve
    })
  }

  close(): void {
    for (const [name, { timers }] of [...this.paused]) {
      for (const id of timers.keys()) this.apply(name, { id, step: 'end' })
    }
  }
}
