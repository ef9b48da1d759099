import type { Timer, Timers } from '@cassiopeia/env'

export interface GatherRules {
  /** Whether the nodes that have answered are enough. */
  readonly isEnough: (seats: ReadonlyMap<number, unknown>) => boolean
  /** How long to wait for the other nodes once `isEnough` holds. */
  readonly graceMs: number
  /** How long to wait at most after the first answer. */
  readonly patienceMs: number
  /** Called for each node that fails, or that does not answer in time. */
  readonly onError: (seat: number, error: Error) => void
}

/**
 * Asks several nodes, and does not wait long for a slow node.
 * @param ask Must have its own timeout.
 * @returns the answers that came in time, by seat (a node's number in the cluster map).
 */
export function gather<Answer>(
  timers: Timers,
  seats: readonly number[],
  ask: (seat: number) => Promise<Answer>,
  { isEnough, graceMs, patienceMs, onError }: GatherRules,
): Promise<ReadonlyMap<number, Answer>> {
  return new Promise((resolve) => {
    const answers = new Map<number, Answer>()
    const open = new Set(seats)
    let patience: Timer | undefined
    let grace: Timer | undefined
    const end = (): void => {
      for (const seat of open) onError(seat, new Error('it has not answered in time'))
      open.clear()
      patience?.cancel()
      grace?.cancel()
      resolve(answers)
    }
    const onAnswer = (seat: number, answer: Answer): void => {
      if (!open.delete(seat)) return
      answers.set(seat, answer)
      patience ??= timers.after(patienceMs, end)
      if (open.size === 0) end()
      else if (grace === undefined && isEnough(answers)) grace = timers.after(graceMs, end)
    }
    const onFailure = (seat: number, error: Error): void => {
      if (!open.delete(seat)) return
      onError(seat, error)
      if (open.size === 0) end()
    }
    for (const seat of seats) {
      ask(seat).then(
        (answer) => onAnswer(seat, answer),
        (error) => onFailure(seat, error),
      )
    }
    if (seats.length === 0) end()
  })
}
