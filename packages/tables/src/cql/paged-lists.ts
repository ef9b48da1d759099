import { BoundLists, type BoundValue } from '@cassiopeia/cql'
import { BoundedMap } from '@cassiopeia/protocol'
import { BYTES_PER_CHARACTER, type ClientStatement } from './prepared-statements'

/** A search passes all entries. */
const ENTRIES_MAX = 64
/** A driver may fetch the last page from another node, or never. */
const UNUSED_MS_MAX = 30_000

/** A `SELECT` that has further pages. */
interface Paged {
  readonly statement: ClientStatement
  /** Undefined if the statement is prepared. */
  readonly text: string | undefined
  readonly values: readonly BoundValue[]
}

type Entry = Paged & { readonly bytes: number; readonly usedMs: number }

/** Keeps long `IN` lists between the pages of their statements. A miss costs only time. */
export class PagedLists {
  private readonly entries: BoundedMap<Entry, BoundLists>

  constructor(bytesMax: number) {
    this.entries = new BoundedMap({
      entriesMax: ENTRIES_MAX,
      weightMax: bytesMax,
      weigh: ({ bytes }) => bytes,
      keepsOne: true,
    })
  }

  /** Returns the statement of an earlier page, so that its text need not be parsed again. */
  statementOf(text: string, keyspace: string | undefined): ClientStatement | undefined {
    for (const [, entry] of this.entries) {
      if (entry.text === text && entry.statement.keyspace === keyspace) return entry.statement
    }
    return undefined
  }

  /** Removes and returns the lists of an earlier page, or returns empty ones. */
  take(statement: ClientStatement, values: readonly BoundValue[]): BoundLists {
    for (const [lists, entry] of this.entries) {
      if (entry.statement !== statement || !areSame(entry.values, values)) continue
      this.entries.delete(lists)
      return lists
    }
    return new BoundLists()
  }

  /** @param frameBytes The size of the request, which its values keep in memory. */
  keep(lists: BoundLists, paged: Paged, frameBytes: number, usedMs: number): void {
    if (lists.bytes === 0) return
    const bytes =
      Math.ceil(lists.bytes) + frameBytes + (paged.text?.length ?? 0) * BYTES_PER_CHARACTER
    this.entries.set(lists, { ...paged, bytes, usedMs })
  }

  tick(nowMs: number): void {
    for (const [lists, { usedMs }] of this.entries) {
      if (nowMs - usedMs > UNUSED_MS_MAX) this.entries.delete(lists)
    }
  }
}

/** Both lists have a value for each marker of one statement. */
function areSame(a: readonly BoundValue[], b: readonly BoundValue[]): boolean {
  return a.every((value, at) => (value && b[at] ? value.equals(b[at]) : value === b[at]))
}
