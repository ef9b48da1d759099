import { invariant } from '@cassiopeia/protocol'

/** A connection, or an HTTP/2 request, that has no login. */
export interface AnonymousReader {
  /** The memory taken by answers that the caller has not read yet. */
  readonly unreadBytes: number
  /** Closes the reader now. */
  onStalled(): void
}

/** The budget for unread answers: enough for a hundred browsers that slowly load the console. */
const BYTES_MAX = 16 * 1024 * 1024

/**
 * Limits the memory of answers that anonymous callers have not read yet. These callers have their
 * own budget, so they cannot take memory from logged-in clients. Above the limit, the callers with
 * the oldest unread answers are closed. Their requests changed nothing, and can be repeated. Pure.
 */
export class AnonymousOutput {
  private bytes = 0
  /** The last known `unreadBytes` of each reader. The reader that lags longest comes first. */
  private readonly readers = new Map<AnonymousReader, number>()

  /** Call it when a reader's `unreadBytes` have changed. */
  count(reader: AnonymousReader): void {
    this.set(reader, reader.unreadBytes)
    if (this.bytes <= BYTES_MAX) return
    for (const oldest of this.readers.keys()) {
      const isBehind = oldest.unreadBytes > 0
      this.forget(oldest)
      if (isBehind) oldest.onStalled()
      if (this.bytes <= BYTES_MAX) return
    }
  }

  /** Call it when a reader has closed, or has logged in. */
  forget(reader: AnonymousReader): void {
    this.set(reader, 0)
  }

  private set(reader: AnonymousReader, bytes: number): void {
    this.bytes += bytes - (this.readers.get(reader) ?? 0)
    invariant(this.bytes >= 0, 'readers return the bytes that they held')
    if (bytes === 0) this.readers.delete(reader)
    else this.readers.set(reader, bytes)
  }
}
