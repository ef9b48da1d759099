import type { Collection } from '@cassiopeia/collections'
import {
  ChangeList,
  type ElementChange,
  formOf,
  Generation,
  Header,
  storedSet,
} from '@cassiopeia/collections'
import {
  colocatedKey,
  DataType,
  encodeLeaseRecord,
  HEADER_KIND,
  type KeyLock,
  type KeyWrite,
  NO_STAMP,
  StoredItems,
  ValueKind,
} from '@cassiopeia/protocol'
import * as fileKeys from '../../../files/src/file-keys'
import { encodeFile } from '../../../files/src/records'
import type { KeyState } from '../../../kv/src/replication/paxos/operations/advance'
import * as records from '../../../kv/src/replication/transactions/transaction-record'
import * as leases from '../../../server/src/services/leases/lease-record'
import { type ContentsOptions, MemoryCells, readContents, readKeys } from '../../src'
import { BITS, plainCell, serialCell, stampAt, withScratch } from '../cells/make-cells'

const NOW_MS = 1_000
const FENCE = '00000000000000a0'
const bytes = (text: string) => Buffer.from(text)

/** Each key and file as a line of text, with the position behind it. */
function read(cells: readonly Buffer[], options: Partial<ContentsOptions> = {}, isScan = false) {
  return withScratch(async (scratch) => {
    const lines: { text: string; position: string }[] = []
    const source = MemoryCells.of(cells, BITS, 200)
    const reader = isScan ? readKeys : readContents
    for await (const part of reader(source, scratch, { nowMs: NOW_MS, ...options })) {
      const add = (...fields: unknown[]) =>
        lines.push({ text: fields.filter((each) => each).join(' '), position: part.position })
      if (part.type === 'keys') {
        for (const each of part.keys) add(each.key, each.value.bytes, each.expiresAtMs, each.fence)
      } else if (part.type === 'files') {
        for (const { record, lists, copy } of part.files) add(record.name, ...lists, copy)
      } else add(part.key, new StoredItems(DataType.set, (await part.whole())!.bytes).slice())
    }
    return lines
  })
}

async function texts(...given: Parameters<typeof read>): Promise<string[]> {
  return (await read(...given)).map(({ text }) => text).sort()
}

function lockOf(transaction: number, slot: number): KeyLock {
  const recordKey = records.recordKeyOf('ab'.repeat(16), slot)
  return { transaction: stampAt(transaction).toString('hex'), recordKey }
}

function committed(lock: KeyLock, writes: Record<string, string | Buffer | null>): Buffer {
  const list = Object.entries(writes).map(([key, value]) => {
    const kind = typeof value === 'string' ? ValueKind.text : HEADER_KIND
    const stored = value === null ? null : { bytes: Buffer.from(value), kind, expiryMs: 0 }
    return { key: bytes(key), value: stored } as KeyWrite
  })
  const { next } = records.committing(lock.transaction, list)({ value: undefined } as KeyState)
  return serialCell(lock.recordKey, next!.bytes)
}

/** A large set. Its header lists the changes for `added` and `removed`; `written` have cells. */
function largeSet(id: number, written: string[], added: string[] = [], removed: string[] = []) {
  const generation = new Generation((id * 0x9e3779b1) >>> 0, String(id).padStart(16))
  const stamp = stampAt(1).toString('hex')
  const changeOf = (member: string): ElementChange => {
    const changes: ElementChange[] = []
    const put = (name: Buffer, value: Buffer) =>
      void changes.push({ name: name.toString('latin1'), value, stamp })
    const empty = { type: DataType.set, count: 0, bytes: 0, summary: Buffer.alloc(0), put }
    formOf(DataType.set)!.append(empty as unknown as Collection, storedSet([bytes(member)]))
    return changes[0]!
  }
  const listed = new ChangeList()
  for (const member of added) listed.add(changeOf(member))
  for (const member of removed) listed.add({ ...changeOf(member), value: undefined })
  const count = written.length + added.length - removed.length
  const fields = { type: DataType.set, generation, latest: stamp, written: NO_STAMP, count }
  const header = Header.of({ ...fields, bytes: count, summary: Buffer.alloc(0) }, listed).encoded
  return { header, cells: written.map((member) => generation.cellOf(changeOf(member))) }
}

