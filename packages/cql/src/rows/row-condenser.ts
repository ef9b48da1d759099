import { KeyMap, setCellSize } from '@cassiopeia/protocol'
import { type CqlError, invalid, laterSchemaError } from '../common/errors'
import { groupBy } from '../common/group-by'
import type { Table } from '../schema'
import { quoteName } from '../syntax'
import { splitPartitionKey, toLiteral } from '../types'
import { contentBytes, contentOfCell, writeContent } from './cell-value'
import { readClustering } from './clustering'
import {
  compareVersions,
  deletedUpTo,
  isDeletion,
  isLiveEntry,
  NEVER,
  pathIdentity,
  type Version,
} from './hides'
import type { Entry } from './row'
import { KeyPart, keyEndOf, PARTITION_KEY_AT, TOKEN_END } from './row-key'

/** The winners may take this many times the limit of a row. Each counts 64 bytes more. */
const HELD_FACTOR = 4
const WINNER_BYTES = 64
const NO_BYTES = Buffer.alloc(0)
const DELETE = 'delete'

/** A cell without its entries. Bytes are Latin-1 strings, which keep no page or pool in memory. */
interface Origin {
  readonly headerAndKey: string
  readonly timestamp: bigint
  readonly clustering: readonly string[] | undefined
}

/** An entry that no other has hidden so far. */
interface Winner {
  readonly origin: Origin
  /** Its path and its value are empty. */
  readonly entry: Entry
  readonly path: string
  /** Undefined if it was dropped for lack of memory. */
  value: string | undefined
  /** Its share of the memory, without the value. */
  readonly bytes: number
}

/**
 * Reduces a row of any size to the entries that are not hidden (`hides.ts`), in bounded memory.
 *
 * Cells come in the order of their shapes, so an entry may come long before the one that hides it.
 * If the winners so far take too much memory, the condenser drops their values, and if that is not
 * enough, all but the deletions. It then needs all cells a second time, and knows what is hidden.
 */
export class RowCondenser {
  /** By subject. The winners of one cell are in the order of its entries. */
  private readonly winners = new KeyMap<Winner>()
  private bytes = 0
  private isSecondPass = false
  private hasForgotten = false

  /**
   * @param prefix All keys of the row begin with it.
   * @param covered The highest timestamp that deletes of ranges or of the CQL partition hide.
   */
  constructor(
    private readonly table: Table,
    private readonly prefix: Buffer,
    private readonly covered: bigint,
    private readonly nowSeconds: number,
    private readonly bytesMax: number,
  ) {}

  /** Keeps no view of the live cell. @throws CqlError `invalid` if the row is too large. */
  add(cell: Buffer): void {
    const { timestamp, entries, clustering } = contentOfCell(cell)
    let origin: Origin | undefined
    for (const entry of entries) {
      if (this.isDeleted(entry, timestamp)) continue
      const subject = this.subjectOf(entry)
      const held = this.winners.get(subject)
      if (held !== undefined) {
        if (!replaces(entry, timestamp, held)) continue
        this.remove(subject, held)
      }
      const path = entry.kind === 'element' ? textOf(entry.path) : ''
      const bytes = WINNER_BYTES + path.length + (origin === undefined ? keyEndOf(cell) : 0)
      origin ??= {
        headerAndKey: cell.toString('latin1', 0, keyEndOf(cell)),
        timestamp,
        clustering: clustering?.map(textOf),
      }
      const isLive = isLiveEntry(entry, this.nowSeconds)
      const value = isLive && 'value' in entry ? textOf(entry.value!) : ''
      this.winners.set(subject, { origin, entry: emptied(entry, isLive), path, value, bytes })
      this.bytes += bytes + value.length
    }
    if (this.bytes > HELD_FACTOR * this.bytesMax) this.shrink()
  }

  /** Call it after the row's last cell. @returns whether all cells must be added again. */
  endPass(): boolean {
    this.removeDeleted()
    if (this.isSecondPass) return false
    this.isSecondPass = true
    return this.hasForgotten || [...this.winners.values()].some(({ value }) => value === undefined)
  }

  /**
   * Returns the cells that have winners, with only those, under their own keys and stamps.
   * @throws CqlError `invalid` if the live entries are too large.
   */
  cells(): Buffer[] {
    // A value is still missing only if the second pass has read other replicas, which lack it.
    const winners = [...this.winners.values()].filter(({ value }) => value !== undefined)
    let liveBytes = 0
    for (const { entry, path, value } of winners) {
      if (isLiveEntry(entry, this.nowSeconds)) liveBytes += path.length + value!.length
    }
    if (liveBytes > this.bytesMax) throw this.tooLarge()
    const byOrigin = groupBy(winners, ({ origin }) => origin)
    return byOrigin.map((own) => cellOf(own[0]!.origin, own.map(entryOf)))
  }

