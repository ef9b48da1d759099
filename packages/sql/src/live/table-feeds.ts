import type { SqlAccess, SqlTableEvent } from '@cassiopeia/protocol'
import { prefixOf } from '../rows'
import type { RowChange } from '../view/tables'
import { Listeners, type SqlSubscription } from './listeners'

/** Reports the primary keys of changed rows. */
export class TableFeeds {
  private readonly feeds = new Map<string, Listeners<SqlTableEvent>>()

  has(table: string): boolean {
    return this.feeds.has(table)
  }

  /** @throws CassioError CASSIO_FORBIDDEN. */
  follow(
    table: string,
    listener: (event: SqlTableEvent) => void,
    access: SqlAccess | undefined,
  ): SqlSubscription {
    const { feeds } = this
    const feed = feeds.get(table) ?? new Listeners('', [prefixOf(table)], () => feeds.delete(table))
    const subscription = feed.add(listener, access, undefined)
    feeds.set(table, feed)
    return subscription
  }

  onChanges(changes: readonly RowChange[]): void {
    for (const [table, feed] of this.feeds) {
      const keys = changes
        .filter((change) => change.table === table)
        .map(({ key, after }) => ({ type: after ? 'update' : 'delete', key }) as const)
      if (keys.length > 0) feed.send({ type: 'keys', keys })
    }
  }

  fail(error: unknown): void {
    for (const feed of [...this.feeds.values()]) feed.fail(error)
  }
}
