import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { encodeReply, type Reply } from '../../src/protocol/reply'

const INTEGERS = [0, -0, -1, 9, 10, 99, 100, 2 ** 31, 1e15 - 1, 1e15, 2 ** 53 - 1, 1 - 2 ** 53]
const BIG_INTEGERS = [0n, -7n, 2n ** 53n, 2n ** 53n + 1n, -(2n ** 63n)]

function drawReply(random: KeyedRandom, depth: number): Reply {
  const kind = random.below(depth === 0 ? 5 : 7)
  if (kind === 0) return INTEGERS[random.below(INTEGERS.length)]
  if (kind === 1) return BIG_INTEGERS[random.below(BIG_INTEGERS.length)]
  if (kind === 2) return 'é'.repeat(random.below(3))
  if (kind === 3) return Buffer.alloc(random.below(120), random.below(256))
  if (kind === 4) return Buffer.alloc(random.below(5_000), random.below(256))
  return Array.from({ length: random.below(20) }, () => drawReply(random, depth - 1))
}

/** The obvious encoding, with one character for each byte. */
function model(reply: Reply): string {
  if (Array.isArray(reply)) return `*${reply.length}\r\n${reply.map(model).join('')}`
  if (typeof reply === 'string') return model(Buffer.from(reply))
  if (reply instanceof Buffer) return `$${reply.length}\r\n${reply.toString('latin1')}\r\n`
  return `:${reply}\r\n`
}

const seed = chooseSeed()

test(`reply bytes: random replies, seed ${seed}: the obvious bytes, up to exactly the limit`, () => {
  const random = new KeyedRandom(seed, 'replies')
  const replies = Array.from({ length: 150 }, () => drawReply(random, 2))
  const encoded = replies.map((reply) => {
    const { length } = model(reply)
    const refusal = `the answer would have ${length} bytes`
    expect(() => encodeReply(reply, 2, length - 1)).toThrow(refusal)
    expect(() => encodeReply(reply, 2, random.below(length))).toThrow(refusal)
    return encodeReply(reply, 2, length)
  })
  // Later replies must not have changed the bytes of earlier ones.
  expect(encoded.findIndex((bytes, i) => bytes.toString('latin1') !== model(replies[i]))).toBe(-1)
})
