import type { Incarnation } from './incarnation'
import type { Link } from './link-faults'
import type { Scheduler } from './scheduler'

export type Packet =
  | { readonly type: 'data'; readonly bytes: Buffer; readonly hash: number }
  | { readonly type: 'fin' }
  | { readonly type: 'reset' }

export interface PipeWorld {
  readonly scheduler: Scheduler
  isCut(link: Link): boolean
  /** Registers a pipe whose packets are blocked. The network calls its `release` later. */
  hold(pipe: SimPipe): void
}

/**
 * One direction of a simulated connection. Packets arrive in order, as with TCP, unless a fault is
 * injected. A packet is held back if its link is cut or the receiving machine has no power.
 * `release` resends such packets.
 */
export class SimPipe {
  /** The packets in transit that must arrive in order. Each arrival event takes the oldest. */
  private wire: Packet[] = []
  /** How many arrival events found the way blocked. `release` schedules as many new ones. */
  private missedArrivals = 0
  private lineFreeMs = 0
  private lastArrivalMs = 0

  constructor(
    private readonly world: PipeWorld,
    public link: Link,
    /** A tie-breaker that keeps this connection's events in order when their times are equal. */
    private readonly tie: number,
    /** Returns the receiving process; undefined until the connection is accepted. */
    private readonly receiver: () => Incarnation | undefined,
    private readonly arrive: (packet: Packet) => void,
  ) {}

  /** @param inOrder False for a delayed or duplicated packet, which later packets may overtake. */
  send(packet: Packet, extraMs = 0, inOrder = true): void {
    const length = packet.type === 'data' ? packet.bytes.length : 0
    const detail = packet.type === 'data' ? packet.hash ^ length : 0
    this.link.sentBytes += length
    const arrivalMs = this.arrivalMs(length, extraMs, inOrder)
    if (inOrder) this.wire.push(packet)
    const run = inOrder ? () => this.arriveInOrder() : () => this.arriveLate(packet)
    this.schedule(arrivalMs, `net:${packet.type}`, run, detail)
  }

  /** Nothing that is sent from now on arrives before `timeMs`. */
  arriveAfter(timeMs: number): void {
    this.lastArrivalMs = Math.max(this.lastArrivalMs, timeMs)
  }

  /** Nothing that is sent from now on leaves the sender before `timeMs`. */
  leaveAfter(timeMs: number): void {
    this.lineFreeMs = Math.max(this.lineFreeMs, timeMs)
  }

  /** Resends the held packets, once the link is mended or the machine has power again. */
  release(): void {
    const { missedArrivals } = this
    this.missedArrivals = 0
    for (let count = 0; count < missedArrivals; count += 1) {
      this.schedule(this.arrivalMs(0, 0, true), 'net:again', () => this.arriveInOrder())
    }
  }

  /**
   * Call it when the sending machine loses power. Packets in transit still arrive, unless some were
   * held back.
   */
  silence(): void {
    // Held packets cannot be resent now. They leave a gap, so later packets cannot be delivered.
    if (this.missedArrivals > 0) this.wire = []
    this.missedArrivals = 0
  }

  private arrivalMs(length: number, extraMs: number, inOrder: boolean): number {
    const { nowMs } = this.world.scheduler
    this.lineFreeMs = Math.max(nowMs, this.lineFreeMs) + length / this.link.options.bytesPerMs
    const arrivalMs = this.lineFreeMs + this.link.latencyMs() + extraMs
    if (!inOrder) return arrivalMs
    this.lastArrivalMs = Math.max(arrivalMs, this.lastArrivalMs)
    return this.lastArrivalMs
  }

  /** Schedules an event of the receiving machine. It runs even if the process is paused or dead. */
  private schedule(timeMs: number, kind: string, run: () => void, detail = 0): void {
    const about = this.receiver()
    this.world.scheduler.at(timeMs, kind, run, { detail, about, tie: this.tie })
  }

  private arriveInOrder(): void {
    if (this.isBlocked()) {
      this.holdArrival()
      return
    }
    const packet = this.wire.shift()
    if (packet !== undefined) this.arrive(packet)
  }

  private arriveLate(packet: Packet): void {
    if (this.isBlocked()) {
      this.wire.push(packet)
      this.holdArrival()
    } else {
      this.arrive(packet)
    }
  }

  private holdArrival(): void {
    this.missedArrivals += 1
    this.world.hold(this)
  }

  private isBlocked(): boolean {
    return this.world.isCut(this.link) || this.receiver()?.machine.on === false
  }
}
