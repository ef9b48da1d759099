/**
 * Bounds the unread bytes of request bodies by HTTP/2's flow control, so that a body that waits
 * never holds up one that is read.
 *
 * Node.js cannot set the window of a single stream, so all streams of a connection have the same.
 * It is HTTP/2's default of 64 KiB, which is slow for a distant upload. A few connections at a time
 * get a wide window:
 *
 * 1. A connection takes a slot and is widened when a large body is being read.
 * 2. It is narrowed when unread bytes pile up, or no large body is left. Until the client learns of
 *    that, it can send at most the window of the whole connection, which is `WIDE_BYTES` too.
 * 3. It frees the slot when the client has acknowledged that, and the excess has been read.
 *
 * Rejected: a wide window for all, and pausing connections when memory is short. A pause also stops
 * the bodies that the others wait for.
 */
import type { ServerHttp2Session } from 'node:http2'
import type { Readable } from 'node:stream'

const NARROW_BYTES = 65_535
/** Linux's largest send buffer by default, so a wider window would seldom be used. */
const WIDE_BYTES = 4 * 1024 * 1024
/** A connection is narrowed above this excess: the unread bytes that a wide window has let in. */
const PILE_BYTES = 512 * 1024
/** Only a client that ignores the narrowing reaches this excess. It is disconnected. */
const EXCESS_BYTES_MAX = 6 * 1024 * 1024
/** How many connections of a server may have a wide window or an excess: 30 MiB for all. */
const SLOTS = 5

/** The window of the streams of one connection. */
export class Http2Window {
  private readonly bodies = new Set<Readable>()
  /** The bodies of which half a narrow window has been read, and that have not ended. */
  private readonly large = new Set<Readable>()
  private isWide = false
  private awaitsAck = false

  /** @param slots The holders of the server's slots. */
  constructor(
    private readonly session: ServerHttp2Session,
    private readonly slots: Set<Http2Window>,
  ) {
    session.setLocalWindowSize(WIDE_BYTES)
  }

  /** Counts a body until its stream closes. The stream must be paused or already have a reader. */
  add(body: Readable): void {
    this.bodies.add(body)
    let readBytes = 0
    body.on('data', (part: Buffer) => {
      readBytes += part.length
      if (readBytes > NARROW_BYTES / 2 && !body.destroyed) this.large.add(body)
    })
    const forget = () => {
      this.bodies.delete(body)
      this.large.delete(body)
      this.adjust()
    }
    body.on('end', forget).on('close', forget)
  }

  /** Call this whenever the connection receives data: paused streams emit no events. */
  adjust(): void {
    const { session, slots } = this
    if (session.destroyed) return
    if (!slots.has(this) && (this.large.size === 0 || slots.size >= SLOTS)) return
    const excessBytes = this.excessBytes()
    if (excessBytes > EXCESS_BYTES_MAX) session.destroy()
    else if (!this.awaitsAck) {
      const isWide = this.large.size > 0 && excessBytes <= (this.isWide ? PILE_BYTES : 0)
      if (isWide !== this.isWide) this.change(isWide)
      else if (!isWide && excessBytes === 0) slots.delete(this)
    }
  }

  /** Call it when the connection has closed. */
  close(): void {
    this.slots.delete(this)
  }

  private change(isWide: boolean): void {
    this.slots.add(this)
    this.isWide = isWide
    this.awaitsAck = true
    this.session.settings({ initialWindowSize: isWide ? WIDE_BYTES : NARROW_BYTES }, () => {
      this.awaitsAck = false
      this.adjust()
    })
  }

  private excessBytes(): number {
    let bytes = 0
    for (const { readableLength, readableHighWaterMark } of this.bodies) {
      // Node.js renews a stream's window until its buffer is full.
      bytes += Math.max(0, readableLength - readableHighWaterMark - NARROW_BYTES)
    }
    return bytes
  }
}
