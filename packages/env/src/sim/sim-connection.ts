import { drainHighWaterBytes } from '../format'
import type { Connection, ConnectionHandlers } from '../ports/network'
import { systemError } from '../system-error'
import type { Incarnation, SimEvent } from './incarnation'
import { hashBytes } from './keyed-random'
import type { Link } from './link-faults'
import { type Packet, type PipeWorld, SimPipe } from './sim-pipe'

/** Limits the bytes in flight or unread. It stands for the socket buffers of both ends. */
const windowBytes = 256 * 1024
/** How long `end` waits for the peer to close, once everything has been sent. */
const lingerMs = 5_000
/** Node.js reads this much from a socket at a time. After a full read it reads again at once. */
const readBytes = 64 * 1024
const readsInTurnMax = 32

export interface ConnectionWorld extends PipeWorld {
  /** Called when the connection is closed. */
  forget(connection: SimConnection): void
}

/** A buffer passed to `write`. `hash` detects if the caller changes it while it is queued. */
interface Queued {
  readonly bytes: Buffer
  hash: number | undefined
}

/**
 * One end of a simulated TCP connection, which belongs to a process (its `owner`). It has a queue
 * of writes, a flow-control window towards the peer, and an inbox of packets that have arrived but
 * are not read yet. Handlers are called only from scheduler events.
 */
export class SimConnection implements Connection {
  peer: SimConnection | undefined
  sentBytes = 0
  /** Set on accepted connections. */
  acceptTls?: NonNullable<Connection['acceptTls']>
  private state: 'connecting' | 'open' | 'closed' = 'connecting'
  private handlers: ConnectionHandlers | undefined
  private readonly queue: Queued[] = []
  private queuedBytes = 0
  private inFlightBytes = 0
  private aboveHighWater = false
  private ending = false
  private finSent = false
  private finReceived = false
  private readPaused = false
  private flushing = false
  private readonly inbox: Packet[] = []
  private linger: SimEvent | undefined
  private failure: Error | undefined
  /** All events of this end share this tie-breaker, which keeps them in order. */
  private readonly tie: number
  /** The direction from this end to the peer. */
  private readonly pipe: SimPipe

  constructor(
    private readonly world: ConnectionWorld,
    readonly owner: Incarnation,
    link: Link,
    readonly remote: string,
  ) {
    this.tie = world.scheduler.newTie()
    const arrive = (packet: Packet) => this.arriveAtPeer(packet)
    this.pipe = new SimPipe(world, link, this.tie, () => this.peer?.owner, arrive)
  }

  get link(): Link {
    return this.pipe.link
  }

  /** The link changes if another process now listens at the dialled address. */
  set link(link: Link) {
    this.pipe.link = link
  }

  get local(): string {
    return this.link.from
  }

  get bufferedBytes(): number {
    return this.queuedBytes
  }

  get isClosed(): boolean {
    return this.state === 'closed'
  }

  setHandlers(handlers: ConnectionHandlers): void {
    if (this.handlers !== undefined) throw new Error('setHandlers may be called only once')
    this.handlers = handlers
    if (this.state === 'closed') this.announceClose()
    else this.scheduleFlush()
  }

  /** Lets the TLS layer take over this connection's events. */
  replaceHandlers(handlers: ConnectionHandlers): void {
    this.handlers = handlers
  }

  /** Puts bytes back into the inbox, so that they are delivered again before all others. */
  unread(bytes: Buffer): void {
    this.inbox.unshift({ type: 'data', bytes, hash: hashBytes(bytes) })
    this.scheduleFlush()
  }

  /** Like `destroy`, but `onClose` gets the error. */
  refuse(error: Error): void {
    this.destroy()
    this.failure = error
  }

  write(bytes: Buffer): void {
    if (this.state === 'closed' || this.ending || !this.owner.alive || bytes.length === 0) return
    const { processor } = this.owner
    if (processor.isSlow) {
      processor.chargeBytes(bytes.length)
      this.pipe.leaveAfter(processor.freeAtMs)
    }
    const queued: Queued = { bytes, hash: undefined }
    this.queue.push(queued)
    this.queuedBytes += bytes.length
    this.pump()
    if (this.queue.at(-1) === queued) queued.hash = hashBytes(bytes)
    if (this.queuedBytes >= drainHighWaterBytes) this.aboveHighWater = true
  }

  writeAll(parts: readonly Buffer[]): void {
    for (const bytes of parts) this.write(bytes)
  }

  pause(): void {
    this.readPaused = true
  }

  resume(): void {
    this.readPaused = false
    this.scheduleFlush()
  }

  end(): void {
    if (this.state === 'closed' || this.ending || !this.owner.alive) return
    this.ending = true
    // Keep reading, even if paused, so that we see the peer close its side.
    this.scheduleFlush()
    this.pump()
  }

