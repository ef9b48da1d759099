import type { Simulation } from '@cassiopeia/env'

/** test/sim/README.md explains each rule. */
export type Rule =
  | 'unhealthy'
  | 'silent'
  | 'serves-less'
  | 'circle'
  | 'old-value'
  | 'resurrection'
  | 'phantom'
  | 'invariant'

/** What has happened in a run, and the first rule that it broke. */
export class Report {
  readonly story: string[] = []
  broken: Rule | undefined
  /** The commands that the operator has typed, without their arguments. */
  readonly followed: string[] = []

  constructor(private readonly simulation: Simulation) {}

  note(text: string): void {
    if (this.broken) return
    this.story.push(`${(this.simulation.nowMs / 1_000).toFixed(1)} s: ${text}`)
  }

  fail(rule: Rule, text: string): void {
    this.note(`${rule}: ${text}`)
    this.broken ??= rule
  }
}
