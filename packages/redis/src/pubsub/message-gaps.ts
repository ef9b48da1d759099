import type { Timer, Timers } from '@cassiopeia/env'
import { type AnnouncementPorts, isRefused } from './announcer'

/**
 * Detects that this node may have missed a published message. Its subscribers are then
 * disconnected, which is how clients of Redis learn of lost messages.
 *
 * A sender numbers the messages that are meant for a node, including those that it cannot send. It
 * repeats its latest number as a *mark*, without a message, on each new connection and when it
 * stops. Late messages are still delivered, so slowness causes no gap. There is a gap if:
 *
 * 1. a number is skipped, or a mark is ahead of the messages;
 * 2. a sender has started again without a last mark, since it has forgotten its numbers;
 * 3. a sender is lost without a last mark, and is not reached again within `RETURN_MS`. It may
 *    never come back to report a gap.
 */

/** The fields that the call 'publish' has besides its message. */
export interface MessageNumber {
  readonly number?: number
  /** The sender stops, and this mark is its last. */
  readonly isLast?: boolean
}

interface Sender {
  readonly generation: number
  number: number
  /** This generation sends no more, and any gap that it has left was reported. */
  hasEnded: boolean
  /** Runs from the loss of the link until the sender is reached again. */
  timer?: Timer | undefined
}

/** A healthy peer is reached again within this time, as after a change of certificates. */
const RETURN_MS = 2_000

export class MessageGaps {
  private readonly senders = new Map<string, Sender>()

  constructor(
    private readonly onGap: () => void,
    private readonly ports: Pick<AnnouncementPorts, 'view'>,
    private readonly timers: Timers,
  ) {}

  /** Call it for each handshake with a peer, in either direction. */
  onHandshake(nodeId: string, generation: number): void {
    const known = this.senders.get(nodeId)
    if (known?.generation === generation) return
    known?.timer?.cancel()
    this.senders.set(nodeId, { generation, number: 0, hasEnded: false })
    if (known?.hasEnded === false) this.onGap()
  }

  /** Call it before a message is delivered, and for each mark. */
  onCall(nodeId: string, { number, isLast }: MessageNumber, hasMessage: boolean): void {
    const sender = this.senders.get(nodeId)
    if (sender === undefined || typeof number !== 'number') return
    if (number > sender.number + Number(hasMessage)) this.onGap()
    sender.number = Math.max(sender.number, number)
    sender.hasEnded = isLast === true
  }

  onPeerLost(nodeId: string): void {
    const sender = this.senders.get(nodeId)
    if (sender === undefined) return
    sender.timer ??= this.timers.after(RETURN_MS, () => this.giveUp(nodeId, sender))
  }

  /** Reports the lost senders whose ports are closed now, so that later subscribers are spared. */
  reportDead(): void {
    for (const [nodeId, sender] of this.senders) {
      if (sender.timer !== undefined && this.isDead(nodeId)) this.giveUp(nodeId, sender)
    }
  }

  onPeerFound(nodeId: string, generation: number): void {
    this.onHandshake(nodeId, generation)
    const sender = this.senders.get(nodeId)!
    sender.timer?.cancel()
    sender.timer = undefined
  }

  /** Idempotent. */
  close(): void {
    for (const { timer } of this.senders.values()) timer?.cancel()
    this.senders.clear()
  }

  private giveUp(nodeId: string, sender: Sender): void {
    sender.timer?.cancel()
    sender.timer = undefined
    // This node closes the link to a removed member itself, so the last mark may come too late.
    if ((this.ports.view()?.seatOf(nodeId) ?? -1) < 0 || sender.hasEnded) return
    sender.hasEnded = this.isDead(nodeId)
    this.onGap()
  }

  private isDead(nodeId: string): boolean {
    const view = this.ports.view()
    return isRefused(view?.peers[view.seatOf(nodeId)]?.lastError)
  }
}
