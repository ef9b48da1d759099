import { DEFAULT_KEYSPACE, type TableWatchAnswer } from '@cassiopeia/protocol'
import { checkNames, OptionNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import type { WatchOptions } from '../watch/watch'
import { WatchIterator } from '../watch/watch-iterator'
import type { CqlRow } from './cql-types'
import { unpackRow } from './packed-values'

/** Options of `cql.watch`. They mean the same as for keys. */
export type TableWatchOptions = Pick<
  WatchOptions,
  'from' | 'consistency' | 'timeoutMs' | 'onProblem' | 'signal'
>

/** A change of a CQL table, or a gap: a notice that changes may be missing. */
export type TableEvent<Row = CqlRow> = {
  /** Pass it as `from` to continue after this event. Some earlier events may then come again. */
  readonly cursor: string
} & (
  | {
      /** A row was written or deleted. */
      readonly type: 'row'
      /** The columns of its primary key. */
      readonly key: Partial<Row>
      /** The row as it was read after the change; null if it does not exist. */
      readonly row: Row | null
    }
  | {
      /** Any row of a partition may have changed: read the partition. */
      readonly type: 'partition'
      /** The columns of its partition key. */
      readonly key: Partial<Row>
    }
  | {
      /** Any row may have changed: read the table. */
      readonly type: 'gap'
      /** Why changes may be missing. */
      readonly reason: string
    }
)

const OPTION_NAMES: ReadonlySet<string> = new Set([...OptionNames.read, 'from', 'onProblem'])
/** A node forgets a watch after 20 s without a call. */
const KEEP_MS = 5_000

/**
 * Iterates over the changed rows of a table. Several changes of a row may give one event, and one
 * change several. When its node is lost, the watch continues through another one.
 */
export class TableWatch<Row = CqlRow> extends WatchIterator<TableEvent<Row>> {
  private cursor: string | undefined

  /** @internal */
  constructor(caller: Caller, table: string, options: TableWatchOptions) {
    if (typeof table !== 'string') throw new TypeError('the name of a table must be text')
    checkNames(options, OPTION_NAMES)
    super(caller, { table, keyspaceName: caller.keyspaceName ?? DEFAULT_KEYSPACE }, options)
    this.cursor = options.from
    const { signal } = this.aborter
    if (signal.aborted) return
    // Cursors lag behind events. If the node forgot a slow reader, that would never get further.
    const { timers } = caller.session.ports
    const keep = () => {
      this.requests.hurry()
      timer = timers.after(KEEP_MS, keep)
    }
    let timer = timers.after(KEEP_MS, keep)
    signal.addEventListener('abort', () => timer.cancel())
    this.started.catch(() => timer.cancel())
  }

  /** @internal */
  protected take({ place, gap, changes }: TableWatchAnswer): void {
    // Only the last change of an answer gets the new cursor, and a gap, which covers all of them.
    const before = this.cursor ?? place
    const cursorAt = (index: number) => (index + 1 < changes.length ? before : place)
    this.cursor = place
    if (gap !== undefined) this.events.push({ type: 'gap', reason: gap, cursor: place })
    for (const [index, { names, key, row }] of changes.entries()) {
      const known = { key: unpackRow<Partial<Row>>(names, key), cursor: cursorAt(index) }
      if (row === undefined) this.events.push({ type: 'partition', ...known })
      else this.events.push({ type: 'row', ...known, row: row && unpackRow<Row>(names, row) })
    }
  }
}
