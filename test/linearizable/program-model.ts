import { KeyModel, type Value } from './key-model'
import { formatKeyOperation, formatValue, type KeyOperation } from './key-operation'
import type { Model, Traits } from './model'

/** A program's call on one key. A call on several keys has one of these for each. */
export type ProgramCall = KeyOperation & {
  /** The method or command, for reports. */
  readonly method: string
  /** A transaction or `update`: the client's later calls may overtake it. */
  readonly mayBeOvertaken?: boolean
  /** The program aborted the call, gave it a tiny timeout, or closed its connection. */
  readonly isAbandoned?: boolean
  readonly error?: string
}

export interface ProgramRules {
  /** Which of a client's writes must precede its later ones. */
  readonly ordered: 'all' | 'answered' | 'none'
}

interface State {
  readonly value: Value
  /** By client: how many of its answered writes have had their turn. */
  readonly turns: readonly number[]
  /** By client: the highest index of a successful write that has had its turn. */
  readonly latest: readonly number[]
}

interface Rank {
  /** The client's position in the lists of a `State`. */
  readonly slot: number
  readonly index: number
  /** The number of the client's answered writes that this call must follow. */
  readonly turn: number
  /** The index of the client's last successful write before this call. */
  readonly previous: number
}

/** A `KeyModel` that also keeps the order of each client's calls. */
export class ProgramModel implements Model<State, ProgramCall> {
  readonly initial: State
  private readonly key = new KeyModel([], { isLiteral: true })
  private readonly ranks = new Map<ProgramCall, Rank>()
  private readonly states = new Map<string, State>()

  /** @param calls All calls on one key, in the order in which they were made. */
  constructor(
    calls: readonly ProgramCall[],
    private readonly rules: ProgramRules,
  ) {
    const clients = [...new Set(calls.map(({ client }) => client))]
    const zeros = clients.map(() => 0)
    const turns = [...zeros]
    const previous = zeros.map(() => -1)
    for (const [index, call] of calls.entries()) {
      const slot = clients.indexOf(call.client)
      const turn = turns[slot]!
      this.ranks.set(call, { slot, index, turn, previous: previous[slot]! })
      if (call.outcome === 'ok' && call.verb !== 'read') previous[slot] = index
      if (holdsLaterCalls(call)) turns[slot] = turn + 1
    }
    this.initial = this.intern({ value: null, turns: zeros, latest: zeros })
  }

  apply(state: State, call: ProgramCall): readonly State[] {
    const { slot, index, turn } = this.ranks.get(call)!
    if (this.rules.ordered !== 'none' && state.turns[slot]! < turn) return []
    if (this.isOvertaken(state, call)) return []
    const [value] = this.key.apply(state.value, call)
    if (value === undefined) return []
    if (call.verb === 'read') return [state]
    const [turns, latest] = [[...state.turns], [...state.latest]]
    if (holdsLaterCalls(call)) turns[slot] = turns[slot]! + 1
    if (call.outcome === 'ok') latest[slot] = Math.max(latest[slot]!, index)
    return [this.intern({ value, turns, latest })]
  }

  traitsOf(call: ProgramCall): Traits<State> {
    // A refusal only lets the client's later calls go on, so it can be taken as early as a read.
    const isRead = call.verb === 'read' || call.outcome === 'refused'
    if (call.verb !== 'increment' || call.outcome !== 'unknown') return { isRead }
    // A client's unknown increments between the same answered writes are interchangeable.
    const { slot, turn, previous } = this.ranks.get(call)!
    return { isRead, name: [slot, turn, previous, call.mayBeOvertaken, call.by].join() }
  }

  formatOperation(call: ProgramCall): string {
    return formatProgramCall(call)
  }

  formatState({ value }: State): string {
    return formatValue(value)
  }

  /** Whether a later write of the same client has taken effect, which this one must precede. */
  private isOvertaken({ latest }: State, call: ProgramCall): boolean {
    const { ordered } = this.rules
    if (ordered === 'none' || call.verb === 'read' || call.mayBeOvertaken) return false
    const { slot, index } = this.ranks.get(call)!
    return latest[slot]! > index && (ordered === 'all' || call.outcome !== 'unknown')
  }

  /** The search compares states by identity. */
  private intern(state: State): State {
    const name = `${state.value} ${state.turns} ${state.latest}`
    if (!this.states.has(name)) this.states.set(name, state)
    return this.states.get(name)!
  }
}

function holdsLaterCalls({ verb, outcome, mayBeOvertaken }: ProgramCall): boolean {
  return verb !== 'read' && !mayBeOvertaken && (outcome === 'ok' || outcome === 'refused')
}

export function formatProgramCall(call: ProgramCall): string {
  const [begin, end] = [Number(call.begin.toFixed(2)), Number(call.end.toFixed(2))]
  const failure = call.error === undefined ? '' : `; at ${end} ${call.error}`
  return `${formatKeyOperation({ ...call, begin, end })} (${call.method}${failure})`
}
