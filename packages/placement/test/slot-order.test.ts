import { testSeeds } from '../../../test/seed'
import {
  balance,
  type FactorUse,
  minimumMovement,
  movement,
  nextPlacement,
  nextSharedPlacement,
  type PlacementMember,
  type PlacementTable,
} from '../src'
import { membersOf, nodeIds, rackShapes, SeededRandom } from './support'

const BITS = 10

/** Places all factors anew, as a change of members does. */
function place(members: PlacementMember[], factors: number[], table?: PlacementTable) {
  const uses = factors.map((factor) => ({ factor, before: table?.firstSlots(factor) }))
  return nextSharedPlacement(uses, members, BITS)
}

function withFactor(
  table: PlacementTable,
  members: PlacementMember[],
  kept: number[],
  factor: number,
): PlacementTable {
  const uses: FactorUse[] = kept.map((each) => ({ factor: each, kept: table.firstSlots(each) }))
  return nextSharedPlacement([...uses, { factor, before: table.firstSlots(factor) }], members, BITS)
}

/** Checks that the first slots use the racks in the same ways as a table of their own could. */
function expectRackRule(table: PlacementTable, members: PlacementMember[], factor: number): void {
  const first = table.firstSlots(factor)
  const own = nextPlacement(undefined, members, { replicationFactor: factor, partitionBits: BITS })
  expect(rackShapes(first, members)).toEqual(rackShapes(own, members))
}

describe('order of slots', () => {
  test('one factor: the table is that of nextPlacement', () => {
    const members = membersOf(nodeIds(7))
    const options = { replicationFactor: 3, partitionBits: BITS }
    const before = nextPlacement(undefined, members.slice(1), options)
    expect(place(members, [3], before).toBytes()).toEqual(
      nextPlacement(before, members, options).toBytes(),
    )
  })

  test.each([1, 2, 5])('factor %i is added to 3: it is balanced, and 3 stays', (factor) => {
    const members = membersOf(nodeIds(8), (index) => `rack-${index % 4}`)
    const before = place(members, [3])
    const after = withFactor(before, members, [3], factor)
    expect(movement(before, after.firstSlots(3))).toBe(0)
    expect(balance(after.firstSlots(factor), members).fullest).toBeLessThanOrEqual(1.03)
    expectRackRule(after, members, factor)
  })

  test('a node joins: each factor moves little more than it must', () => {
    const members = membersOf(nodeIds(9))
    const before = place(members.slice(1), [1, 3, 5])
    const after = place(members, [1, 3, 5], before)
    for (const factor of [1, 3, 5]) {
      const [old, next] = [before.firstSlots(factor), after.firstSlots(factor)]
      expect(movement(old, next) / minimumMovement(old, members, next)).toBeLessThan(1.3)
      expect(balance(next, members).fullest).toBeLessThanOrEqual(1.03)
    }
  })

  testSeeds(
    'random racks, weights and factors: kept ones stay apart and in place',
    6,
    async (seed) => {
      const random = new SeededRandom(seed)
      const racks = 1 + random.below(4)
      const members = nodeIds(2 + random.below(7), seed).map((id) => ({
        id,
        weight: 1 + random.below(3),
        rack: `rack-${random.below(racks)}`,
      }))
      const factors = [1 + random.below(5)]
      let table = place(members, factors)
      while (factors.length < 3) {
        const factor = 1 + random.below(5)
        if (factors.includes(factor)) continue
        const next = withFactor(table, members, factors, factor)
        for (const kept of factors) {
          expect(movement(table.firstSlots(kept), next.firstSlots(kept))).toBe(0)
        }
        expectRackRule(next, members, factor)
        factors.push(factor)
        table = next
      }
      const fewer = members.slice(1)
      table = place(fewer, factors, table)
      for (const factor of factors) expectRackRule(table, fewer, factor)
    },
  )
})
