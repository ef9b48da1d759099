/**
 * Turns records into statements. These rules let programs write to both sides meanwhile:
 *
 * 1. Each value and each element is written with its own timestamp and expiry. So the copy loses
 *    against every later write, null and delete, in whichever order they arrive.
 * 2. The copy writes no null, and replaces no collection: it only adds elements. So it never hides
 *    a write that the source did not have yet when it was read.
 * 3. CQL does not tell a row's marker, which `INSERT` writes and `UPDATE` does not. The marker gets
 *    the timestamp and the expiry of the row's oldest value, which most likely came with it. So
 *    whatever deletes all values deletes the marker too, and it expires no later than they do. A
 *    row without values gets the `OLDEST` timestamp, and the table's default TTL.
 * 4. The items of a list have no names, so adding them twice gives duplicates. A column can
 *    therefore be written with a floor: it is deleted up to that timestamp, and written one
 *    microsecond above it. `settle-records.ts` decides when.
 *
 * A table needs only three prepared statements for its values. Unused markers are left unset. Pure.
 */

import {
  type BoundValue,
  type CollectionType,
  type Column,
  hasElements,
  integerValue,
  joinCollection,
  quoteName,
  type Table,
} from '@cassiopeia/cql'
import { totalLength } from '@cassiopeia/protocol'
import {
  type CellTime,
  type ColumnData,
  elementsOf,
  isList,
  keyRelations,
  latestTimestamp,
  OLDEST,
  oldestTime,
  type RecordKey,
  type TableRecord,
} from './records'

export interface Write {
  readonly text: string
  readonly values: readonly BoundValue[]
}

export interface WriteOptions {
  readonly nowSeconds: number
  /** Whether a row gets a marker. A row without values always does. */
  readonly hasMarker: boolean
  readonly floors?: ReadonlyMap<Column, bigint> | undefined
  /** The timestamp and the expiry for the marker of a row without values. */
  readonly markerTime?: Partial<CellTime> | undefined
  /** Values and markers with timestamps outside this span are left out. */
  readonly span?: readonly [first: bigint, last: bigint] | undefined
}

/** A larger collection is added by several statements, so that each fits into a mutation. */
const ELEMENT_BYTES_MAX = 512 * 1024
/** A statement takes no further value beyond this size. A mutation may have 4 MiB with keys. */
const STATEMENT_BYTES_MAX = 3 * 1024 * 1024
/** Roughly what an element costs in a mutation, beside its bytes. */
const ELEMENT_OVERHEAD_BYTES = 40

/** The values of one statement, which share a timestamp and an expiry. */
interface Group {
  readonly time: CellTime
  readonly index: number
  readonly values: BoundValue[]
  hasElements: boolean
  bytes: number
}

/** The markers of an `UPDATE`: the plain columns first, then collections and fields. */
interface Layout {
  readonly update: string
  readonly slots: ReadonlyMap<Column, number>
  readonly slotCount: number
  readonly plain: readonly Column[]
}

export class RecordWrites {
  private readonly name: string
  private readonly statics: Layout
  private readonly regulars: Layout
  private readonly insert: string

  constructor(private readonly table: Table) {
    const key = [...table.partitionKey, ...table.clustering]
    this.name = `${quoteName(table.keyspace)}.${quoteName(table.name)}`
    this.statics = this.layoutOf('static', table.partitionKey.length)
    this.regulars = this.layoutOf('regular', key.length)
    const names = [...key, ...this.regulars.plain].map(({ name }) => quoteName(name))
    this.insert =
      `INSERT INTO ${this.name} (${names.join(', ')}) ` +
      `VALUES (${names.map(() => '?').join(', ')}) USING TIMESTAMP ? AND TTL ?`
  }

  /** Returns the statements that write a record. They must run in this order. */
  writesOf(record: TableRecord, options: WriteOptions): Write[] {
    const { key, isStatic } = record
    const { nowSeconds, floors, markerTime, span } = options
    const layout = isStatic ? this.statics : this.regulars
    const writes: Write[] = []
    let { columns } = record
    if (floors !== undefined) {
      for (const [column, floor] of floors) writes.push(this.deletion(record, floor, column))
      columns = columns.map((data) => raised(data, floors.get(data.column)))
    }
    const groups = new Groups(layout)
    for (const data of columns) groups.add(data)
    let marked: Group | undefined
    if (!isStatic && (options.hasMarker || columns.length === 0)) {
      const { defaultTtlSeconds } = this.table
      const expiry = defaultTtlSeconds && nowSeconds + defaultTtlSeconds
      marked = groups.at(oldestTime(columns) ?? { timestamp: OLDEST, expiry, ...markerTime })
    }
    for (const group of groups.all) {
      const { time, values } = group
      if (time.expiry !== 0 && time.expiry <= nowSeconds) continue
      if (span !== undefined && (time.timestamp < span[0] || time.timestamp > span[1])) continue
      const ttl = Buffer.allocUnsafe(4)
      ttl.writeInt32BE(time.expiry && time.expiry - nowSeconds)
      const using = [integerValue(time.timestamp, 8), ttl]
      if (group === marked) {
        const plain = values.slice(0, layout.plain.length)
        writes.push({ text: this.insert, values: [...key, ...plain, ...using] })
        if (!group.hasElements) continue
        values.fill(undefined, 0, plain.length)
      }
      writes.push({ text: layout.update, values: [...using, ...values, ...key] })
    }
    return writes
  }

