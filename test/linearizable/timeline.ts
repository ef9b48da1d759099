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
  /** Set once it has done what it need not do: of unknown outcome, or again. */
  readonly spentBit: bigint
  /** Set for good once a call of unknown outcome has acted, if the model has `applyAgain`. */
  readonly actedBit: bigint
  /** It must not act (again) while one of these is set. */
  readonly barredBy: bigint
  /** Bars those that had ended before this one began: they cannot act after it. */
  readonly bars: bigint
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
  /** Those that may act again at some time while this place has not had its turn. */
  readonly again: readonly (readonly Call<State, Operation>[])[]
  /** The spent bits of all that may act again. */
  readonly againBits: bigint
  /** Bits from here on say for good which calls have ended. */
  readonly endedShift: bigint

  constructor(operations: readonly Operation[], model: Model<State, Operation>) {
    const calls = callsOf(operations, model)
    this.ends = calls
      .filter(({ place }) => place !== Number.POSITIVE_INFINITY)
      .sort((a, b) => a.place - b.place)
    this.unknown = calls.filter(({ place }) => place === Number.POSITIVE_INFINITY)
    this.open = openAt(this.ends)
    this.again = againAt(this.ends, this.open)
    this.againBits = calls
      .filter(({ mayActAgain }) => mayActAgain)
      .reduce((bits, { spentBit }) => bits | spentBit, 0n)
    this.endedShift = BigInt(calls.length)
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
  const endedShift = BigInt(byBegin.length)
  let ended = 0
  let bars = 0n
  return byBegin.map((each, index) => {
    const { operation, mayActAgain = false, name } = each
    // An end and a beginning at the same time are in no order: the clock was too coarse to tell.
    for (; ended < byEnd.length && byEnd[ended]!.operation.end < operation.begin; ended += 1) {
      const before = byEnd[ended]!
      if (before.mayActAgain) bars |= 1n << (endedShift + BigInt(byBegin.indexOf(before)))
    }
    const isUnknown = operation.outcome === 'unknown'
    const spentBit = isUnknown || mayActAgain ? 1n << BigInt(index) : 0n
    const call = {
      ...each,
      place: placeOf.get(each) ?? Number.POSITIVE_INFINITY,
      from: ended,
      doneBit: isUnknown ? 0n : 1n << BigInt(slots.take(operation)),
      spentBit,
      actedBit: isUnknown && mayActAgain && model.applyAgain ? spentBit << (2n * endedShift) : 0n,
      barredBy: isUnknown ? spentBit : spentBit | (spentBit << endedShift),
      bars,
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

function againAt<State, Operation extends Timed>(
  ends: readonly Call<State, Operation>[],
  open: readonly (readonly Call<State, Operation>[])[],
): Call<State, Operation>[][] {
  let latestBegin = Number.NEGATIVE_INFINITY
  return ends.map(({ operation }, place) => {
    const calls = open[place]!.filter(({ mayActAgain }) => mayActAgain)
    // Those that have ended can still act before whatever began earlier, if all that is done did.
    for (let at = place - 1; at >= 0 && ends[at]!.operation.end >= latestBegin; at -= 1) {
      if (ends[at]!.mayActAgain) calls.push(ends[at]!)
    }
    latestBegin = Math.max(latestBegin, operation.begin)
    return calls
  })
}

export function isDone(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  if (call.place < position.place) return true
  return call.from <= position.place && (position.done & call.doneBit) !== 0n
}

export function hasActed(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  return call.doneBit === 0n ? (position.spent & call.spentBit) !== 0n : isDone(position, call)
}

/** Whether it has not had its turn, or need not but can act (again). */
export function mayAct(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  const isWaiting = call.doneBit !== 0n && !isDone(position, call)
  return isWaiting || (call.barredBy !== 0n && (position.spent & call.barredBy) === 0n)
}

/** The same for any time from now on. */
export function mayStillAct(position: Position<unknown>, call: Call<unknown, unknown>): boolean {
  const barredForGood = call.barredBy & ~call.spentBit
  return (
    mayAct(position, call) || (call.mayActAgain === true && (position.spent & barredForGood) === 0n)
  )
}
