import type { Tuning } from '../ports/tuning'
import { KeyedRandom, type Seed } from './keyed-random'

/**
 * How a simulation sets the thresholds and shortcuts of `Ports.tuning`:
 * - 'drawn': they are drawn at random from the seed.
 * - An object with `drawnAtLeast`: they are drawn too, but the thresholds named there get at least
 *   the given values. The thresholds in `except` take their values from there instead.
 * - Otherwise: values for some thresholds, and `false` for the shortcuts that are off.
 */
export type TuningChoice =
  | 'drawn'
  | { readonly drawnAtLeast: Thresholds; readonly except?: Thresholds }
  | GivenTuning
type Thresholds = Readonly<Record<string, number>>
type GivenTuning = Readonly<Record<string, number | false>>

/** The chance that a threshold is lowered, and that a lowered one is set to its minimum. */
const LOWERED_SHARE = 0.5
const MINIMUM_SHARE = 0.4
/** The chance that a shortcut is off in all processes, and the chance that it varies by process. */
const OFF_SHARE = 0.25
const MIXED_SHARE = 0.15

/** Implements `Ports.tuning` for all processes. A draw depends only on the seed and the name. */
export class SimTuning {
  /** By name, the thresholds that were changed and the shortcuts that were off in any process. */
  readonly changed = new Map<string, number | false>()
  /** The values that the test has chosen. Undefined if the seed decides. */
  private readonly given: GivenTuning | undefined
  private readonly minimums: Thresholds = {}
  private readonly exceptions: Thresholds = {}

  constructor(
    private readonly seed: Seed,
    choice: TuningChoice,
  ) {
    if (choice === 'drawn') return
    if (typeof choice.drawnAtLeast === 'object') {
      this.minimums = choice.drawnAtLeast
      if (typeof choice.except === 'object') this.exceptions = choice.except
    } else this.given = choice as GivenTuning
  }

  of(process: string): Tuning {
    return {
      threshold: (name, usual, min) => {
        const value = Math.max(
          this.exceptions[name] ?? this.threshold(name, usual, min),
          this.minimums[name] ?? Number.NEGATIVE_INFINITY,
        )
        if (value !== usual) this.changed.set(name, value)
        return value
      },
      uses: (shortcut) => {
        const isUsed = this.uses(shortcut, process)
        if (!isUsed) this.changed.set(shortcut, false)
        return isUsed
      },
    }
  }

  private threshold(name: string, usual: number, min: number): number {
    if (this.given !== undefined) {
      const given = this.given[name]
      return typeof given === 'number' ? given : usual
    }
    const random = new KeyedRandom(this.seed, 'threshold', name)
    if (!random.chance(LOWERED_SHARE)) return usual
    if (random.chance(MINIMUM_SHARE)) return min
    // Each order of magnitude is equally likely.
    return min + Math.floor((usual - min + 1) ** random.unit()) - 1
  }

  private uses(shortcut: string, process: string): boolean {
    if (this.given !== undefined) return this.given[shortcut] !== false
    const draw = new KeyedRandom(this.seed, 'shortcut', shortcut).unit()
    if (draw < OFF_SHARE) return false
    if (draw >= OFF_SHARE + MIXED_SHARE) return true
    return new KeyedRandom(this.seed, `shortcut:${shortcut}`, process).chance(0.5)
  }
}
