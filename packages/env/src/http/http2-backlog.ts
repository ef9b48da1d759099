import type { Readable } from 'node:stream'

/** Each request may have this much of its body unread, as on a connection of HTTP/1.1. */
const FREE_BYTES = 64 * 1024

/** The memory for unread bodies beyond `FREE_BYTES`, which all connections of a server share. */
export interface SpareMemory {
  /** Below zero when it is used up. */
  leftBytes: number
}

/**
 * Bounds the parts of bodies that have arrived on one HTTP/2 connection and were not read yet.
 *
 * The windows of HTTP/2 cannot do that: a window that is wide enough for a distant upload applies
 * to each of a thousand streams, and Node.js cannot set it for a single one. So the connection is
 * not read while it needs spare memory and there is none. TCP then holds the client back, also
 * with its other requests, until this connection's own backlog has shrunk.
 */
export class Http2Backlog {
  /** The unread bytes of each request with a body, when they were last counted. */
  private readonly bodies = new Map<Readable, number>()
  private bytes = 0
  private borrowedBytes = 0

  constructor(
    private readonly spare: SpareMemory,
    private readonly block: (isBlocked: boolean) => void,
  ) {}

  /** Counts a body until its stream closes. The stream must be paused or have its reader. */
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

  /** Call it after each chunk of the connection. A paused stream reports nothing by itself. */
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
    this.block(borrowedBytes > 0 && this.spare.leftBytes < 0)
  }
}
