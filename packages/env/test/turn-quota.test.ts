import type { Timers } from '../src'
import { TurnQuota } from '../src/turn-quota'

/** Adds jobs 0, 1, … in one turn, withdraws some, and returns the jobs that each turn runs. */
function turnsOf(jobs: number, withdrawn: number[] = []): number[][] {
  const due: (() => void)[] = []
  const timers = { soon: (work: () => void) => due.push(work) } as unknown as Timers
  const quota = new TurnQuota(timers, 2, 4)
  const turns: number[][] = [[]]
  const cancels = Array.from({ length: jobs }, (_, job) => quota.add(() => turns.at(-1)!.push(job)))
  for (const job of withdrawn) cancels[job]!()
  for (const work of due) {
    turns.push([])
    work()
  }
  return turns.filter((turn) => turn.length > 0)
}

test('turn quota: a burst: each turn runs its quota, in order', () => {
  expect(turnsOf(5)).toEqual([[0, 1], [2, 3], [4]])
})

test('turn quota: a waiting job is withdrawn: it never runs', () => {
  expect(turnsOf(5, [2]).flat()).toEqual([0, 1, 3, 4])
})

test('turn quota: too many wait: the oldest run beyond the quota', () => {
  expect(turnsOf(8)[0]).toEqual([0, 1, 2, 3])
})
