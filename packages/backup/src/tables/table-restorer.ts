import { CqlError, type StoredTable } from '@cassiopeia/cql'
import {
  CassioError,
  type KeyspaceFillings,
  type NumberedTable,
  sha256Hex,
} from '@cassiopeia/protocol'
import { shareBelow } from '../cells/keyspace-cells'
import { InFlightCalls } from '../copy/in-flight-calls'
import type { SavedPoint } from '../repository/saved-point'
import type { Changes, Mode } from '../restore/changes'
import { sendReportOnce } from '../restore/restore-record'
import type { RestoredKeyspaces } from '../restore/restored-keyspaces'
import {
  callTables,
  callTablesOnce,
  type TableChoice,
  type TablesMark,
} from '../restore/table-choice'
import type { Target } from '../restore/target'
import { type RowsPage, readRows, type TableRoute } from './point-rows'
import { type SavedSchema, savedSchemaOf } from './saved-schema'

/** The limits of one call, unless a single cell is larger. */
const CALL_BYTES_MAX = 256 * 1024
const CALL_CELLS_MAX = 512
/** Each call is up to 64 concurrent mutations at its node. */
const CALLS_MAX = 16
const HASH_DIGITS = 16

export interface TableRestorerParts {
  readonly target: Target
  readonly point: SavedPoint
  readonly keyspaces: RestoredKeyspaces
  readonly choice: TableChoice
}

interface ChosenKeyspace extends SavedSchema {
  readonly savedId: number
}

/** A table of the backup, and the table of the cluster that gets its cells. */
interface Pair {
  readonly savedId: number
  readonly saved: StoredTable
  readonly keyspaceId: number
  readonly table: NumberedTable
}

/**
 * Restores the CQL tables of a point. Only this folder needs `@cassiopeia/cql`, and it is loaded
 * only for a point with tables.
 *
 * 1. `check` asks whether the saved user types fit those of the cluster. Nothing has changed yet.
 * 2. `fill` gives each table a *filling*: a hidden table with the saved definition and new numbers.
 *    A missing table is created empty. Then it sends the point's cells (`point-rows`), which the
 *    nodes write as dated ones. They keep their timestamps, and no later delete can hide them,
 *    because those deletes lie under the table's former number.
 * 3. `replace` lets the fillings replace their tables, in one step for each keyspace.
 *
 * A cell always gets the same key, so any part of step 2 may be repeated. A later run continues the
 * fillings of a killed one if they are still those that `mark` names. Otherwise it begins new ones,
 * and the sweep frees the former ones.
 *
 * @see docs/internals/backups.md
 */
export class TableRestorer {
  /** The fraction of the present pass that is done. */
  done = 0
  /** Where a later run can continue. Undefined until the fillings exist. */
  mark: TablesMark | undefined
  private readonly chosen: readonly ChosenKeyspace[]
  private pairs: readonly Pair[] = []
  private epoch = 0

  constructor(private readonly parts: TableRestorerParts) {
    const { schemas, only } = parts.choice
    this.chosen = schemas.map((each) => ({
      savedId: each.keyspaceId,
      ...savedSchemaOf(each, only),
    }))
  }

  /** @throws CassioError CASSIO_REFUSED; CASSIO_FORBIDDEN. */
  async check(): Promise<void> {
    for (const { savedId, content: schema } of this.chosen) {
      const keyspaceId = this.parts.keyspaces.all.get(savedId)!.id
      if (keyspaceId === undefined) continue
      await callTables(this.parts.target, { action: 'check', keyspaceId, schema })
    }
  }

  /** Step 2. A dry pass only counts. @param earlier Where an earlier run has stopped. */
  async fill(mode: Mode, changes: Changes, earlier: TablesMark | undefined): Promise<void> {
    const tables = changes.tables!
    const count = (cells: readonly Buffer[]) => {
      tables.cells += cells.length
      for (const { length } of cells) changes.bytes += length
    }
    if (mode.isDry) {
      for await (const { cells, nextPartition } of this.pages(this.unchangedPairs(), 0)) {
        count(cells)
        this.done = shareBelow(this.parts.point, nextPartition)
      }
    } else {
      const ids = await this.findFillings('read')
      const isContinued = ids === earlier?.ids
      const mark = isContinued ? earlier : { ids: await this.findFillings('begin'), partition: 0 }
      this.mark = mark
      await this.send(
        mark.partition,
        async (cells) => {
          await this.call('write', cells)
          count(cells)
        },
        (partition) => {
          this.mark = { ids: mark.ids, partition }
          this.done = shareBelow(this.parts.point, partition)
        },
      )
      // Only a filling can be compared cell by cell: a sweep removes the hidden cells of a table.
      if (mode.trial !== undefined) tables.missingCells = await this.countMissing()
    }
    this.done = 1
  }

  /** Step 3. @returns the addresses of the members that may still use the former tables. */
  async replace(): Promise<string[]> {
    // An earlier run may have replaced a table without learning that enough nodes know it.
    const { pairs, epoch } = this
    const behind = new Set<string>()
    for (const keyspaceId of new Set(pairs.map((pair) => pair.keyspaceId))) {
      const own = pairs.filter((pair) => pair.keyspaceId === keyspaceId)
      const numbers = own.map(({ table }) => table.number)
      const call = { action: 'switch', epoch, keyspaceId, numbers } as const
      for (const address of await callTables(this.parts.target, call)) behind.add(address)
    }
    return [...behind]
  }

  /** The other pairs are of tables that an earlier run has already replaced. */
  private get fillings(): Pair[] {
    return this.pairs.filter(({ table }) => table.isFilling)
  }

