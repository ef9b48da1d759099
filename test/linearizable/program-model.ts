import { KeyModel, type Value } from './key-model'
import { formatKeyOperation, formatValue, type KeyOperation } from './key-operation'
import type { Model, Traits } from './model'
import { isAnswered, keepsOrder } from './program-order'

/** A program's call on one key. A call on several keys has one of these for each. */
export type ProgramCall = KeyOperation & {
  /** The method or command, for reports. */
  readonly method: string
  /** Absent for the calls that need a majority: those at QUORUM or SERIAL, and atomic ones. */
  readonly level?: 'ONE' | 'ALL'
  /** A read at SERIAL. */
  readonly isSerial?: boolean
  readonly isTransaction?: boolean
  /** The program aborted the call, gave it a tiny timeout, or closed its connection. */
  readonly isAbandoned?: boolean
  readonly error?: string
}

export interface ProgramRules {
  /** Which of a client's calls must precede its later ones. */
  readonly ordered: 'all' | 'answered' | 'none'
}

interface State {
  readonly value: Value
  /** The bits of the answered calls that have had their turn. */
  readonly done: bigint
}

/** A call's place among the calls of its client. Real time needs no bits: the search keeps it. */
interface Rank {
  /** 0 if no other call depends on this one. */
  bit: bigint
  /** The answered calls that this one must follow. */
  follows: bigint
  /** The successful writes that this one, if its outcome is unknown, must precede. */
  precedes: bigint
}

/** A `KeyModel` that also keeps the order of each client's calls. */
export class ProgramModel implements Model<State, ProgramCall> {
  readonly initial: State
  private readonly key = new KeyModel([], { isLiteral: true })
  private readonly ranks = new Map<ProgramCall, Rank>()
  private readonly states = new Map<string, State>()

  /** @param calls All calls on one key, in the order in which they were made. */
  constructor(calls: readonly ProgramCall[], { ordered }: ProgramRules) {
    let bits = 0n
    const bitOf = (rank: Rank) => (rank.bit ||= 1n << bits++)
    for (const later of calls) {
      const rank = { bit: 0n, follows: 0n, precedes: 0n }
      const isWritten = later.outcome === 'ok' && later.verb !== 'read'
      for (const [earlier, before] of this.ranks) {
        if (ordered === 'none' || !keepsOrder(earlier, later)) continue
        if (isAnswered(earlier) && earlier.end >= later.begin) rank.follows |= bitOf(before)
        if (earlier.outcome === 'unknown' && isWritten && ordered === 'all') {
          before.precedes |= bitOf(rank)
        }
      }
      this.ranks.set(later, rank)
    }
    this.initial = this.intern({ value: null, done: 0n })
  }

  apply({ value, done }: State, call: ProgramCall): readonly State[] {
    const { bit, follows, precedes } = this.ranks.get(call)!
    if ((done & follows) !== follows || (done & precedes) !== 0n) return []
    return this.key.apply(value, call).map((next) => this.intern({ value: next, done: done | bit }))
  }

  traitsOf(call: ProgramCall): Traits<State> {
    // A read or refusal only lets the client's later calls go on, so it can be taken early.
    const isRead = call.verb === 'read' || call.outcome === 'refused'
    if (call.verb !== 'increment' || call.outcome !== 'unknown') return { isRead }
    // Unknown increments between the same answered calls are interchangeable.
    const { follows, precedes } = this.ranks.get(call)!
    return { isRead, name: [follows, precedes, call.by].join() }
  }

  formatOperation(call: ProgramCall): string {
    return formatProgramCall(call)
  }

  formatState({ value }: State): string {
    return formatValue(value)
  }

  /** The search compares states by identity. */
  private intern(state: State): State {
    const name = `${state.value} ${state.done}`
    if (!this.states.has(name)) this.states.set(name, state)
    return this.states.get(name)!
  }
}

export function formatProgramCall(call: ProgramCall): string {
  const [begin, end] = [Number(call.begin.toFixed(2)), Number(call.end.toFixed(2))]
  const level = call.level === undefined ? '' : ` at ${call.level}`
  const failure = call.error === undefined ? '' : `; at ${end} ${call.error}`
  return `${formatKeyOperation({ ...call, begin, end })} (${call.method}${level}${failure})`
}