function fileCells(name: string, id: number | undefined): Buffer {
  const upload = id === undefined ? Buffer.alloc(0) : Buffer.alloc(16, id)
  const record = encodeFile({
    ...{ size: 32, chunkBytes: 4_096, upload, pieces: Buffer.alloc(32), sha1: Buffer.alloc(20) },
    ...{ references: 1, type: '', name, storedAtMs: 1 },
  })
  return serialCell(fileKeys.fileKey(Buffer.alloc(32, name)), record)
}

const kind = HEADER_KIND

describe.each([
  ['a point', false],
  ['a cut', true],
])('contents of %s', (_, isScan) => {
  test('contents: locked keys: the values that recovery would give them', async () => {
    const [lock, earlier, unknown] = [lockOf(20, 0), lockOf(10, 0), lockOf(30, 1)]
    const writes = { changed: 'new', created: 'new', deleted: null, overwritten: 'new' }
    const cells = [
      committed(lock, { ...writes, reused: 'new', expired: 'new' }),
      serialCell('changed', 'old', { lock, fence: FENCE, expiryMs: 5_000 }),
      serialCell('created', undefined, { lock }),
      serialCell('deleted', 'old', { lock }),
      serialCell('expired', 'old', { lock, expiryMs: NOW_MS }),
      serialCell('only read', 'old', { lock, expiryMs: 5_000 }),
      serialCell('overwritten', 'old', { lock, ms: 20 }),
      plainCell('overwritten', 'plain', { ms: 21 }),
      serialCell('reused', 'old', { lock: earlier }),
      serialCell('undecided', 'old', { lock: unknown }),
      serialCell('never created', undefined, { lock: unknown }),
      serialCell('expired under its lock', 'old', { lock: unknown, expiryMs: NOW_MS }),
    ]
    expect(await texts(cells, {}, isScan)).toEqual([
      ...['changed new 160', 'created new', 'expired new', 'only read old 5000'],
      ...['overwritten plain', 'reused old', 'undecided old'],
    ])
  })

  test('contents: large collections: listed changes count, and dead generations do not', async () => {
    const [moved, staged, dead] = [largeSet(1, ['m']), largeSet(2, ['s']), largeSet(3, ['d'])]
    const [busy, fresh] = [largeSet(4, ['a', 'b', 'c'], ['d', 'e'], ['b']), largeSet(5, [], ['f'])]
    const lock = lockOf(20, 0)
    const cells = [
      ...[moved, staged, dead, busy].flatMap((each) => each.cells),
      committed(lock, { from: null, to: moved.header }),
      serialCell('from', moved.header, { kind, lock }),
      serialCell('to', undefined, { lock }),
      serialCell(colocatedKey(7, Buffer.alloc(48)), staged.header, { kind, expiryMs: 5_000 }),
      serialCell('expired', dead.header, { kind, expiryMs: NOW_MS }),
      serialCell('busy', busy.header, { kind }),
      serialCell('twin', busy.header, { kind, lock: lockOf(30, 1) }),
      serialCell('fresh', fresh.header, { kind }),
    ]
    const expected = ['busy a,c,d,e', 'fresh f', 'to m', 'twin a,c,d,e']
    expect(await texts(cells, {}, isScan)).toEqual(expected)
    expect(await texts(cells, { prefix: bytes('t') }, isScan)).toEqual(expected.slice(2))
  })

  test('contents: a collection has lost its cells: the error names its key', async () => {
    const cells = [serialCell('jobs', largeSet(1, ['a']).header, { kind })]
    await expect(read(cells, {}, isScan)).rejects.toThrow(/collection "jobs" cannot be read/)
  })
})

