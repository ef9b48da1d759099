import { KeyedRandom } from '@cassiopeia/env'
import { decodeValue, ValueKind } from '@cassiopeia/protocol'
import { amount, chooseSeed } from '../../../test/seed'
import { factsOf, lagOf } from '../src/group-progress'
import { StoredStream } from '../src/stored-stream'
import { xadd, xdel } from '../src/stream'
import { createGroup, findGroup } from '../src/stream-groups'
import { ID_MIN } from '../src/stream-id'
import { entriesIn } from './stream-entries'

const DAMAGED = amount(1_500)
const seed = chooseSeed()
const [group, consumer] = ['group', 'consumer'].map((name) => Buffer.from(name)) as [Buffer, Buffer]
const claim = { minIdleMs: 0, isJustId: false, deliveredMs: 5 }

/** A stream with a group to which entries are pending, of which some were deleted. */
function makeStream(): Buffer {
  let value = createGroup(undefined, group, undefined).next!
  for (let ms = 1n; ms < 9n; ms += 1n) value = xadd(value, { ms }, [group, consumer], 0).next!
  value = findGroup(value, group)!.readNew(consumer, 6, true, 9).next!
  return xdel(value, [{ ms: 3n, sequence: 0n }]).next!
}

const USES: readonly ((value: Buffer) => unknown)[] = [
  (value) => entriesIn(value),
  (value) => xadd(value, {}, [group, consumer], 99, { maxLength: 4 }),
  (value) => findGroup(value, group)?.readNew(consumer, undefined, true, 9),
  (value) => findGroup(value, group)?.readAgain(consumer, ID_MIN, undefined, 9_999),
  (value) => findGroup(value, group)?.autoClaim(group, ID_MIN, 9, claim, 9_999),
  (value) => findGroup(value, group)?.deleteConsumer(consumer),
  (value) => new StoredStream(value).groups().map((each) => [each.pendingCounts(), each.encode()]),
  (value) => {
    const stream = new StoredStream(value)
    return stream.groups().map((each) => lagOf(factsOf(stream), each))
  },
  (value) => decodeValue(ValueKind.dataType, value),
]

test(`data types: damaged bytes of a stream with groups: a RangeError or an answer: CASSIO_TEST_SEED=${seed}`, () => {
  const random = new KeyedRandom(seed, 'damage', 'stream')
  const value = makeStream()
  for (const use of USES) use(value)
  let refused = 0
  for (let i = 0; i < DAMAGED; i += 1) {
    const bytes = Buffer.from(
      value.subarray(0, value.length - (i % 5 === 0 ? random.below(99) : 0)),
    )
    for (let flips = random.below(3); flips >= 0; flips -= 1) {
      bytes[random.below(bytes.length)]! ^= 1 << random.below(8)
    }
    try {
      USES[i % USES.length]!(bytes)
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      expect(error.message).toMatch(/^stored data type: /)
      refused += 1
    }
  }
  expect(refused).toBeGreaterThan(DAMAGED / 10)
})
