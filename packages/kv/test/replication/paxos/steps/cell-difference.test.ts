import { KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, makeSerialCell, NEVER, NO_STAMP, STAMP_BYTES } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../../test/seed'
import { lpop, lpush, lrem, lset, rpop, rpush } from '../../../../../collections/src/list'
import {
  applyDifference,
  differenceOf,
} from '../../../../src/replication/paxos/steps/cell-difference'

const SEED = chooseSeed()
const LIST = 4

function cellOf(value: Buffer | undefined, tag: number, kind = LIST): Buffer {
  const record = { changed: NO_STAMP, since: NEVER, fence: NEVER, done: [] }
  const stamp = Buffer.alloc(STAMP_BYTES, tag)
  return makeSerialCell({ key: Buffer.from('key'), value, kind, expiryMs: 0, stamp, record })
}

/** @returns undefined when the difference is refused as it must be. */
function appliedOrRefused(before: Buffer, difference: Buffer): Buffer | undefined {
  try {
    return applyDifference(before, 0, difference)
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

test(`cell difference: random changes of random values: the new cell again (seed ${SEED})`, () => {
  const random = new KeyedRandom(SEED, 'difference')
  const bytes = (max: number) =>
    Buffer.from(Array.from({ length: random.below(max) }, () => random.below(3)))
  for (let round = 0; round < 2_000; round += 1) {
    const value = bytes(300)
    const [from, to] = [random.below(value.length + 1), random.below(value.length + 1)]
    const changed = Buffer.concat([value.subarray(0, from), bytes(20), value.subarray(to)])
    // Whatever the bytes look like, also as a data type that they are not.
    const before = cellOf(random.chance(0.1) ? undefined : value, 1, random.below(5))
    const after = cellOf(random.chance(0.1) ? undefined : changed, 2, random.below(5))
    const difference = differenceOf(before, after)
    const prefix = Buffer.alloc(random.below(5))
    const buffer = Buffer.concat([prefix, before, Buffer.alloc(3)])
    expect(applyDifference(buffer, prefix.length, difference).equals(after)).toBe(true)
    difference[random.below(difference.length)]! ^= 1 << random.below(8)
    expect([undefined, after]).toContainEqual(appliedOrRefused(before, difference))
  }
})

test('cell difference: commands on a long list: little more than the element', () => {
  const element = (i: number) => Buffer.from(`${i}`.padEnd(1_000, 'x'))
  const list = rpush(
    undefined,
    Array.from({ length: 500 }, (_, i) => element(i)),
  ).next!
  const changes = [
    lpush(list, [element(7)]),
    rpush(list, [element(7)]),
    lpop(list),
    rpop(list),
    lset(list, 250, element(7)),
    lrem(list, 1, element(100)),
  ]
  const before = cellOf(list, 1)
  for (const { next } of changes) {
    const after = cellOf(next!, 2)
    const difference = differenceOf(before, after)
    expect(difference.length).toBeLessThan(3_500)
    expect(applyDifference(before, 0, difference).equals(after)).toBe(true)
  }
})

test('cell difference: another cell than the one it was made from: refused', () => {
  const before = cellOf(Buffer.alloc(1_000, 'a'), 1, 0)
  const after = cellOf(Buffer.alloc(1_001, 'a'), 2, 0)
  const difference = differenceOf(before, after)
  const other = cellOf(Buffer.alloc(1_000, 'b'), 1, 0)
  expect(() => applyDifference(other, 0, difference)).toThrow(RangeError)
  expect(after[CELL_STAMP_AT]).toBe(2)
})

test(`cell difference: both ends of a value change: the rest is not sent (seed ${SEED})`, () => {
  const random = new KeyedRandom(SEED, 'both ends')
  const bytes = (count: number) =>
    Buffer.from(Array.from({ length: count }, () => random.below(256)))
  const value = bytes(5_000)
  const before = cellOf(value, 1, 0)
  for (let round = 0; round < 200; round += 1) {
    const cut = random.below(100)
    const kept = random.chance(0.5) ? value.subarray(cut) : value.subarray(0, value.length - cut)
    const changed = Buffer.concat([bytes(random.below(100)), kept, bytes(random.below(100))])
    const after = cellOf(changed, 2, 0)
    const difference = differenceOf(before, after)
    expect(difference.length).toBeLessThan(400)
    expect(applyDifference(before, 0, difference).equals(after)).toBe(true)
  }
})
