import { fold, foldTable, laneOf, nextPlacement, PlacementTable, split } from '../src'
import { membersOf, nodeIds, OPTIONS } from './support'

const range = (length: number) => Array.from({ length }, (_, at) => at)
const lanesOf = (count: number) => (id: string) => range(count).map((lane) => `${id}/${lane}`)
const machineOf = (id: string) => id.split('/')[0]!
const tableOf = (machines: number) =>
  nextPlacement(undefined, membersOf(nodeIds(machines)), OPTIONS)

describe('lanes of machines', () => {
  it('laneOf: twice as many lanes: each keeps exactly half of its partitions', () => {
    for (const count of [2, 4, 8, 16]) {
      const lanes = range(1_024).map((position) => laneOf(position, count))
      expect(lanes.every((lane, at) => lane % (count / 2) === laneOf(at, count / 2))).toBe(true)
      for (const lane of range(count)) {
        expect(lanes.filter((each) => each === lane)).toHaveLength(1_024 / count)
      }
    }
  })

  it('laneOf: never changes', () => {
    expect(range(13).map((bit) => laneOf(1 << bit, 16))).toEqual([
      9, 2, 7, 4, 12, 15, 14, 10, 13, 5, 6, 1, 0,
    ])
  })

  it.each([6, 24, 48])(
    'split: %i machines: no lane of 8 exceeds 1.2 times the mean',
    (machines) => {
      const table = split(tableOf(machines), lanesOf(8))
      const loads = table.memberIds.map((_, at) => table.partitionsOf(at))
      expect(Math.max(...loads)).toBeLessThanOrEqual((1.2 * 3 * 4_096) / loads.length)
    },
  )

  it('split: a larger factor on the same machines: no replica changes its lane', () => {
    const wide = tableOf(24)
    const table = split(wide.firstSlots(1), lanesOf(8))
    expect(split(wide, lanesOf(8), { table, machineOf }).firstSlots(1).equals(table)).toBe(true)
  })

  it.each([1, 2, 5])('foldTable: %i machines at RF 3: undoes a split', (machines) => {
    const table = tableOf(machines)
    const decoded = PlacementTable.fromBytes(split(table, lanesOf(4)).toBytes())
    expect(foldTable(decoded, 3, machineOf).equals(table)).toBe(true)
  })

  it('fold: two lanes of a machine have a position: the machine has it once', () => {
    const memberIds = ['a/0', 'a/1', 'b/0']
    const newcomers = new Set(['a/1', 'b/0'])
    const folded = fold({ ...OPTIONS, memberIds, newcomers, replica: (_, slot) => slot }, machineOf)
    expect(range(3).map((slot) => folded.replica(0, slot))).toEqual([0, -1, 1])
    expect(folded.newcomers).toEqual(new Set(['b']))
  })
})
