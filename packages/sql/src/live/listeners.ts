import {
  CassioError,
  errorToWire,
  invalid,
  type SqlAccess,
  type SqlTableEvent,
  type WireError,
} from '@cassiopeia/protocol'
import { allows, requireAccess } from '../access'
import { asCassioError } from '../errors'
import { prefixOf } from '../rows'
import type { Schema } from '../schema/schema'
import type { RowChange } from '../view/tables'

/** The handle that a listener gets for its subscription. */
export interface SqlSubscription {
  /** The id to pass to `resume`. Callers with the same query share it. */
  readonly id: string
  /** Call it after a change of permissions. If access is lost, the listener gets 'error'. */
  recheck(access: SqlAccess | undefined): void
  /** May be called twice. */
  close(): void
}

type ErrorEvent = { readonly type: 'error'; readonly error: WireError }

interface Listener<Event> {
  readonly call: (event: Event | ErrorEvent) => void
  access: SqlAccess | undefined
}

/** The listeners that follow the same data. Each listener has its own permissions. */
export class Listeners<Event> {
  private readonly all = new Set<Listener<Event>>()
  /** The initial `prefixes`. An error that named a later prefix could reveal a hidden table. */
  private readonly known: readonly string[]

  /** @param prefixes A listener needs the permission to read the keys with these prefixes. */
  constructor(
    readonly id: string,
    private prefixes: readonly string[],
    private readonly onEmpty: () => void,
  ) {
    this.known = prefixes
  }

  get size(): number {
    return this.all.size
  }

  /** @throws CassioError CASSIO_FORBIDDEN. */
  check(access: SqlAccess | undefined): void {
    const missing = this.prefixes.find((prefix) => !allows(access, 'read', Buffer.from(prefix)))
    if (missing === undefined) return
    if (this.known.includes(missing)) requireAccess(access, 'read', [missing])
    const message = 'with the new schema, the query needs the permission to read another table'
    throw new CassioError('CASSIO_FORBIDDEN', message)
  }

  /**
   * @param first An initial event, sent only to this listener.
   * @throws CassioError CASSIO_FORBIDDEN.
   */
  add(
    call: Listener<Event>['call'],
    access: SqlAccess | undefined,
    first: Event | undefined,
  ): SqlSubscription {
    this.check(access)
    const listener = { call, access }
    this.all.add(listener)
    if (first !== undefined) this.deliver(listener, first)
    return {
      id: this.id,
      recheck: (next) => {
        listener.access = next
        this.recheck(listener)
      },
      close: () => this.remove(listener),
    }
  }

  /** Rechecks all listeners against new prefixes: a new schema can change what a query reads. */
  setPrefixes(prefixes: readonly string[]): void {
    this.prefixes = prefixes
    for (const listener of [...this.all]) this.recheck(listener)
  }

  send(event: Event): void {
    for (const listener of [...this.all]) this.deliver(listener, event)
  }

  fail(error: unknown): void {
    for (const listener of [...this.all]) this.end(listener, error)
  }

  private recheck(listener: Listener<Event>): void {
    try {
      this.check(listener.access)
    } catch (error) {
      this.end(listener, error)
    }
  }

  private end(listener: Listener<Event>, error: unknown): void {
    this.deliver(listener, { type: 'error', error: errorToWire(asCassioError(error)) })
    this.remove(listener)
  }

  private deliver(listener: Listener<Event>, event: Event | ErrorEvent): void {
    try {
      if (this.all.has(listener)) listener.call(event)
    } catch {
      // A listener that throws has missed an event. Drop it, without disturbing other listeners.
      this.remove(listener)
    }
  }

  private remove(listener: Listener<Event>): void {
    if (this.all.delete(listener) && this.all.size === 0) this.onEmpty()
  }
}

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

  endDropped({ tables }: Schema): void {
    for (const [table, feed] of [...this.feeds]) {
      if (!tables.has(table)) feed.fail(invalid(`no such table: ${table}`))
    }
  }

  fail(error: unknown): void {
    for (const feed of [...this.feeds.values()]) feed.fail(error)
  }
}