describe('contents', () => {
  const session = { id: 'a'.repeat(32), fence: FENCE, ttlMs: 1, user: '' }
  const listed = [bytes('leased'), bytes('inherited')]
  const record = leases
    .withNewSession([], session)
    .map((each) => leases.withKeys(each, listed, undefined))
  const upload = (id: number) => Buffer.alloc(16, id)
  const ownCells = [
    serialCell(leases.recordKeyOf('web'), encodeLeaseRecord(record)),
    plainCell(leases.IN_USE_KEY, ''),
    plainCell(leases.recordKeyOf('damaged'), 'x'),
    serialCell('leased', 'v', { fence: FENCE }),
    serialCell('inherited', 'v', { fence: FENCE, owner: 'none' }),
    serialCell('owned', 'v', { fence: '00000000000000b0', owner: 'lease' }),
    serialCell('unlisted', 'v', { fence: FENCE }),
    serialCell('locked', 'v', { fence: '00000000000000a2' }),
    plainCell('expired', 'v', { expiryMs: NOW_MS }),
    plainCell('deleted', undefined),
    ...[fileCells('small', undefined), fileCells('large', 1), fileCells('medium', 3)],
    ...[1, 2].flatMap((id) => [
      plainCell(fileKeys.listKey(upload(id), 1), `second${id}`),
      plainCell(fileKeys.listKey(upload(id), 0), `first${id}`),
      plainCell(fileKeys.copyKey(upload(id)), `copy${id}`),
      plainCell(fileKeys.chunkKey(upload(id), 0), 'chunk'),
      plainCell(fileKeys.tailKey(upload(id), 0), 'tail'),
      plainCell(fileKeys.uploadKey(upload(id)), 'upload'),
    ]),
  ]

  test('contents: leases, uploads and files: only complete files and keys that stay', async () => {
    const leftOut = { expired: 0, leased: 0 }
    expect(await texts(ownCells, { leftOut })).toEqual([
      ...['inherited v 159', 'large first1 second1 copy1', 'locked v 162', 'medium', 'small'],
      'unlisted v 159',
    ])
    expect(leftOut).toEqual({ expired: 1, leased: 2 })
    expect(await texts(ownCells, { prefix: bytes('l') })).toEqual(['locked v 162'])
    expect(await texts(ownCells, {}, true)).toEqual([
      ...['inherited v 159', 'leased v 160', 'locked v 162', 'owned v 176', 'unlisted v 160'],
    ])
  })

  test("contents: a locked insert over a lease's deleted row: does not belong to the lease", async () => {
    const lock = lockOf(20, 0)
    const mark = Buffer.from(`81a093c408${'00'.repeat(10)}`, 'hex')
    const terms = { lock, fence: FENCE, kind: ValueKind.messagePack, expiryMs: 5_000 }
    const cells = [ownCells[0]!, committed(lock, { row: 'new' }), serialCell('row', mark, terms)]
    expect(await texts(cells)).toEqual(['row new 159'])
  })

  test('contents: resumed behind any part: the rest, and nothing twice', async () => {
    const sets = Array.from({ length: 6 }, (_, i) => largeSet(i, ['a', `b${i}`]))
    const cells = [
      ...ownCells,
      ...Array.from({ length: 20 }, (_, i) => plainCell(`key${i}`, 'v')),
      ...sets.flatMap(({ header, cells }, i) => [...cells, serialCell(`s${i}`, header, { kind })]),
    ]
    const all = await read(cells)
    expect(all).toHaveLength(32)
    for (const after of new Set(all.map(({ position }) => position))) {
      const rest = all.slice(all.findLastIndex(({ position }) => position === after) + 1)
      expect(await texts(cells, { after })).toEqual(rest.map(({ text }) => text).sort())
    }
    await expect(async () => read(cells, { after: '3:' })).rejects.toThrow(/position .* is damaged/)
  })

  test('contents: collections far apart among many pages: each is found', async () => {
    const sets = [largeSet(1, ['a']), largeSet(2, ['b']), largeSet(3, ['c'])]
    const others = Array.from({ length: 1_500 }, (_, i) => largeSet(10 + i, ['dead']).cells)
    const headers = sets.map(({ header }, i) => serialCell(`s${i}`, header, { kind }))
    const cells = [...headers, ...sets.flatMap((each) => each.cells), ...others.flat()]
    expect(await texts(cells)).toEqual(['s0 a', 's1 b', 's2 c'])
  })
})
