import type { Schema, Table } from '@cassiopeia/cql'

export interface KnownTablesOwner {
  /** Returns a time above the stamps that any node has given out so far. */
  aboveStampsMs(): number
  onDead(keyspaceId: number, number: number): void
  /** The keyspace may have cells to sweep although nothing was written. */
  onChanged(keyspaceId: number): void
}

/** Follows the schema, and tells the sweep what each change means for it. Pure. */
export class KnownTables {
  /** The keyspaces that have tables now. */
  keyspaceIds: ReadonlySet<number> = new Set()
  private schema: Schema | undefined
  /** By table number: see `SweepTerms.completeMs`. */
  private readonly completeMs = new Map<number, number>()
  /**
   * The keyspaces of numbers that have cells, but are neither a table nor dead. A restore is
   * filling such a table, or it is newer than this node's map, or its keyspace's drop can be
   * undone.
   */
  private readonly undecided = new Map<number, number>()

  constructor(private readonly owner: KnownTablesOwner) {}

  setSchema(schema: Schema): void {
    const { owner, completeMs, undecided } = this
    const before = this.schema
    if (schema === before) return
    this.schema = schema
    this.keyspaceIds = new Set(schema.tables.map(({ keyspaceId }) => keyspaceId))
    for (const old of before?.tables ?? []) {
      // A restore can be cancelled before any pass has met the cells of its filling.
      const { filling } = old.stored
      if (filling !== undefined) undecided.set(filling.number, old.keyspaceId)
      const table = schema.tableByNumber(old.number)
      if (table === undefined) {
        completeMs.delete(old.number)
        undecided.set(old.number, old.keyspaceId)
      } else if (table !== old && freesMore(old, table)) owner.onChanged(table.keyspaceId)
    }
    for (const { number } of schema.tables) {
      if (!completeMs.has(number)) completeMs.set(number, owner.aboveStampsMs())
    }
    for (const [number, keyspaceId] of undecided) {
      if (schema.isDead(number)) owner.onDead(keyspaceId, number)
      else if (schema.tableByNumber(number) !== undefined) owner.onChanged(keyspaceId)
      else continue
      undecided.delete(number)
    }
  }

  /** Call this for each number that has live cells. @returns the table, if it may be swept. */
  meet(keyspaceId: number, number: number): Table | undefined {
    const table = this.schema!.tableByNumber(number)
    if (table !== undefined) return table.keyspaceId === keyspaceId ? table : undefined
    if (this.schema!.isDead(number)) this.owner.onDead(keyspaceId, number)
    else this.undecided.set(number, keyspaceId)
    return undefined
  }

  completeMsOf(number: number): number {
    return this.completeMs.get(number) ?? this.owner.aboveStampsMs()
  }
}

function freesMore(old: Table, table: Table): boolean {
  const isDropped = old.columns.some(({ number }) => !table.columnsByNumber.has(number))
  return isDropped || table.gcGraceSeconds < old.gcGraceSeconds
}
