import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { decodeValue, ValueKind } from '@cassiopeia/protocol'
import { StoredStream } from '../../packages/collections/src/stored-stream'

test('formats: a stream with consumer groups, version 2: entries and what is pending', () => {
  const file = join(__dirname, 'groups.json')
  const { stream } = JSON.parse(readFileSync(file, 'utf8')) as { stream: string }
  const bytes = Buffer.from(stream, 'hex')
  expect(decodeValue(ValueKind.dataType, bytes)).toEqual([
    { id: '5-0', fields: { a: '1' } },
    { id: '6-0', fields: { a: '2' } },
    { id: '7-0', fields: { a: '3' } },
  ])
  const group = new StoredStream(bytes).group(Buffer.from('workers'))!
  const deliveredMs = Date.UTC(2026, 0, 1)
  expect(group.consumers).toEqual([{ name: Buffer.from('ann'), seenMs: deliveredMs }])
  expect([group.lastId, group.entriesRead]).toEqual([{ ms: 6n, sequence: 0n }, 2n])
  expect([0, 1].map((index) => group.pending.at(index))).toEqual(
    [5n, 6n].map((ms) => ({ id: { ms, sequence: 0n }, deliveredMs, times: 1n, owner: 0 })),
  )
  expect(group.pending.count).toBe(2)
})
