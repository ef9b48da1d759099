/** Where the search stands: which calls have had their turn, and the state after them. */
export interface Position<State> {
  readonly state: State
  /** All calls before this place of the timeline's ends are done. */
  readonly place: number
  /** Bits of those that are done and end later. */
  readonly done: bigint
  /** Bits of those of unknown outcome that have acted. */
  readonly spent: bigint
}

/** Lowe's memory: what was tried from a position need not be tried from there again. */
export class Memory<State> {
  private readonly numberOf = new Map<State, number>()
  private readonly spentAt = new Map<string, bigint[]>()

  /**
   * @returns False when this position was known, or one like it that had spent less: whatever can follow
   * here can follow there too.
   */
  add({ state, place, done, spent }: Position<State>): boolean {
    const number = this.numberOf.get(state) ?? this.numberOf.size
    this.numberOf.set(state, number)
    const key = `${place} ${done} ${number}`
    const known = this.spentAt.get(key)
    if (known === undefined) {
      this.spentAt.set(key, [spent])
      return true
    }
    if (known.some((less) => isWithin(less, spent))) return false
    known.push(spent)
    return true
  }
}

export function isWithin(less: bigint, more: bigint): boolean {
  return (less & ~more) === 0n
}
