import {
  CqlError,
  CqlErrorCode,
  contentOfCell,
  datedCell,
  decodeSchema,
  editForRestore,
  KeyPart,
  keyspaceIdsOf,
  parseRowKey,
  type RestoreEdit,
  storedSchemaOf,
  type Table,
} from '@cassiopeia/cql'
import {
  audited,
  checkWritable,
  fieldsOf,
  haveQuorum,
  type Login,
  type Membership,
  type NodeContext,
  rowsOfKeyspaces,
} from '@cassiopeia/kv'
import {
  CassioError,
  ConsistencyLevel,
  cellKey,
  isTombstone,
  type KeyspaceFillings,
  type ListedTable,
  packedCellsFault,
  restoreRunOf,
  TABLE_GRANTS,
  type TableGrant,
  type TableRestoreParams,
  unpackCells,
} from '@cassiopeia/protocol'
import type { RowStore } from '../rows/row-store'
import type { SchemaService } from '../schema/schema-service'
import { fillingsOf, numbersByKeyspace } from './fillings'

/** How long this node waits for a cluster map that the restore already knows. */
const CATCH_UP_MS = 2_000
/** A call has at most this many cells, so that it takes no long turn of the event loop. */
const CELLS_MAX = 4_096
const READ_KEYS_MAX = 128
const NEEDED_GRANTS: readonly TableGrant[] = ['schema', 'write-table']

export interface TableRestoresParts {
  readonly node: NodeContext
  readonly membership: Membership
  readonly schema: SchemaService
  readonly rows: RowStore
}

type Params<Action> = TableRestoreParams & { readonly action: Action }

/**
 * Serves the calls of `protocol/src/calls/table-restore-calls.ts`. The restore reads the backup and
 * translates its cells; a node only changes the schema, and writes the cells as dated ones.
 *
 * Cells are accepted only for a filling, which no statement reads and no sweep judges. So a restore
 * that was cancelled or overtaken cannot change a table that is in use.
 *
 * The caller has the permission of all restores. It also needs the grants with which statements
 * could replace the table, since a grant for keys says nothing about tables.
 */
export class TableRestores {
  constructor(private readonly parts: TableRestoresParts) {}

  /** Serves `cql-tables`. */
  list({ permissions }: Login): ListedTable[] {
    const isKnown = ({ keyspaceId, name }: Table) =>
      TABLE_GRANTS.some((kind) => permissions.mayUseTable(kind, keyspaceId, name))
    const { tables } = this.parts.schema.current
    return tables.filter(isKnown).map(({ keyspace, name }) => ({ keyspace, name }))
  }

  /** Serves `restore-tables`. @throws CassioError. */
  async answer(given: unknown, deadlineMs: number, login: Login): Promise<unknown> {
    checkWritable(this.parts.node)
    const call = fieldsOf<TableRestoreParams>(given) as TableRestoreParams
    if ('epoch' in call) await this.catchUp(call.epoch)
    try {
      switch (call.action) {
        case 'check':
        case 'begin':
          return await this.begin(call, deadlineMs, login)
        case 'read':
          return this.read(call.keyspaceId, login)
        case 'write':
          return await this.write(call, deadlineMs, login)
        case 'count-missing':
          return await this.countMissing(call, deadlineMs, login)
        case 'switch':
          return await this.switch(call, deadlineMs, login)
        case 'cancel':
          return await this.cancel(call, deadlineMs, login)
        default:
          throw malformed()
      }
    } catch (error) {
      throw error instanceof CqlError ? cassioErrorOf(error) : error
    }
  }

  private async catchUp(epoch: number): Promise<void> {
    const { membership } = this.parts
    if (!Number.isSafeInteger(epoch)) throw malformed()
    if (membership.epoch < epoch) await membership.reach(epoch, CATCH_UP_MS)
    if (membership.epoch >= epoch) return
    throw new CassioError('CASSIO_UNAVAILABLE', 'this node has an old cluster map')
  }

