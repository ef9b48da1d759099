import { CassioError } from '@cassiopeia/protocol'
import type { Encoded } from './thread/messages'

/** The limit for one client's unread output, not counting the largest of its events. */
const BACKLOG_BYTES_MAX = 16 * 1024 * 1024
/** The memory overhead of an event, besides its bytes. */
const EVENT_BYTES = 200

/** Counts the bytes in all `UnsentOutput` queues of a node. */
export interface UnsentTotal {
  bytes: number
  readonly bytesMax: number
}

/** The results or events that one client has not read yet. */
export class UnsentOutput<Item> {
  private readonly items: { readonly item: Item; readonly bytes: number }[] = []
  private bytes = 0
  private largest = 0

  constructor(
    private readonly total: UnsentTotal,
    private readonly backlogBytesMax: number = BACKLOG_BYTES_MAX,
  ) {}

  get isEmpty(): boolean {
    return this.items.length === 0
  }

  /** Queues an item. @returns an error instead if too much output is unread already. */
  add(item: Item, content: Encoded): CassioError | undefined {
    if (
      this.bytes - this.largest > this.backlogBytesMax ||
      this.total.bytes > this.total.bytesMax
    ) {
      return unreadError()
    }
    this.force(item, content)
    return undefined
  }

  /** Queues an item whatever the limits say. */
  force(item: Item, content: Encoded = []): void {
    const bytes = content.reduce((sum, part) => sum + part.length, EVENT_BYTES)
    this.items.push({ item, bytes })
    this.largest = Math.max(this.largest, bytes)
    this.count(bytes)
  }

  /** Returns the oldest items up to this size, but at least one. They stay queued until `drop`. */
  peek(bytesMax: number): Item[] {
    const taken: Item[] = []
    let sum = 0
    for (const { item, bytes } of this.items) {
      sum += bytes
      if (sum > bytesMax && taken.length > 0) break
      taken.push(item)
    }
    return taken
  }

  /** Removes the oldest items. Default: all. */
  drop(count = this.items.length): void {
    for (const { bytes } of this.items.splice(0, count)) this.count(-bytes)
    if (this.isEmpty) this.largest = 0
  }

  private count(bytes: number): void {
    this.bytes += bytes
    this.total.bytes += bytes
  }
}

export function unreadError(): CassioError {
  const advice = 'Read faster, or select less. Then ask again.'
  return new CassioError('CASSIO_OVERLOADED', 'too many rows wait to be read', { advice })
}
