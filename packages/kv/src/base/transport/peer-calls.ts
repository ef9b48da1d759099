import type { Timer, Timers } from '@cassiopeia/env'
import {
  Call,
  CassioError,
  type ControlMethod,
  decodeFault,
  decodeResult,
  encodeCall,
  formatDuration,
  MessageType,
  Reply,
} from '@cassiopeia/protocol'
import type { LoopTime } from './loop-time'
import type { PeerLink } from './peer-link'

interface PendingCall {
  readonly peer: PeerLink
  readonly timer: Timer
  readonly resolve: (result: unknown) => void
  readonly reject: (error: CassioError) => void
}

/**
 * Calls to other nodes that return promises. They are meant for scans, repair and other control
 * traffic, not for the hot path.
 */
export class PeerCalls {
  private readonly pending = new Map<number, PendingCall>()
  private lastId = 0

  constructor(
    private readonly timers: Timers,
    private readonly time: LoopTime,
  ) {}

  /**
   * @param peer Undefined for a member that was not found yet.
   * @param timeoutMs The peer's time limit.
   * @param graceMs How much longer to wait for its answer. The promise settles by then.
   * @throws CassioError of the peer, or CASSIO_TIMEOUT.
   */
  call(
    peer: PeerLink | undefined,
    method: ControlMethod,
    params: unknown,
    timeoutMs: number,
    graceMs = 0,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (peer?.isUsable !== true) throw notConnected(peer)
      const id = this.newId()
      const deadlineMs = this.time.nowMs + timeoutMs
      const body = encodeCall(id, 0, method, params)
      const isTaken = peer.whenOpen(body.length, () => {
        peer.use(deadlineMs)
        body.writeDoubleBE(peer.deadlineFor(deadlineMs), Call.deadline)
        peer.tracing?.onPeerCall(peer, id, method, params, deadlineMs)
        peer.link!.send(MessageType.CALL, body)
      })
      if (!isTaken) throw notConnected(peer)
      const timer = this.timers.after(timeoutMs + graceMs, () => {
        this.pending.delete(id)
        reject(callFailures.late(peer, timeoutMs))
      })
      this.pending.set(id, { peer, timer, resolve, reject })
    })
  }

  /** Returns an id for a call, or for another request that a FAULT message may answer. */
  newId(): number {
    this.lastId = (this.lastId + 1) >>> 0
    return this.lastId
  }

  /** Handles RESULT or FAULT from a peer. */
  onAnswer(peer: PeerLink, type: number, body: Buffer): void {
    if (body.length < Reply.rest) return
    const id = body.readUInt32BE(Reply.id)
    const call = this.pending.get(id)
    if (call?.peer !== peer) return
    this.forget(id, call)
    try {
      if (type === MessageType.RESULT) call.resolve(decodeResult(body))
      else call.reject(decodeFault(body))
    } catch (error) {
      const message = `${peer.name}: ${(error as Error).message}`
      call.reject(new CassioError('CASSIO_PROTOCOL', message, {}, { cause: error }))
    }
  }

  onPeerLost(peer: PeerLink): void {
    for (const [id, call] of this.pending) {
      if (call.peer !== peer) continue
      this.forget(id, call)
      call.reject(callFailures.lost(peer))
    }
  }

  close(): void {
    for (const [id, call] of this.pending) {
      this.forget(id, call)
      call.reject(callFailures.closed())
    }
  }

  private forget(id: number, call: PendingCall): void {
    call.timer.cancel()
    this.pending.delete(id)
  }
}

/** The errors of a request that another node has not answered. */
export const callFailures = Object.freeze({
  late: ({ name }: PeerLink, timeoutMs: number): CassioError =>
    new CassioError('CASSIO_TIMEOUT', `${name}: no answer in ${formatDuration(timeoutMs)}`),
  lost: ({ name }: PeerLink): CassioError =>
    new CassioError('CASSIO_CONNECTION', `${name}: the connection was lost`),
  closed: (): CassioError => new CassioError('CASSIO_CLOSED', 'the node is stopping'),
})

export function notConnected(peer: PeerLink | undefined): CassioError {
  const message = `${peer?.name ?? 'the node'}: not connected`
  return peer?.lastError ?? new CassioError('CASSIO_CONNECTION', message)
}