  private async begin(call: Params<'check' | 'begin'>, deadlineMs: number, login: Login) {
    const { keyspaceId, schema: source, after = Number.MAX_SAFE_INTEGER } = call
    if (!Number.isSafeInteger(after) || !Buffer.isBuffer(source)) throw malformed()
    const keyspace = this.nameOf(keyspaceId)
    const edit = { action: 'fill', keyspaceId, source, after } as const
    let names: string[]
    let lastOwn: number
    try {
      names = decodeSchema(source)[0]!.tables.map(({ name }) => name)
      // A definition that cannot be applied must fail here, and not at the leader.
      const before = storedSchemaOf(this.parts.node.view.map)
      const needed = editForRestore(before, edit, keyspace).lastNumber - before.lastNumber
      lastOwn = Math.max(before.lastNumber, call.after ?? 0) + needed
    } catch (error) {
      throw error instanceof CqlError ? error : malformed()
    }
    // User types alone need the grants for all tables.
    for (const name of names.length > 0 ? names : ['']) {
      checkGrants(login, { keyspace, keyspaceId, name })
    }
    if (call.action === 'check') return null
    const what = `begin to restore ${names.length} tables in ${keyspace}`
    const { epoch, lastNumber } = await audited(login, what, this.edit(edit, call, deadlineMs))
    await this.catchUp(epoch)
    const found = this.read(keyspaceId, login)
    // Another restore may have replaced the fillings while this node waited for the members.
    const last = lastNumber ?? lastOwn
    if (!found.tables.some(({ name, number }) => number > last && names.includes(name)))
      return found
    if (lastNumber !== undefined) throw fillingGone()
    // `lastOwn` is too low if any other edit came first. This error makes the client begin again.
    const message = "the leader's answer was lost while the schema changed"
    throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown' })
  }

  private read(keyspaceId: number, login: Login): KeyspaceFillings {
    const { schema, node } = this.parts
    const tables = schema.current.tables
      .filter((table) => table.keyspaceId === keyspaceId && mayRestore(login, table))
      .map(({ stored }) => {
        const { name, number, columns } = stored.filling ?? stored
        const numbers = columns.map((column) => [column.name, column.number] as const)
        return { name, number, isFilling: stored.filling !== undefined, columns: numbers }
      })
    const { epoch, cqlSchema } = node.view.map
    return { epoch, lastNumber: cqlSchema?.lastNumber ?? 0, tables }
  }

  private async write(call: Params<'write' | 'count-missing'>, deadlineMs: number, login: Login) {
    const { QUORUM, EACH_QUORUM } = ConsistencyLevel
    const level = call.consistency === 'EACH_QUORUM' ? EACH_QUORUM : QUORUM
    for (const [table, cells] of this.cellsByFilling(call.cells, login)) {
      await this.parts.rows.writeAsDated(cells, table, level, deadlineMs).catch((error) => {
        if (error.code !== 'CASSIO_STAMP_OLD') throw error
        // Future timestamps can take the replicas' cutoffs past this node's clock for some seconds.
        // This error makes the client try again, and so get later stamps.
        throw new CassioError('CASSIO_TIMEOUT', error.message, { applied: 'unknown' })
      })
    }
    return null
  }

  /** A dated key has a hash of its value, so a key that exists has the right content. */
  private async countMissing(
    call: Params<'write' | 'count-missing'>,
    deadlineMs: number,
    login: Login,
  ): Promise<number> {
    const { rows } = this.parts
    const byPartition = new Map<number, Buffer[]>()
    for (const cell of [...this.cellsByFilling(call.cells, login).values()].flat()) {
      const key = cellKey(datedCell(cell), 0)
      addTo(byPartition, rows.partitionOf(key), key)
    }
    let missing = 0
    for (const keys of byPartition.values()) {
      while (keys.length > 0) {
        const some = keys.splice(0, READ_KEYS_MAX)
        const found = await rows.readCells(some, ConsistencyLevel.QUORUM, deadlineMs)
        missing += found.filter((cell) => cell === undefined || isTombstone(cell, 0)).length
      }
    }
    return missing
  }

  private async switch(call: Params<'switch'>, deadlineMs: number, login: Login) {
    const { keyspaceId, numbers } = call
    const { current } = this.parts.schema
    if (!Array.isArray(numbers)) throw malformed()
    const names = numbers.map((number) => {
      // A repeated call finds that the filling has become the table.
      const table = current.fillingByNumber(number) ?? current.tableByNumber(number)
      if (table?.keyspaceId !== keyspaceId) throw fillingGone()
      checkGrants(login, table)
      return table.name
    })
    const what = `restore the tables ${names.join(', ')} in ${this.nameOf(keyspaceId)}`
    const edit = this.edit({ action: 'switch', keyspaceId, numbers }, call, deadlineMs)
    const { behind } = await audited(login, what, edit)
    const { view } = this.parts.node
    if (!haveQuorum(view, behind, rowsOfKeyspaces(view, [keyspaceId]))) return behind
    // Writes after the restore's end must not be lost, so the client has to repeat this call.
    const message =
      `the tables of ${this.nameOf(keyspaceId)} were replaced, but ${behind.join(', ')} ` +
      'may still write to the former ones'
    const advice = 'Repeat the command when these nodes are back.'
    throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown', advice })
  }

