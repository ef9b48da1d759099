import { KeyedRandom } from '@cassiopeia/env'
import {
  CellList,
  cellsOfWrites,
  type Entry,
  type RowWrite,
  stampAsRecent,
  WriteSplitter,
} from '../../src/rows'
import { schemaFromStatements } from '../../src/schema'
import { int } from './random-writes'

const NAMES = Array.from({ length: 16 }, (_, i) => `v${i}`)
const TABLE = schemaFromStatements([
  "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  `CREATE TABLE k.t (p int, c int, ${NAMES.map((name) => `${name} blob`)}, m map<int, blob>,
     s map<int, blob> STATIC, PRIMARY KEY (p, c))`,
]).table('k', 't')
const UPDATES = 1_000
const SMALL = Buffer.alloc(100, 1)
const BODY = Buffer.alloc(50_000, 2)
const ROW = { kind: 'row', clustering: [int(0)] } as const

let random: KeyedRandom
beforeEach(() => {
  random = new KeyedRandom(1, 'updates')
})

function numberOf(name: string): number {
  return TABLE.columnsByName.get(name)!.number
}

function set(name: string, value = SMALL): Entry {
  return { kind: 'value', column: numberOf(name), value, expiry: 0 }
}

function put(key: number, value: Buffer | null = SMALL, expiry = 0, name = 'm'): Entry {
  return { kind: 'element', column: numberOf(name), path: int(key), value, expiry }
}

function someColumns(): Entry[] {
  return NAMES.slice(1).flatMap((name) => (random.below(2) === 0 ? set(name) : []))
}

function someKeys(name: string): Entry[] {
  return Array.from({ length: 5 }, () => put(random.below(30), SMALL, 0, name))
}

function writeOf(time: number, entries: Entry[], target: RowWrite['target'] = ROW): RowWrite {
  return { table: TABLE, partitionKey: int(0), target, timestamp: BigInt(time), entries }
}

function store(replica: CellList, writes: readonly RowWrite[]): void {
  for (const cell of cellsOfWrites(writes)) {
    stampAsRecent(cell, Number(writes[0]!.timestamp))
    replica.add(cell)
  }
}

function bytesOf(cells: readonly Buffer[]): number {
  return cells.reduce((sum, { length }) => sum + length, 0)
}

describe('split writes', () => {
  test.each<[string, (time: number) => RowWrite, number]>([
    ['a body and a new element', (t) => writeOf(t, [set('v0', BODY), put(t, int(t))]), 170_000],
    ['some columns', (t) => writeOf(t, someColumns()), 40_000],
    ['a body and some columns', (t) => writeOf(t, [set('v0', BODY), ...someColumns()]), 450_000],
    ['some keys of a map', (t) => writeOf(t, someKeys('m')), 40_000],
    ['some keys of a static map', (t) => writeOf(t, someKeys('s'), { kind: 'static' }), 40_000],
  ])('three nodes keep updating %s: old values do not pile up', (_, update, bytesMax) => {
    const nodes = [0, 1, 2].map(() => new WriteSplitter())
    const replica = new CellList()
    for (let time = 0; time < UPDATES; time += 1) {
      store(replica, nodes[time % 3]!.split([update(time)]))
    }
    expect(bytesOf(replica.cells)).toBeLessThan(bytesMax)
  })

  test('a load of sparse rows stays whole, and a row that is updated meanwhile stays split', () => {
    const splitter = new WriteSplitter(undefined, 512)
    const isSplit = (c: number) => {
      const entries = [set('v0'), ...someColumns()]
      return splitter.split([writeOf(1, entries, { ...ROW, clustering: [int(c)] })]).length > 1
    }
    let [splitInserts, wholeUpdates] = [0, 0]
    for (let c = 1; c <= 5_000; c += 1) {
      if (isSplit(c)) splitInserts += 1
      if (c % 20 === 0 && !isSplit(0)) wholeUpdates += 1
    }
    expect(splitInserts).toBeLessThan(50)
    expect(wholeUpdates).toBeLessThan(15)
  })

  test('new elements stay together, also in a row with many shapes', () => {
    const splitter = new WriteSplitter()
    const writes = Array.from({ length: 100 }, (_, t) => writeOf(t, [put(2 * t), put(2 * t + 1)]))
    expect(splitter.split(writes)).toBe(writes)
  })
})
