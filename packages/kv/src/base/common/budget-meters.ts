import { sumOf } from '@cassiopeia/protocol'
import type { BudgetName, MemoryPlan } from './memory-plan'

/** Maps a budget to a function that returns how many bytes one part of the node holds in it. */
type Meters = Readonly<Partial<Record<BudgetName, () => number>>>

/** Measures the use of each memory budget on request. A part that is not loaded uses nothing. */
export class BudgetMeters {
  private readonly parts: Meters[] = []

  constructor(private readonly plan: MemoryPlan) {}

  /** Meters are never removed, so the measured part must last as long as the node. */
  add(meters: Meters): void {
    this.parts.push(meters)
  }

  /** Returns the bytes in use, by the budget's name. */
  read(): Record<string, number> {
    const names = Object.keys(this.plan.limits) as BudgetName[]
    return Object.fromEntries(names.map((name) => [name, this.usedBy(name)]))
  }

  usedBy(name: BudgetName): number {
    return sumOf(this.parts, (meters) => meters[name]?.() ?? 0)
  }
}