  private async cancel(call: Params<'cancel'>, deadlineMs: number, login: Login): Promise<number> {
    const lastNumber = 'lastNumber' in call ? call.lastNumber : Number.POSITIVE_INFINITY
    const fillings = fillingsOf(this.parts.schema.current).filter(
      (each) => each.stored.number <= lastNumber && mayRestore(login, each),
    )
    for (const [keyspaceId, numbers] of numbersByKeyspace(fillings)) {
      const what = `give up the restore of tables in ${this.nameOf(keyspaceId)}`
      await audited(
        login,
        what,
        this.edit({ action: 'abandon', keyspaceId, numbers }, call, deadlineMs),
      )
    }
    return fillings.length
  }

  /** Checks all cells of a call, before any of them is written. */
  private cellsByFilling(packed: unknown, login: Login): Map<Table, Buffer[]> {
    if (!Buffer.isBuffer(packed) || packedCellsFault(packed) !== undefined) throw malformed()
    const cells = unpackCells(packed)
    if (cells.length > CELLS_MAX) throw malformed()
    const { current } = this.parts.schema
    const byTable = new Map<Table, Buffer[]>()
    for (const cell of cells) {
      const key = parseRowKey(cellKey(cell, 0))
      if (key === undefined || key.part === KeyPart.header || key.isDated) throw malformed()
      const table = current.fillingByNumber(key.tableNumber)
      if (table?.keyspaceId !== key.keyspaceId) throw fillingGone()
      if (!byTable.has(table)) checkGrants(login, table)
      // One unreadable cell would make every read of its row fail.
      contentOfCell(cell)
      addTo(byTable, table, cell)
    }
    return byTable
  }

  private edit(edit: RestoreEdit, call: TableRestoreParams, deadlineMs: number) {
    return this.parts.schema
      .changeForRestore(edit, deadlineMs, restoreRunOf(call))
      .catch((error) => {
        throw error instanceof CqlError ? cassioErrorOf(error) : error
      })
  }

  private nameOf(keyspaceId: number): string {
    for (const [name, id] of keyspaceIdsOf(this.parts.node.view.map)) {
      if (id === keyspaceId) return name
    }
    const message = 'the keyspace was dropped, or has a name that CQL reserves'
    throw new CassioError('CASSIO_NO_KEYSPACE', message)
  }
}

type TableName = Pick<Table, 'keyspace' | 'keyspaceId' | 'name'>

function mayRestore({ permissions }: Login, { keyspaceId, name }: TableName): boolean {
  return NEEDED_GRANTS.every((kind) => permissions.mayUseTable(kind, keyspaceId, name))
}

function checkGrants(login: Login, { keyspace, keyspaceId, name }: TableName): void {
  for (const kind of NEEDED_GRANTS) {
    if (login.permissions.mayUseTable(kind, keyspaceId, name)) continue
    throw login.refuseTable(kind, 'a restore', keyspace, name)
  }
}

function addTo<Key, Item>(lists: Map<Key, Item[]>, key: Key, item: Item): void {
  const list = lists.get(key)
  if (list === undefined) lists.set(key, [item])
  else list.push(item)
}

function cassioErrorOf({ code, message }: CqlError): CassioError {
  if (code === CqlErrorCode.unavailable) return new CassioError('CASSIO_UNAVAILABLE', message)
  if (code !== CqlErrorCode.writeTimeout) return new CassioError('CASSIO_REFUSED', message)
  return new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown' })
}

function fillingGone(): CassioError {
  const message = 'a table was dropped, or its restore was cancelled or has begun again'
  return new CassioError('CASSIO_REFUSED', message, { advice: 'Repeat the command.' })
}

function malformed(): CassioError {
  return new CassioError('CASSIO_INVALID', 'the call is malformed')
}
