import { quorum } from '@cassiopeia/protocol'
import { comparisonSet } from '../../../src/replication/streaming/comparison-set'

const OWN = 9

function rowOf(holders: readonly number[], leaver: number, joiner = OWN) {
  const factor = holders.length
  const next = factor + (joiner < 0 ? 0 : 1) - (leaver < 0 ? 0 : 1)
  const move = { stage: 'joining', joiner, leaver, factor: next } as const
  return { holders, factor, move }
}

const everybody = () => true
const nobody = () => false

test('comparison set: all replicas answer: the leaver, and no more than are needed', () => {
  expect(comparisonSet(rowOf([0, 1, 2], 2), OWN, everybody, nobody, everybody)).toEqual([2, 0])
})

test('comparison set: the leaver is down: no comparison until it is given up', () => {
  const isUsable = (seat: number) => seat !== 2
  expect(comparisonSet(rowOf([0, 1, 2], 2), OWN, isUsable, nobody, everybody)).toBeUndefined()
  expect(comparisonSet(rowOf([0, 1, 2], 2), OWN, isUsable, everybody, everybody)).toEqual([0, 1])
})

test('comparison set: a holder that stays does not answer: the move waits for it', () => {
  const move = { stage: 'joining', joiner: 3, leaver: 1, factor: 2 } as const
  const row = { holders: [1, 2], factor: 2, move }
  const isUsable = (seat: number) => seat !== 2
  expect(comparisonSet(row, 3, isUsable, nobody, () => true)).toBeUndefined()
})

test('comparison set: that holder was removed: the leaver and the joiner are enough', () => {
  const move = { stage: 'joining', joiner: 3, leaver: 1, factor: 2 } as const
  const row = { holders: [1, 2], factor: 2, move }
  const isThere = (seat: number) => seat !== 2
  expect(comparisonSet(row, 3, isThere, nobody, isThere)).toEqual([1])
})

/** What is written at QUORUM to any of them must be met, and what QUORUM reads afterwards must have been there. */
test('comparison set: every allowed set intersects each quorum before and after (up to 5 replicas)', () => {
  let found = 0
  for (let count = 1; count <= 5; count += 1) {
    const holders = Array.from({ length: count }, (_, seat) => seat)
    for (const [leaver, joiner] of [
      [0, OWN],
      [-1, OWN],
      [count - 1, -1],
    ] as const) {
      if (joiner < 0 && count === 1) continue
      const row = rowOf(holders, leaver, joiner)
      const own = joiner < 0 ? 0 : OWN
      for (let live = 0; live < 2 ** count; live += 1) {
        const isUsable = (seat: number) => ((live >> seat) & 1) === 1
        if (joiner < 0 && !isUsable(own)) continue
        const others = comparisonSet(row, own, isUsable, everybody, everybody)
        if (others === undefined) continue
        found += 1
        expect(others.every(isUsable)).toBe(true)
        const part = new Set([own, ...others])
        const next = [...holders, ...(joiner < 0 ? [] : [joiner])].filter((seat) => seat !== leaver)
        const without = (set: readonly number[]) => set.filter((seat) => !part.has(seat)).length
        // Those that take no part are too few for a quorum of their own.
        expect(without(holders)).toBeLessThan(quorum(row.factor))
        expect(without(next)).toBeLessThan(quorum(row.move.factor))
      }
    }
  }
  expect(found).toBeGreaterThan(50)
})
