import type { Position } from './memory'
import type { Model, Timed, Traits } from './model'

/** An operation as the search sees it. */
export interface Call<State, Operation> extends Traits<State> {
  readonly operation: Operation
  /** Its place among the ends; infinite when its outcome is unknown. */
  readonly place: number
  /** As many had ended when it began: from this place on it may have its turn. */
  readonly from: number
  /** Of known outcome: a bit that no other call has while this one lasts. */
  readonly doneBit: bigint
  /** Of unknown outcome: a bit that is set once it has acted. */
  readonly spentBit: bigint
  /** One before it that is of unknown outcome too, and would do the same. */
  readonly twin: Call<State, Operation> | undefined
}

/**
 * What real time allows. Calls of known outcome are sorted by their ends. As long as the one at `place`
 * has not had its turn, only those in `open[place]`, and unknown ones `from` there or before, had begun early
 * enough to come before it. So whatever is done beyond `place` is among `open[place]`: a few
 * bits say which, however long the history.
 */
export class Timeline<State, Operation extends Timed> {
  readonly ends: readonly Call<State, Operation>[]
  readonly open: readonly (readonly Call<State, Operation>[])[]
  /** Sorted by `from`. */
  readonly unknown: readonly Call<State, Operation>[]

  constructor(operations: readonly Operation[], model: Model<State, Operation>) {
    const calls = callsOf(operations, model)
    this.ends = calls
      .filter(({ place }) => place !== Number.POSITIVE_INFINITY)
      .sort((a, b) => a.place - b.place)
    this.unknown = calls.filter(({ place }) => place === Number.POSITIVE_INFINITY)
    this.open = openAt(this.ends)
  }
}

/** Sorted by when they began. */
function callsOf<State, Operation extends Timed>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
): Call<State, Operation>[] {
  const byBegin = operations
    .map((operation) => ({ operation, ...model.traitsOf?.(operation) }))
    .filter(({ operation: { outcome }, isRead }) => {
      return outcome !== 'failed' && !(outcome === 'unknown' && isRead)
    })
    .sort((a, b) => a.operation.begin - b.operation.begin)
  const byEnd = byBegin
    .filter(({ operation }) => operation.outcome !== 'unknown')
    .sort((a, b) => a.operation.end - b.operation.end)
  const placeOf = new Map(byEnd.map((each, place) => [each, place]))

  const slots = new Slots()
  const twins = new Map<string | undefined, Call<State, Operation>>()
  let ended = 0
  return byBegin.map((each, index) => {
    const { operation, name } = each
    // An end and a beginning at the same time are in no order: the clock was too coarse to tell.
    while (ended < byEnd.length && byEnd[ended]!.operation.end < operation.begin) ended += 1
    const isUnknown = operation.outcome === 'unknown'
    const call = {
      ...each,
      place: placeOf.get(each) ?? Number.POSITIVE_INFINITY,
      from: ended,
      doneBit: isUnknown ? 0n : 1n << BigInt(slots.take(operation)),
      spentBit: isUnknown ? 1n << BigInt(index) : 0n,
      twin: isUnknown && name !== undefined ? twins.get(name) : undefined,
    }
    if (isUnknown) twins.set(name, call)
    return call
  })
}

/** Numbers that are free again when an operation has ended: about as many as there are clients. */
class Slots {
  private readonly ends: number[] = []

  /** @param operation Begins no earlier than those before it. */
  take({ begin, end }: Timed): number {
    const free = this.ends.findIndex((last) => last < begin)
    const slot = free < 0 ? this.ends.length : free
    this.ends[slot] = end
    return slot
  }
}

function openAt<State, Operation>(
  ends: readonly Call<State, Operation>[],
): Call<State, Operation>[][] {
  const open: Call<State, Operation>[][] = ends.map(() => [])
  for (const call of ends) {
    for (let place = call.from; place <= call.place; place += 1) open[place]!.push(call)
  }
  return open
}

export function isDone(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  if (call.place < position.place) return true
  return call.from <= position.place && (position.done & call.doneBit) !== 0n
}

export function hasActed(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  return call.doneBit === 0n ? (position.spent & call.spentBit) !== 0n : isDone(position, call)
}

/** Whether it has not had its turn. */
export function mayAct(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  return !hasActed(position, call)
}
