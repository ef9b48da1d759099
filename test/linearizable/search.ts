import { isWithin, Memory, type Position } from './memory'
import type { Model, Timed } from './model'
import { Prospects } from './prospects'
import { type Call, isDone, mayAct, Timeline } from './timeline'

/** Some 10 s of a processor. */
export const STEPS_MAX = 1_000_000

/** One operation of an order, and the state after it. */
export interface Turn<State, Operation> {
  readonly operation: Operation
  readonly state: State
}

export interface Found<State, Operation> {
  /** 'undecided': the steps were used up. It must not count as passed. */
  readonly verdict: 'linearizable' | 'broken' | 'undecided'
  /** How often an operation was tried on a state. */
  readonly steps: number
  /** One that explains all answers; else the longest found. */
  readonly order: readonly Turn<State, Operation>[]
  /** What real time lets come next, and the state does not. */
  readonly stuck: readonly Operation[]
}

/** A position, and how it was reached. */
interface Node<State, Operation> extends Position<State> {
  readonly before: Node<State, Operation> | undefined
  readonly call: Call<State, Operation> | undefined
  /** Calls of known outcome that are done. */
  readonly count: number
}

/**
 * Looks for an order of the operations that respects real time and in which each answer follows from the
 * state: Wing and Gong's search, with Lowe's memory of (operations done, state). Instead of lifting calls
 * out of a linked list it keeps a place in a `Timeline`, which makes positions small and unchangeable.
 *
 * Three rules keep operations of unknown outcome, which stay possible for ever, from multiplying the
 * positions: they come last, only the first of several equal ones is tried, and none is taken that the
 * next operation makes needless.
 *
 * @see Lowe, "Testing for linearizability", 2017, doi:10.1002/cpe.3928.
 */
export function findOrder<State, Operation extends Timed>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  stepsMax = STEPS_MAX,
): Found<State, Operation> {
  return new Search(new Timeline(operations, model), model).run(stepsMax)
}

class Search<State, Operation extends Timed> {
  private readonly memory = new Memory<State>()
  private readonly prospects: Prospects<State, Operation>
  private steps = 0

  constructor(
    private readonly timeline: Timeline<State, Operation>,
    private readonly model: Model<State, Operation>,
  ) {
    this.prospects = new Prospects(timeline, model)
  }

  run(stepsMax: number): Found<State, Operation> {
    const { initial: state } = this.model
    const start = { state, place: 0, done: 0n, spent: 0n, count: 0 }
    let longest = this.withReads({ ...start, before: undefined, call: undefined })
    const path = [this.after(longest)]
    while (longest.count < this.timeline.ends.length) {
      if (this.steps >= stepsMax) return this.found('undecided', longest)
      const next = path.at(-1)!.next()
      if (next.done) {
        path.pop()
        if (path.length === 0) return this.found('broken', longest)
        continue
      }
      const node = this.withReads(next.value)
      if (!this.memory.add(node)) continue
      if (node.count > longest.count) longest = node
      path.push(this.after(node))
    }
    return this.found('linearizable', longest)
  }

  /** All that can come next, the likeliest first. */
  private *after(node: Node<State, Operation>): Generator<Node<State, Operation>, void> {
    const { open, unknown } = this.timeline
    for (const call of open[node.place] ?? []) {
      if (!isDone(node, call)) yield* this.needed(node, call)
    }
    for (const call of unknown) {
      if (call.from > node.place) return
      if (!mayAct(node, call) || (call.twin !== undefined && mayAct(node, call.twin))) continue
      yield* this.needed(node, call)
    }
  }

  /** Reads that fit are taken at once and for good: no order can gain from their coming later. */
  private withReads(start: Node<State, Operation>): Node<State, Operation> {
    let node = start
    for (;;) {
      const next = this.takeRead(node)
      if (next === undefined) return node
      node = next
    }
  }

  private takeRead(node: Node<State, Operation>): Node<State, Operation> | undefined {
    for (const call of this.timeline.open[node.place] ?? []) {
      if (!call.isRead || isDone(node, call)) continue
      const [next] = this.take(node, call)
      if (next !== undefined) return next
    }
    return undefined
  }

  /**
   * Takes a call, unless the one before it was not obliged to act and made no difference to this one: the
   * same is then found without it.
   */
  private needed(
    node: Node<State, Operation>,
    call: Call<State, Operation>,
  ): readonly Node<State, Operation>[] {
    const next = this.take(node, call)
    const { before } = node
    if (next.length === 0 || before === undefined || before.count < node.count) return next
    if (!mayAct(before, call)) return next
    const without = this.take(before, call)
    return next.filter(
      ({ state, spent }) =>
        !without.some((other) => other.state === state && isWithin(other.spent, spent)),
    )
  }

  private take(
    node: Node<State, Operation>,
    call: Call<State, Operation>,
  ): Node<State, Operation>[] {
    this.steps += 1
    const states = this.model.apply(node.state, call.operation)
    if (states.length === 0) return []
    const { ends } = this.timeline
    const spent = node.spent | call.spentBit
    const count = node.count + (call.doneBit === 0n ? 0 : 1)
    let { place } = node
    let done = node.done | call.doneBit
    // Bits are given to later calls once a call has ended.
    for (; place < ends.length && (done & ends[place]!.doneBit) !== 0n; place += 1) {
      done &= ~ends[place]!.doneBit
    }
    return states
      .map((state) => ({ state, place, done, spent, count, before: node, call }))
      .filter((next) => next.state === node.state || !this.prospects.isLost(node.state, next))
  }

  private found(
    verdict: Found<State, Operation>['verdict'],
    last: Node<State, Operation>,
  ): Found<State, Operation> {
    const order: Turn<State, Operation>[] = []
    for (let node = last; node.call !== undefined; node = node.before!) {
      order.push({ operation: node.call.operation, state: node.state })
    }
    const stuck = (this.timeline.open[last.place] ?? []).filter(
      (call) => !isDone(last, call) && this.model.apply(last.state, call.operation).length === 0,
    )
    return {
      verdict,
      steps: this.steps,
      order: order.reverse(),
      stuck: stuck.map(({ operation }) => operation),
    }
  }
}