  /** Frees a quarter of the memory at least, so that it is rarely needed. */
  private shrink(): void {
    const wanted = (HELD_FACTOR - 1) * this.bytesMax
    this.removeDeleted()
    if (this.bytes <= wanted) return
    if (this.isSecondPass) throw this.tooLarge()
    for (const winner of this.winners.values()) {
      if (!winner.value) continue
      this.bytes -= winner.value.length
      winner.value = undefined
    }
    if (this.bytes <= wanted) return
    this.hasForgotten = true
    for (const [subject, winner] of this.winners) {
      if (!isDeletion(winner.entry)) this.remove(subject, winner)
    }
  }

  private removeDeleted(): void {
    for (const [subject, winner] of this.winners) {
      if (this.isDeleted(winner.entry, winner.origin.timestamp)) this.remove(subject, winner)
    }
  }

  private remove(subject: string, { bytes, value }: Winner): void {
    this.winners.delete(subject)
    this.bytes -= bytes + (value?.length ?? 0)
  }

  /** Whether the entry's column was dropped, or a deletion of a wider target hides the entry. */
  private isDeleted(entry: Entry, timestamp: bigint): boolean {
    if (timestamp <= this.covered) return true
    if (entry.kind === 'delete') return false
    if (timestamp <= this.deletedBy(DELETE)) return true
    if (entry.kind === 'marker') return false
    if (entry.column > this.table.lastNumber) throw laterSchemaError()
    if (!this.table.columnsByNumber.has(entry.column)) return true
    return entry.kind === 'element' && timestamp <= this.deletedBy(`${entry.column}`)
  }

  private deletedBy(subject: string): bigint {
    const held = this.winners.get(subject)
    return held && isDeletion(held.entry) ? deletedUpTo(held.entry, held.origin.timestamp) : NEVER
  }

  private subjectOf(entry: Entry): string {
    if (!('column' in entry)) return entry.kind
    if (entry.kind !== 'element') return `${entry.column}`
    const column = this.table.columnsByNumber.get(entry.column)
    return `${entry.column} ${textOf(pathIdentity(column, entry.path))}`
  }

  private tooLarge(): CqlError {
    return invalid(
      `A row has more than ${this.bytesMax} bytes, or too many elements, so it cannot be read. ` +
        'Delete it, and store the elements of its collections as rows. ' +
        `It is ${nameOfRow(this.table, this.prefix)}.`,
    )
  }
}

/** A scan fails at a row that is too large, so only the error can tell its key. */
function nameOfRow(table: Table, prefix: Buffer): string {
  const partAt = PARTITION_KEY_AT + prefix.readUInt16BE(TOKEN_END)
  const isStatic = prefix[partAt] === KeyPart.statics
  const values = [
    ...splitPartitionKey(prefix.subarray(PARTITION_KEY_AT, partAt), table.partitionKey.length),
    ...(isStatic ? [] : readClustering(table, { bytes: prefix, at: partAt + 1 })),
  ]
  const columns = [...table.partitionKey, ...table.clustering]
  const relations = values.map((value, at) => {
    const { name, type } = columns[at]!
    return `${quoteName(name)} = ${toLiteral(type, value)}`
  })
  return `the ${isStatic ? 'static row' : 'row'} with ${relations.join(' AND ')}`
}

/** An entry also replaces itself, so that the second pass restores its value. */
function replaces(entry: Entry, timestamp: bigint, held: Winner): boolean {
  const heldTime = held.origin.timestamp
  if (timestamp !== heldTime) return timestamp > heldTime
  if (!isDeletion(entry)) return compareVersions(entry, 0n, entryOf(held) as Version, 0n) >= 0
  return deletedUpTo(entry, 0n) >= deletedUpTo(held.entry as typeof entry, 0n)
}

/** An expired entry gets the earliest expiry, so that no other node takes it for an empty value. */
function emptied(entry: Entry, isLive: boolean): Entry {
  if (!('value' in entry)) return entry
  const value = entry.value && NO_BYTES
  const expiry = isLive ? entry.expiry : 1
  if (entry.kind === 'value') return { ...entry, value, expiry }
  return { ...entry, value, expiry, path: NO_BYTES }
}

function entryOf({ entry, path, value: text = '' }: Winner): Entry {
  if (!('value' in entry)) return entry
  const value = entry.value && bytesOf(text)
  return entry.kind === 'value' ? { ...entry, value } : { ...entry, value, path: bytesOf(path) }
}

function cellOf({ headerAndKey, timestamp, clustering }: Origin, entries: Entry[]): Buffer {
  const content = { timestamp, entries, clustering: clustering?.map(bytesOf), isSwept: true }
  const cell = Buffer.allocUnsafe(headerAndKey.length + contentBytes(content))
  writeContent(cell, cell.write(headerAndKey, 'latin1'), content)
  setCellSize(cell, 0, cell.length)
  return cell
}

function textOf(bytes: Buffer): string {
  return bytes.toString('latin1')
}

function bytesOf(text: string): Buffer {
  return Buffer.from(text, 'latin1')
}
