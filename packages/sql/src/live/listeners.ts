import { errorToWire, type SqlAccess, type WireError } from '@cassiopeia/protocol'
import { demand } from '../access'
import { asCassioError } from '../errors'

/** A listener's hold on a subscription. */
export interface SqlSubscription {
  /** For `resume`. Callers with the same query share it. */
  readonly id: string
  /** Call it when the caller's permissions change. Without them, the listener gets 'error'. */
  recheck(access: SqlAccess | undefined): void
  /** May be called twice. */
  close(): void
}

type ErrorEvent = { readonly type: 'error'; readonly error: WireError }

interface Listener<Event> {
  readonly call: (event: Event | ErrorEvent) => void
  access: SqlAccess | undefined
}

/** The callers that follow the same data. Each has its own permissions. */
export class Listeners<Event> {
  private readonly all = new Set<Listener<Event>>()

  /** @param prefixes Those of the keys that the events show. */
  constructor(
    readonly id: string,
    private prefixes: readonly string[],
    private readonly onEmpty: () => void,
  ) {}

  get size(): number {
    return this.all.size
  }

  /** @throws CassioError CASSIO_FORBIDDEN. */
  check(access: SqlAccess | undefined): void {
    demand(access, 'read', this.prefixes)
  }

  /**
   * @param first An event for this listener alone.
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
    if (first !== undefined) this.tell(listener, first)
    return {
      id: this.id,
      recheck: (next) => {
        listener.access = next
        this.recheck(listener)
      },
      close: () => this.remove(listener),
    }
  }

  /** Call it when the events begin to show other keys, as they may with a new schema. */
  show(prefixes: readonly string[]): void {
    this.prefixes = prefixes
    for (const listener of [...this.all]) this.recheck(listener)
  }

  send(event: Event): void {
    for (const listener of [...this.all]) this.tell(listener, event)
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
    this.tell(listener, { type: 'error', error: errorToWire(asCassioError(error)) })
    this.remove(listener)
  }

  private tell(listener: Listener<Event>, event: Event | ErrorEvent): void {
    try {
      if (this.all.has(listener)) listener.call(event)
    } catch {
      // It has missed an event, and must not disturb the view or other listeners.
      this.remove(listener)
    }
  }

  private remove(listener: Listener<Event>): void {
    if (this.all.delete(listener) && this.all.size === 0) this.onEmpty()
  }
}
