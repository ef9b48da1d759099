import {
  type ClusteringRange,
  cellsOfWrites,
  datedCell,
  type Entry,
  type RowWrite,
  stampAsRecent,
  type WriteTarget,
} from '../../src/rows'
import { schemaFromStatements, type Table } from '../../src/schema'
import { type Draw, int } from './random-writes'

/** Writes to one CQL partition with many rows, and many deletes of ranges. */
export const WIDE: Table = schemaFromStatements([
  "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  'CREATE TABLE k.wide (p int, c int, a blob, b blob, m map<int, int>, PRIMARY KEY (p, c))',
]).table('k', 'wide')
export const WIDE_KEY: Buffer = int(0)

function writeOf(target: WriteTarget, time: number, entry: Entry): RowWrite {
  return { table: WIDE, partitionKey: WIDE_KEY, target, timestamp: BigInt(time), entries: [entry] }
}

export function update(c: number, time: number, name = 'a', value: Buffer = int(time)): RowWrite {
  const column = WIDE.columnsByName.get(name)!.number
  const entry = { kind: 'value', column, value, expiry: 0 } as const
  return writeOf({ kind: 'row', clustering: [int(c)] }, time, entry)
}

export function rowsFrom(first: number, last: number): ClusteringRange {
  return { start: [int(first)], includesStart: true, end: [int(last)], includesEnd: true }
}

/** Deletes a range, or the whole CQL partition. */
export function deletion(time: number, range?: ClusteringRange): RowWrite {
  const target: WriteTarget = range ? { kind: 'range', range } : { kind: 'partition' }
  return writeOf(target, time, { kind: 'delete' })
}

export function drawWrite(draw: Draw, rows: number, time: number): RowWrite {
  const [kind, c] = [draw(100), draw(rows)]
  if (kind === 0) return deletion(time)
  if (kind > 25) return update(c, time, draw(2) === 0 ? 'a' : 'b')
  const range = rowsFrom(c, c + 1 + draw(kind < 5 ? rows : 3))
  return deletion(time, { ...range, includesStart: draw(2) === 0, includesEnd: draw(2) === 0 })
}

/** Some cells are dated. Their stamps are 0, and so say nothing about their timestamps. */
export function cellOf(write: RowWrite): Buffer {
  const [cell] = cellsOfWrites([write]) as [Buffer]
  if (write.timestamp < 0n || write.timestamp % 3n === 0n) return datedCell(cell)
  stampAsRecent(cell, Number(write.timestamp))
  return cell
}
