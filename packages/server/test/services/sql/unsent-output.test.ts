import { UnsentOutput } from '../../../src/services/sql/unsent-output'

const MIB = 1024 * 1024

test('sql: a reader falls behind: its queue is bounded, but accepts one large result', () => {
  const total = { bytes: 0, bytesMax: 256 * MIB }
  const unsent = new UnsentOutput<number>(total)
  const part = Buffer.alloc(MIB)
  expect(unsent.add(0, Array(60).fill(part))).toBeUndefined()
  let added = 0
  while (unsent.add(added + 1, [part]) === undefined) added += 1
  expect(added).toBe(16)
  expect(unsent.peek(MIB)).toEqual([0])
  unsent.drop()
  expect(total.bytes).toBe(0)
  total.bytes = 300 * MIB
  expect(unsent.add(0, [part])?.code).toBe('CASSIO_OVERLOADED')
})