  destroy(): void {
    if (this.state === 'closed' || !this.owner.alive) return
    // Like a real kernel, reset a connection that is closed with unread bytes.
    const unread = this.inbox.some((packet) => packet.type === 'data')
    if (this.state === 'open' && !this.finSent) this.transmit({ type: unread ? 'reset' : 'fin' })
    this.close(undefined)
  }

  reset(): void {
    if (this.state === 'closed' || !this.owner.alive) return
    if (this.state === 'open') this.transmit({ type: 'reset' })
    this.close(undefined)
  }

  /**
   * The owner's process has ended. Its kernel notifies the peer, unless the machine has lost power.
   */
  abandon(lastPacket: 'fin' | 'reset' | 'silence'): void {
    if (lastPacket === 'silence') this.pipe.silence()
    else if (this.state === 'open') this.transmit({ type: lastPacket })
    this.state = 'closed'
    this.queue.length = 0
    this.inbox.length = 0
  }

  /** Ends the handshake. @param announce Whether to call `onOpen`: only for the dialling end. */
  open(announce: boolean): void {
    if (this.state !== 'connecting') return
    this.state = 'open'
    if (announce) this.handlers?.onOpen?.()
    this.pump()
    this.scheduleFlush()
  }

  /** Ends the connection at once, because it failed or was reset. */
  fail(error: Error): void {
    this.close(error)
  }

  /** Delays all that this end sends until `timeMs`, so that its handshake reply arrives first. */
  arriveAfter(timeMs: number): void {
    this.pipe.arriveAfter(timeMs)
  }

  /** Sends queued chunks while they fit in the window. */
  private pump(): void {
    if (this.state !== 'open') return
    while (this.queue.length > 0) {
      const { length } = this.queue[0]!.bytes
      if (this.inFlightBytes > 0 && this.inFlightBytes + length > windowBytes) return
      for (const piece of this.reshape(this.takeQueued())) {
        this.transmit({ type: 'data', bytes: piece, hash: hashBytes(piece) })
        if (this.isClosed) return
      }
    }
    if (this.aboveHighWater) {
      this.aboveHighWater = false
      this.callLater('net:drain', () => {
        if (this.state === 'open') this.handlers?.onDrain?.()
      })
    }
    if (this.ending && !this.finSent) this.sendFin()
  }

  /**
   * Takes the oldest queued chunk and copies it, as a kernel does. The writer may then use its
   * memory again.
   */
  private takeQueued(): Buffer {
    const { bytes, hash } = this.queue.shift()!
    this.queuedBytes -= bytes.length
    this.sentBytes += bytes.length
    if (hash !== undefined && hash !== hashBytes(bytes)) {
      throw new Error(`a buffer was changed before it was sent to ${this.remote}`)
    }
    return Buffer.from(bytes)
  }

  /**
   * Splits or joins chunks: a stream preserves the order of bytes, not the boundaries between
   * writes.
   */
  private reshape(chunk: Buffer): Buffer[] {
    const { link } = this
    const { packetBytes } = link.options
    if (chunk.length > packetBytes) {
      const length = Math.ceil(chunk.length / packetBytes)
      return Array.from({ length }, (_, i) =>
        chunk.subarray(i * packetBytes, (i + 1) * packetBytes),
      )
    }
    if (link.isHostile || !link.random.chance(link.options.splitProbability)) return [chunk]
    if (this.queue.length > 0 && link.random.chance(0.5)) {
      chunk = Buffer.concat([chunk, this.takeQueued()])
    }
    const pieces: Buffer[] = []
    while (chunk.length > 1 && pieces.length < 8) {
      // Small pieces are as frequent as large ones, because decoders tend to fail at a single byte.
      const most = link.random.chance(0.5) ? Math.min(4, chunk.length - 1) : chunk.length - 1
      const length = 1 + link.random.below(most)
      pieces.push(chunk.subarray(0, length))
      chunk = chunk.subarray(length)
    }
    pieces.push(chunk)
    return pieces
  }

  /** Passes a packet to the link, which may lose, repeat, delay or damage it. */
  private transmit(packet: Packet): void {
    const { random, options } = this.link
    if (packet.type !== 'data') {
      this.pipe.send(packet)
      return
    }
    if (random.chance(options.resetProbability)) {
      this.resetBoth()
      return
    }
    if (random.chance(options.dropProbability)) return
    this.inFlightBytes += packet.bytes.length
    const late = random.chance(options.reorderProbability)
    this.pipe.send(packet, late ? random.between(0, options.reorderMaxMs) : 0, !late)
    if (!random.chance(options.duplicateProbability)) return
    this.inFlightBytes += packet.bytes.length
    this.pipe.send(packet, random.between(0, options.reorderMaxMs), false)
  }

