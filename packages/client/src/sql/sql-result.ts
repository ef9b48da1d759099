import { pack } from '@cassiopeia/protocol'

type Values = readonly unknown[]

export interface RowChange {
  readonly id: number
  /** Undefined for an insert. */
  readonly before: Values | undefined
  /** Undefined for a delete. */
  readonly values: Values | undefined
}

/**
 * The rows of a subscribed query, and how they differ from the rows that the reader has received. A
 * row keeps its id when the subscription moves to another node. A slow reader gets only the latest
 * values of each row, so memory is bounded by the size of the result. Pure.
 */
export class SqlResult {
  private rows = new Map<number, Values>()
  /** Maps the node's row ids to our row ids. */
  private ids = new Map<unknown, number>()
  /** For each row with undelivered changes: the values that the reader got last. */
  private delivered = new Map<number, Values | undefined>()
  private lastId = 0

  get hasChanges(): boolean {
    return this.delivered.size > 0
  }

  /** @param changes Each is `[the node's row id, type of change, ...values]`. */
  change(changes: readonly Values[]): void {
    for (const [given, type, ...values] of changes) {
      const id = this.ids.get(given) ?? ++this.lastId
      if (type === 'delete') this.ids.delete(given)
      else this.ids.set(given, id)
      this.set(id, type === 'delete' ? undefined : values)
    }
  }

  /**
   * Replaces the whole result. New rows are matched with the current rows first by all their
   * values, then by their keys.
   * @param rows Each is `[the node's row id, ...values]`.
   * @param key The positions of the columns that identify a row.
   */
  replace(rows: readonly Values[], key: readonly number[]): void {
    const unmatched = new Map(this.rows)
    let fresh = rows.map(([given, ...values]) => ({ given, values }))
    this.ids = new Map()
    const byKey = (values: Values) => textOf(key.map((at) => values[at]))
    for (const nameOf of key.length > 0 ? [textOf, byKey] : [textOf]) {
      if (unmatched.size === 0) break
      const byName = new Map<string, number[]>()
      for (const [id, values] of unmatched) {
        const name = nameOf(values)
        if (!byName.get(name)?.push(id)) byName.set(name, [id])
      }
      fresh = fresh.filter(({ given, values }) => {
        const id = byName.get(nameOf(values))?.pop()
        if (id === undefined) return true
        unmatched.delete(id)
        this.ids.set(given, id)
        if (nameOf === byKey) this.set(id, values)
        return false
      })
    }
    for (const id of unmatched.keys()) this.set(id, undefined)
    this.change(fresh.map(({ given, values }) => [given, 'insert', ...values]))
  }

  /** Returns undelivered changes. Deletes come first, as a key may have moved to another row. */
  take(): RowChange[] {
    const changes = [...this.delivered]
      .map(([id, before]) => ({ id, before, values: this.rows.get(id) }))
      .filter(({ before, values }) => !(before && values && textOf(before) === textOf(values)))
    this.delivered = new Map()
    return [...changes.filter(({ values }) => !values), ...changes.filter(({ values }) => values)]
  }

  private set(id: number, values: Values | undefined): void {
    if (!this.delivered.has(id)) this.delivered.set(id, this.rows.get(id))
    if (values !== undefined) this.rows.set(id, values)
    else {
      this.rows.delete(id)
      if (this.delivered.get(id) === undefined) this.delivered.delete(id)
    }
  }
}

function textOf(values: Values): string {
  return pack(values).toString('latin1')
}
