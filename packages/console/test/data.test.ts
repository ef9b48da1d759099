import type { LockLineEntry } from '@cassiopeia/protocol'
import { previewOf } from '../src/api/value-preview'
import { holdersOf } from '../src/lock-holders'
import { systemPrefixesBelow } from '../src/system-prefixes'
import { addToUsage, EMPTY_USAGE, USAGE_ROWS_MAX, type UsagePage } from '../src/usage-sums'

describe('console: data', () => {
  test("values: a stream with groups: the groups are not counted among the stream's entries", () => {
    const head = Buffer.alloc(44)
    head.writeUInt32BE(2, 40)
    // The head, one entry and two groups. The preview reads only the header and the head.
    const header = Buffer.of(2, 5, 2, 0, 0, 0, 0, 4)
    const value = Buffer.concat([header, Buffer.alloc(4 * 2), head]).toString('base64')
    expect(previewOf({ $raw: ['dataType', value] }).text).toBe('1 item')
  })

  test.each([
    ['', 0],
    ['alone alone', 1],
    ['alone shared', 1],
    ['shared shared alone shared', 2],
    ['shared shared', 2],
  ])('locks: the line "%s" has %d holders', (kinds, count) => {
    const entries = (kinds.match(/\w+/g) ?? []).map((kind) => ({ kind }) as LockLineEntry)
    const { holders, waiting } = holdersOf({ entries })
    expect([holders.length, [...holders, ...waiting]]).toEqual([count, entries])
  })

  test.each([
    ['semaphore, 2 seats', [2, 2, 2], undefined, 2],
    ['semaphore, 1 seat', [undefined, 1], undefined, 1],
    ['barrier', [0, 0], undefined, 0],
    ['barrier', [undefined], 3, 0],
  ])('locks: %s, with the seats %j: waiters are no holders', (mode, seats, round, count) => {
    const entries = seats.map((each) => ({ kind: 'shared', seats: each }) as LockLineEntry)
    const [holders, waiting] = [entries.slice(0, count), entries.slice(count)]
    expect(holdersOf({ entries, ...(round && { round }) })).toEqual({ mode, holders, waiting })
  })

  test('system prefixes: are left out only above them, and SQL only in its keyspace', () => {
    expect(systemPrefixesBelow('default', 's')).toEqual(['sql/', 'services/'])
    expect(systemPrefixesBelow('shop', 's')).toEqual(['services/'])
    expect(systemPrefixesBelow('default', 'sql/')).toEqual([])
  })

  test('sizes: too many folders: the totals stay exact, and a large one that comes late is first', () => {
    const pageOf = (folders: UsagePage['folders']): UsagePage => {
      const bytes = folders.reduce((sum, each) => sum + each.bytes, 0)
      return { keys: folders.length, bytes, folders, largest: [], progress: 0 }
    }
    const length = USAGE_ROWS_MAX + 1
    const small = Array.from({ length }, (_, i) => ({ folder: `${i}/`, keys: 1, bytes: 1 }))
    const large = pageOf([{ folder: 'large/', keys: 1, bytes: 9 }])
    const usage = [pageOf(small), large, large].reduce(addToUsage, EMPTY_USAGE)
    expect(usage).toMatchObject({ keys: length + 2, bytes: length + 18, isRough: true })
    expect(usage.rows).toHaveLength(USAGE_ROWS_MAX)
    expect(usage.rows[0]).toEqual({ name: 'large/', isFolder: true, keys: 2, bytes: 18 })
  })
})