  private arriveAtPeer(packet: Packet): void {
    const { peer } = this
    if (peer === undefined) return
    if (!peer.isClosed) peer.receive(packet)
    // The peer has closed its end, so its kernel answers with a reset.
    else if (packet.type === 'data') peer.pipe.send({ type: 'reset' })
  }

  private receive(packet: Packet): void {
    if (packet.type === 'reset') {
      this.close(systemError('ECONNRESET', 'read', this.remote))
      return
    }
    this.inbox.push(packet)
    const isFree = !this.owner.paused && !this.owner.processor.isSlow
    const ready = this.handlers !== undefined && this.state === 'open' && isFree
    if (ready && !this.flushing && this.inbox.length === 1 && this.wantsData()) this.deliverNext()
    else this.scheduleFlush()
  }

  private wantsData(): boolean {
    return !this.readPaused || this.ending
  }

  /** Schedules delivery of the inbox, one packet per event. */
  private scheduleFlush(): void {
    if (this.flushing || this.inbox.length === 0 || this.handlers === undefined) return
    if (this.state !== 'open' || !this.wantsData()) return
    this.flushing = true
    this.callLater('net:flush', () => this.flush(1))
  }

  /** Delivers the next packet. @param reads Counts the reads in a row, including this one. */
  private flush(reads: number): void {
    this.flushing = false
    if (this.state !== 'open' || !this.wantsData()) return
    const isFull = this.owner.processor.isSlow && this.joinInbox() >= readBytes
    this.deliverNext()
    if (!isFull || reads === readsInTurnMax || this.flushing) {
      this.scheduleFlush()
      return
    }
    this.flushing = true
    this.world.scheduler.continueWith(this.owner, 'net:flush', () => this.flush(reads + 1))
  }

  /**
   * Joins the first packets of the inbox, since a slow process reads its backlog in one call.
   * @returns the size of that read.
   */
  private joinInbox(): number {
    const parts: Buffer[] = []
    let length = 0
    for (const packet of this.inbox) {
      if (packet.type !== 'data' || length >= readBytes) break
      parts.push(packet.bytes)
      length += packet.bytes.length
    }
    if (parts.length > 1) {
      this.inbox.splice(0, parts.length, { type: 'data', bytes: Buffer.concat(parts), hash: 0 })
    }
    this.owner.processor.chargeBytes(length)
    return length
  }

  private deliverNext(): void {
    const packet = this.inbox.shift()
    if (packet?.type === 'fin') {
      this.finReceived = true
      if (this.handlers?.onEnd !== undefined && !this.ending) {
        this.handlers.onEnd()
        return
      }
      // When the peer has ended the connection, this end does the same after sending its queue.
      this.ending = true
      if (this.finSent) this.close(undefined)
      else this.pump()
    } else if (packet?.type === 'data') {
      this.peer?.credit(packet.bytes.length)
      // Copied, because the packet may arrive twice and its receiver may change it.
      const bytes = Buffer.from(packet.bytes)
      if (this.peer !== undefined) this.peer.corrupt(bytes)
      if (this.readPaused) return
      this.handlers?.onData(bytes)
      // Overwritten, so that tests fail if the receiver keeps the buffer.
      bytes.fill(0xdb)
    }
  }

  /** Frees space in the window, after the peer has read this many bytes. */
  private credit(bytes: number): void {
    this.inFlightBytes = Math.max(0, this.inFlightBytes - bytes)
    if (this.owner.alive) this.pump()
  }

  private corrupt(bytes: Buffer): void {
    const { random, options } = this.link
    if (!random.chance(options.corruptProbability)) return
    const bit = random.below(bytes.length * 8)
    bytes[bit >>> 3]! ^= 1 << (bit & 7)
  }

  private sendFin(): void {
    this.finSent = true
    this.transmit({ type: 'fin' })
    if (this.finReceived) {
      this.close(undefined)
      return
    }
    const giveUp = () => this.close(undefined)
    this.linger = this.world.scheduler.after(lingerMs, 'net:linger', giveUp, { owner: this.owner })
  }

  resetBoth(): void {
    this.peer?.close(systemError('ECONNRESET', 'read', this.peer.remote))
    this.close(systemError('ECONNRESET', 'write', this.remote))
  }

  private close(error: Error | undefined): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.failure = error
    this.queue.length = 0
    this.queuedBytes = 0
    this.inbox.length = 0
    if (this.linger !== undefined) this.world.scheduler.cancel(this.linger)
    this.world.forget(this)
    if (this.handlers !== undefined) this.announceClose()
  }

  private announceClose(): void {
    this.callLater('net:close', () => this.handlers?.onClose(this.failure))
  }

  /** Calls a handler in a later event: handlers must never run inside the owner's own call. */
  callLater(kind: string, run: () => void): void {
    this.world.scheduler.after(0.001, kind, run, { owner: this.owner, tie: this.tie })
  }
}
