import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { EventCursors } from '../../packages/client/src/watch/event-cursors'
import {
  decodeCursor,
  encodeCursor,
  withWholeIds,
} from '../../packages/kv/src/replication/watch/cursor'
import { frozen } from './frozen'

/** Clients keep cursors across upgrades. Never change these texts: a new form gets a new entry. */
const TEXTS: Record<string, string> = JSON.parse(
  readFileSync(join(__dirname, 'watch-cursors.json'), 'utf8'),
)
const NODES = [
  ['00112233-4455-4677-8899-aabbccddeeff', 'a0a1a2a3a4a5a6a7', 300],
  ['8899aabb-ccdd-4eff-8011-223344556677', 'b0b1b2b3b4b5b6b7', 0],
] as const

test.each([
  ['long', {}],
  ['short', {}],
  ['key', { scope: 'key' }],
  ['sparse', { scope: 'all' }],
  ['counted', { scope: 'all', membership: { departed: 70_000, epoch: 1 } }],
  ['dated', { scope: 'all', membership: { departed: 70_000, epoch: 66_000 } }],
  ['dated long', { membership: { departed: 70_000, epoch: 66_000 } }],
  ['dated short', { membership: { departed: 70_000, epoch: 66_000 } }],
  ['dated key', { scope: 'key', membership: { departed: 70_000, epoch: 66_000 } }],
] as const)('formats: a %s watch cursor: is read and written unchanged', (form, fields) => {
  const cursorWith = (journalDigits: number) => ({
    sinceMs: 1_798_000_000_000.25,
    nodes: new Map(
      NODES.map(([id, name, number]) => [id, { journal: name.slice(0, journalDigits), number }]),
    ),
    ...fields,
  })
  const isShort = !form.endsWith('long')
  const ids = NODES.map(([id]) => id)
  // No node writes the other forms any more.
  if (isShort && form !== 'counted') expect(encodeCursor(cursorWith(16))).toBe(TEXTS[form])
  expect(withWholeIds(decodeCursor(TEXTS[form]!), ids)).toEqual(cursorWith(isShort ? 8 : 16))
})

test("formats: an event's cursor: nodes read its start, and the SDK repeats no event", async () => {
  const ofNode = TEXTS.dated!
  const changes = Array.from({ length: 12 }, (_, i) => ({
    key: Buffer.from(`k${i}`),
    stamp: `${10 + i}`.repeat(16),
  }))
  const cursorsFrom = (from: string, sent: typeof changes) =>
    new EventCursors(from).take(sent, ofNode, () => true)
  const cursor = await frozen('event-cursors-1', async () => cursorsFrom(ofNode, changes)[10]!)
  expect(decodeCursor(cursor)).toEqual(decodeCursor(ofNode))
  // Only the digest covers the first three changes. Without them, only the keys' stamps apply.
  for (const sent of [changes, changes.slice(3)]) {
    const cursors = cursorsFrom(cursor, sent)
    expect(sent.filter((_, i) => cursors[i] !== undefined)).toEqual([changes[11]])
  }
})