  /** Deletes a column, or else the row, up to the timestamp. Counters take no timestamp. */
  deletion({ key }: RecordKey, timestamp: bigint | undefined, column?: Column): Write {
    const what = column === undefined ? '' : `${quoteName(column.name)} `
    const using = timestamp === undefined ? '' : ' USING TIMESTAMP ?'
    return {
      text: `DELETE ${what}FROM ${this.name}${using} WHERE ${keyRelations(this.table, key.length)}`,
      values: timestamp === undefined ? key : [integerValue(timestamp, 8), ...key],
    }
  }

  /** Removes the present items of a list. It hides no item that is added later. */
  removal({ key }: RecordKey, list: ColumnData): Write {
    const [name, where] = [quoteName(list.column.name), keyRelations(this.table, key.length)]
    const text = `UPDATE ${this.name} USING TIMESTAMP ? SET ${name} = ${name} - ? WHERE ${where}`
    return { text, values: [integerValue(latestTimestamp([list]), 8), list.value, ...key] }
  }

  increment({ key }: RecordKey, column: Column, by: bigint): Write {
    const [name, where] = [quoteName(column.name), keyRelations(this.table, key.length)]
    const text = `UPDATE ${this.name} SET ${name} = ${name} + ? WHERE ${where}`
    return { text, values: [integerValue(by, 8), ...key] }
  }

  private layoutOf(kind: Column['kind'], keyLength: number): Layout {
    const columns = this.table.columns.filter((column) => column.kind === kind)
    const plain = columns.filter(({ type }) => !hasElements(type))
    const slots = new Map<Column, number>()
    const assignments: string[] = []
    for (const column of [...plain, ...columns.filter(({ type }) => hasElements(type))]) {
      const [name, type] = [quoteName(column.name), column.type]
      slots.set(column, assignments.length)
      if (!hasElements(type)) assignments.push(`${name} = ?`)
      else if (type.kind !== 'user') assignments.push(`${name} = ${name} + ?`)
      else for (const field of type.fieldNames) assignments.push(`${name}.${quoteName(field)} = ?`)
    }
    const update =
      `UPDATE ${this.name} USING TIMESTAMP ? AND TTL ? SET ${assignments.join(', ')} ` +
      `WHERE ${keyRelations(this.table, keyLength)}`
    return { update, slots, slotCount: assignments.length, plain }
  }
}

/** Sorts the values and elements of one record into statements. */
class Groups {
  readonly all: Group[] = []
  private readonly lastByTime = new Map<string, Group>()

  constructor(private readonly layout: Layout) {}

  /** Returns the last group with this time, or a new one. */
  at(time: CellTime): Group {
    const last = this.all.at(-1)
    if (last !== undefined && isSameTime(last.time, time)) return last
    return this.lastByTime.get(nameOf(time)) ?? this.begin(time)
  }

  add({ column, value, times }: ColumnData): void {
    const slot = this.layout.slots.get(column)!
    if (!hasElements(column.type)) {
      this.reserve(this.at(times[0]!), value.length).values[slot] = value
    } else if (column.type.kind === 'user') {
      for (const [at, [field]] of elementsOf(column, value).entries()) {
        if (field)
          this.putElements(this.reserve(this.at(times[at]!), field.length), slot + at, field)
      }
    } else {
      let previous = -1
      for (const { time, items, bytes } of runsOf(column, value, times)) {
        const found = this.at(time)
        // The runs of a list must be added in their order.
        const fits = found.values[slot] === undefined && (!isList(column) || found.index > previous)
        const group = this.reserve(fits ? found : this.begin(time), bytes)
        this.putElements(group, slot, joinCollection(column.type as CollectionType, items))
        previous = group.index
      }
    }
  }

  /** Counts the bytes into the group, or into a new one if it is full. Returns that group. */
  private reserve(wanted: Group, bytes: number): Group {
    const isFull = wanted.bytes > 0 && wanted.bytes + bytes > STATEMENT_BYTES_MAX
    const group = isFull ? this.begin(wanted.time) : wanted
    group.bytes += bytes
    return group
  }

  private putElements(group: Group, slot: number, value: Buffer): void {
    group.values[slot] = value
    group.hasElements = true
  }

  private begin(time: CellTime): Group {
    const values = new Array<BoundValue>(this.layout.slotCount).fill(undefined)
    const group = { time, index: this.all.length, values, hasElements: false, bytes: 0 }
    this.all.push(group)
    this.lastByTime.set(nameOf(time), group)
    return group
  }
}

interface Run {
  readonly time: CellTime
  readonly items: Buffer[]
  bytes: number
}

/** Joins the elements that have the same time. In a list, they must also be neighbours. */
function runsOf(column: Column, value: Buffer, times: ColumnData['times']): Run[] {
  const runs: Run[] = []
  const open = new Map<string, Run>()
  for (const [at, parts] of (elementsOf(column, value) as Buffer[][]).entries()) {
    const time = times[at]!
    let run = runs.at(-1)
    if (run && !isSameTime(run.time, time))
      run = isList(column) ? undefined : open.get(nameOf(time))
    if (run === undefined || run.bytes + totalLength(parts) > ELEMENT_BYTES_MAX) {
      run = { time, items: [], bytes: 0 }
      runs.push(run)
      open.set(nameOf(time), run)
    }
    for (const part of parts) {
      run.items.push(part)
      run.bytes += part.length + ELEMENT_OVERHEAD_BYTES
    }
  }
  return runs
}

function raised(data: ColumnData, floor: bigint | undefined): ColumnData {
  if (floor === undefined) return data
  const times = data.times.map((time) => time && { timestamp: floor + 1n, expiry: time.expiry })
  return { ...data, times }
}

function isSameTime(a: CellTime, b: CellTime): boolean {
  return a.timestamp === b.timestamp && a.expiry === b.expiry
}

function nameOf({ timestamp, expiry }: CellTime): string {
  return `${timestamp} ${expiry}`
}
