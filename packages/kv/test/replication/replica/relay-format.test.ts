import { KeyedRandom } from '@cassiopeia/env'
import { MessageType, ReplicaRequest } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import {
  readTrailer,
  trailerBytes,
  writeTrailer,
} from '../../../src/replication/replica/relay-format'

const HEADER = Buffer.alloc(ReplicaRequest.rest)

test('relay format: the example of the manual: has these bytes', () => {
  const trailer = { type: MessageType.WRITE, seats: [4, 258] }
  const bytes = Buffer.alloc(trailerBytes(2))
  writeTrailer(bytes, 0, trailer)
  expect(bytes.toString('hex')).toBe('000401020220')
  const message = Buffer.concat([HEADER, bytes])
  expect(readTrailer(message, 0, message.length)).toEqual(trailer)
  expect(readTrailer(message, 1, message.length)).toBeUndefined()
})

testSeeds('relay format: any bytes: are refused, or written back the same', 200, async (seed) => {
  const random = new KeyedRandom(seed, 'relay')
  const ending = [random.below(6), [MessageType.WRITE, MessageType.MUTATE, 42][random.below(3)]!]
  const message = Buffer.concat([random.bytes(random.below(40)), Buffer.from(ending)])
  const trailer = readTrailer(message, 0, message.length)
  const at = message.length - trailerBytes(ending[0]!)
  expect(trailer !== undefined).toBe(at >= HEADER.length && ending[1] !== 42)
  if (trailer === undefined) return
  const copy = Buffer.from(message).fill(0, at)
  writeTrailer(copy, at, trailer)
  expect(copy).toEqual(message)
})
