import type { RowMove } from '@cassiopeia/protocol'
import type { Row } from '../../../../kv/src/cluster/topology/cluster-view'
import { heldGroupsOf, readGroupsOf } from '../../../src/services/cuts/cut-quorum'

function rowOf(holders: number[], factor: number, move?: RowMove, version = 1): Row {
  const targets = move === undefined || move.joiner < 0 ? holders : [...holders, move.joiner]
  return { version, holders, readReplicas: holders, targets, factor, move, quorums: [] }
}

const REPLACING = { joiner: 3, leaver: 0, factor: 3 }
const ROWS = {
  one: rowOf([0], 1),
  two: rowOf([0, 1], 2),
  three: rowOf([0, 1, 2], 3),
  four: rowOf([0, 1, 2, 3], 4),
  'too few holders': rowOf([0], 3),
  copying: rowOf([0, 1, 2], 3, { stage: 'copying', ...REPLACING }),
  joining: rowOf([0, 1, 2], 3, { stage: 'joining', ...REPLACING }),
}

describe('the quorum of a cut', () => {
  test.each<[keyof typeof ROWS, number[], boolean]>([
    ['one', [0], true],
    ['one', [1], false],
    ['two', [1], false],
    ['two', [0, 1], true],
    ['three', [0], false],
    ['three', [0, 2], true],
    ['four', [3], false],
    ['four', [0, 3], false],
    ['four', [0, 1, 3], true],
    ['too few holders', [0], true],
    ['copying', [0, 1], true],
    ['copying', [1, 3], false],
    // The next holders 2 and 3 may have ended the move, and acknowledged writes.
    ['joining', [0, 1], false],
    // The comparison may not have brought the earlier writes of 0 and 2 to the newcomer.
    ['joining', [1, 3], false],
    ['joining', [1, 2], true],
    ['joining', [0, 1, 3], true],
  ])('%s, with %j held: %s', (name, held, isValid) => {
    const groups = readGroupsOf(ROWS[name], (seat) => held.includes(seat), false)
    expect(groups !== undefined).toBe(isValid)
  })

  test.each<[keyof typeof ROWS, number[], boolean]>([
    ['two', [1], true],
    ['three', [0], false],
    ['four', [3], false],
    ['four', [0, 3], true],
  ])('%s, with %j held and a confirmed map: %s', (name, held, isValid) => {
    const groups = readGroupsOf(ROWS[name], (seat) => held.includes(seat), true)
    expect(groups !== undefined).toBe(isValid)
  })

  const rows = [
    { row: rowOf([1, 2, 3], 3, undefined, 6), epoch: 7 },
    { row: rowOf([0, 1, 2], 3, { stage: 'joining', ...REPLACING }, 4), epoch: 5 },
  ]
  test.each<[string, [number, number], [number, number], boolean]>([
    ['both before a change', [4, 5], [5, 5], true],
    ['both after it', [6, 7], [7, 7], true],
    ['one before, one after', [5, 5], [6, 6], false],
    ['one has got it while it was held', [5, 5], [5, 6], false],
    ['one has an earlier row', [3, 3], [5, 5], false],
    ['one has a map that the coordinator lacks', [6, 8], [6, 6], false],
  ])('maps of two replicas: %s', (_, one, other, isValid) => {
    const held = new Map([one, other].map(([first, last], i) => [i + 1, { first, last }]))
    expect(heldGroupsOf(rows, held) !== undefined).toBe(isValid)
  })
})