  /** Sets `pairs`. @returns a hash of their numbers, which a switch does not change. */
  private async findFillings(action: 'read' | 'begin'): Promise<string> {
    const { target, keyspaces } = this.parts
    const pairs: Pair[] = []
    for (const { savedId, tables, content: schema } of this.chosen) {
      const keyspaceId = keyspaces.all.get(savedId)!.id!
      const found = await target.retried(async () => {
        const present = await this.readFillings(keyspaceId)
        if (action === 'read') return present
        return callTablesOnce(target, { action, keyspaceId, schema, after: present.lastNumber })
      })
      this.epoch = Math.max(this.epoch, found.epoch)
      const byName = new Map(found.tables.map((table) => [table.name, table]))
      for (const saved of tables) {
        const table = byName.get(saved.name)
        if (action === 'begin' && !(table?.isFilling && hasColumnsOf(saved, table))) {
          const message = `the table ${saved.name} was changed while its restore began`
          throw new CassioError('CASSIO_REFUSED', message, { advice: 'Repeat the command.' })
        }
        if (table !== undefined) pairs.push({ savedId, saved, keyspaceId, table })
      }
    }
    this.pairs = pairs
    return sha256Hex(pairs.map(({ table }) => table.number).join()).slice(0, HASH_DIGITS)
  }

  private async readFillings(keyspaceId: number): Promise<KeyspaceFillings> {
    const { target } = this.parts
    // The leader's epoch keeps a node with an old map from hiding another restore's fillings.
    const { epoch } = await sendReportOnce(target, { action: 'read' })
    return callTablesOnce(target, { action: 'read', epoch, keyspaceId })
  }

  /** Pairs each saved table with itself, for a pass that has no fillings. */
  private unchangedPairs(): Pair[] {
    return this.chosen.flatMap(({ savedId, tables }) =>
      tables.map((saved) => {
        const columns = saved.columns.map(({ name, number }) => [name, number] as const)
        const table = { name: saved.name, number: saved.number, isFilling: false, columns }
        return { savedId, saved, keyspaceId: savedId, table }
      }),
    )
  }

  private async countMissing(): Promise<number> {
    let missing = 0
    await this.send(0, async (cells) => {
      const more = await this.call('count-missing', cells)
      missing += more
    })
    return missing
  }

  /**
   * Passes the point's cells to `work` in portions, several at a time, and repeats what fails.
   * @param onDone Called with a partition of the point below which all work is done.
   */
  private async send(
    fromPartition: number,
    work: (cells: readonly Buffer[]) => Promise<void>,
    onDone?: (partition: number) => void,
  ): Promise<void> {
    const { retryPolicy } = this.parts.target
    const calls = new InFlightCalls(retryPolicy, CALLS_MAX)
    /** The pages whose calls may still be in flight, each with the number of its last call. */
    const open: { readonly number: number; readonly nextPartition: number }[] = []
    const report = () => {
      while (open.length > 0 && open[0]!.number <= calls.doneUpTo) {
        const { nextPartition } = open.shift()!
        onDone?.(nextPartition)
      }
    }
    let number = 0
    retryPolicy.succeeded()
    for await (const { cells, nextPartition } of this.pages(this.fillings, fromPartition)) {
      for (const portion of portionsOf(cells)) {
        await calls.untilMayStart('')
        number += 1
        calls.start(String(number), number, portion.bytes, () => work(portion.cells))
      }
      if (open.at(-1)?.number === number) open.pop()
      open.push({ number, nextPartition })
      report()
    }
    await calls.settled()
    report()
  }

  private async *pages(pairs: readonly Pair[], from: number): AsyncGenerator<RowsPage, void> {
    const { target, point } = this.parts
    if (pairs.length === 0) return
    const routes = new Map(pairs.map((pair) => [pair.saved.number, routeOf(pair)]))
    try {
      for await (const page of readRows(point, routes, from)) {
        target.checkRunning()
        yield page
      }
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      const message = 'the backup has rows in a format that this program does not know'
      throw new CassioError('CASSIO_INVALID', message, { advice: 'Upgrade this program.' })
    }
  }

  private call<Action extends 'write' | 'count-missing'>(action: Action, cells: readonly Buffer[]) {
    const { target } = this.parts
    const { consistency } = target.request
    const call = { action, epoch: this.epoch, cells: Buffer.concat(cells), consistency }
    return callTablesOnce(target, call)
  }
}

/** Columns are matched by name. */
function routeOf({ savedId, saved, keyspaceId, table }: Pair): TableRoute {
  const numbers = new Map(table.columns)
  return {
    savedKeyspaceId: savedId,
    saved,
    to: { keyspaceId, number: table.number },
    columns: new Map(saved.columns.map(({ name, number }) => [number, numbers.get(name)!])),
  }
}

function hasColumnsOf({ columns }: StoredTable, table: NumberedTable): boolean {
  return (
    columns.length === table.columns.length &&
    columns.every(({ name }, at) => name === table.columns[at]![0])
  )
}

function* portionsOf(cells: readonly Buffer[]): Generator<{ cells: Buffer[]; bytes: number }> {
  let portion = { cells: [] as Buffer[], bytes: 0 }
  for (const cell of cells) {
    const { length } = portion.cells
    if (length === CALL_CELLS_MAX || (length > 0 && portion.bytes + cell.length > CALL_BYTES_MAX)) {
      yield portion
      portion = { cells: [], bytes: 0 }
    }
    portion.cells.push(cell)
    portion.bytes += cell.length
  }
  if (portion.cells.length > 0) yield portion
}
