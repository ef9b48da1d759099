/** What the search must know of an operation; all else is the model's. */
export interface Timed {
  /** Of one clock, or places in one order of events. */
  readonly begin: number
  /** Not looked at when the outcome is unknown: such an operation may still take effect later. */
  readonly end: number
  /**
   * 'ok', 'refused': it took effect, or was turned down, at one moment between `begin` and `end`.
   * 'failed': certainly no effect. 'unknown': an effect at any time from `begin` on, or never.
   */
  readonly outcome: 'ok' | 'refused' | 'failed' | 'unknown'
}

/** What makes the search shorter for one operation. */
export interface Traits<State> {
  /** It leaves every state as it is. */
  readonly isRead?: boolean
  /** It must have taken effect, whatever its outcome, and can have done so in this state only. */
  readonly needs?: State | undefined
  /** Operations of one name do the same to every state. */
  readonly name?: string
}

/** What is right when operations happen one after the other. */
export interface Model<State, Operation> {
  /** States are equal when `===` says so: strings, numbers, null. */
  readonly initial: State
  /** All states that may follow when the operation happens here with its answer; none: it cannot. */
  apply(state: State, operation: Operation): readonly State[]
  traitsOf?(operation: Operation): Traits<State>
  /** False only if the operation can never lead to this state from another. */
  mayMake?(operation: Operation, state: State): boolean
  /** For people. */
  formatOperation?(operation: Operation): string
  formatState?(state: State): string
}
