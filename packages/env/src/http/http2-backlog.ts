import type { Readable } from 'node:stream'

/** Each request may have this many unread body bytes before it borrows shared memory. */
export const FREE_BYTES: number = 64 * 1024
/** A connection with several bodies gets a narrow window once it has borrowed this much. */
const NARROW_BYTES = 2 * 1024 * 1024

/** The memory for unread bodies beyond `FREE_BYTES`, which all connections of a server share. */
export interface SpareMemory {
  /** Negative when the connections have borrowed more than there is. */
  leftBytes: number
}

/**
 * Bounds the unread bytes of request bodies on one HTTP/2 connection.
 *
 * HTTP/2's flow control cannot do that: a window that is wide enough for a distant upload applies
 * to each of a thousand streams, and Node.js cannot set the window of a single stream. So the
 * connection is paused while it borrows from `SpareMemory` and that memory is used up. TCP then
 * holds back all requests of the client, until this connection's own backlog has shrunk.
 *
 * A pause also stops the body that the others may be waiting for. To avoid it, the window of all
 * streams is narrowed to `FREE_BYTES` when bodies begin to pile up, until only one body is left.
 */
export class Http2Backlog {
  /** The unread bytes of each request with a body, when they were last counted. */
  private readonly bodies = new Map<Readable, number>()
  private bytes = 0
  private borrowedBytes = 0
  private isNarrow = false

  constructor(
    private readonly spare: SpareMemory,
    private readonly block: (isBlocked: boolean) => void,
    private readonly narrow: (isNarrow: boolean) => void,
  ) {}

  /** Counts a body until its stream closes. The stream must be paused or already have a reader. */
  add(body: Readable): void {
    this.bodies.set(body, 0)
    body.on('data', () => {
      this.count(body)
      this.settle()
    })
    body.on('close', () => {
      this.bytes -= this.bodies.get(body)!
      this.bodies.delete(body)
      this.settle()
    })
  }

  /** Call this whenever the connection receives data: paused streams emit no 'data' events. */
  recount(): void {
    for (const body of this.bodies.keys()) this.count(body)
    this.settle()
  }

  private count(body: Readable): void {
    const before = this.bodies.get(body)
    if (before === undefined) return
    this.bytes += body.readableLength - before
    this.bodies.set(body, body.readableLength)
  }

  private settle(): void {
    const borrowedBytes = Math.max(0, this.bytes - FREE_BYTES * this.bodies.size)
    this.spare.leftBytes -= borrowedBytes - this.borrowedBytes
    this.borrowedBytes = borrowedBytes
    const isNarrow = this.bodies.size > 1 && (this.isNarrow || borrowedBytes > NARROW_BYTES)
    if (isNarrow !== this.isNarrow) this.narrow(isNarrow)
    this.isNarrow = isNarrow
    this.block(borrowedBytes > 0 && this.spare.leftBytes < 0)
  }
}
