import type { Position } from './memory'
import type { Model, Timed } from './model'
import { type Call, hasActed, mayAct, type Timeline } from './timeline'

interface Prospect<State, Operation> {
  readonly needers: readonly Call<State, Operation>[]
  readonly makers: readonly Call<State, Operation>[]
}

/** Which states are still needed, and whether they can come back. */
export class Prospects<State, Operation extends Timed> {
  private readonly prospects = new Map<State, Prospect<State, Operation>>()

  constructor({ ends, unknown }: Timeline<State, Operation>, model: Model<State, Operation>) {
    const calls = [...ends, ...unknown]
    const needers = new Map<State, Call<State, Operation>[]>()
    for (const call of calls) {
      if (call.needs === undefined) continue
      const others = needers.get(call.needs)
      if (others === undefined) needers.set(call.needs, [call])
      else others.push(call)
    }
    for (const [state, of] of needers) {
      const makers = calls.filter(({ operation }) => model.mayMake?.(operation, state) ?? true)
      this.prospects.set(state, { needers: of, makers })
    }
  }

  /** Whether what must still happen needs this state, which has been left and cannot come back. */
  isLost(state: State, position: Position<State>): boolean {
    const prospect = this.prospects.get(state)
    if (prospect === undefined) return false
    const { needers, makers } = prospect
    return (
      needers.some((call) => !hasActed(position, call)) &&
      !makers.some((call) => mayAct(position, call))
    )
  }
}
