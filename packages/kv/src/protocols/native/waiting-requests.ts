import {
  CassioError,
  CELL_HEADER_BYTES,
  copyBytes,
  encodeFault,
  MessageType,
  nameOfRepeat,
  Reply,
  Request,
  readUint32,
  writeUint32,
} from '@cassiopeia/protocol'
import type { Link } from '../../base/transport/link'
import {
  type RequestGate,
  refusalError,
} from '../../replication/coordinator/admission/request-gate'
import {
  type Refusal,
  type Waiter,
  WaitQueue,
} from '../../replication/coordinator/admission/wait-queue'

/** Refusals are encoded once: they are frequent, and creating an error costs more than a write. */
const FAULTS = Object.freeze({
  overloaded: encodeFault(0, refusalError('overloaded')),
  late: encodeFault(0, refusalError('late')),
  expired: encodeFault(
    0,
    new CassioError('CASSIO_TIMEOUT', 'the request arrived after its deadline; it was not begun'),
  ),
})

/** Refuses a request that has not begun, without allocating anything. */
export function refuseUnbegun(link: Link, id: number, why: keyof typeof FAULTS): void {
  if (link.closed) return
  const fault = FAULTS[why]
  const at = link.begin(MessageType.FAULT, fault.length)
  copyBytes(fault, 0, fault.length, link.writer.buffer, at)
  writeUint32(link.writer.buffer, at + Reply.id, id)
}

export interface WaitingRequestsOwner {
  /** Serves a GET or PUT whose turn has come. */
  serve(type: number, buffer: Buffer, from: number, to: number): void
  /** Called when the memory of waiting requests has grown or shrunk by this much. */
  countBytes(bytes: number): void
}

/** The requests of one native connection that wait for admission by the `RequestGate`. */
export class WaitingRequests {
  readonly line = new WaitQueue(false)

  constructor(
    private readonly gate: RequestGate,
    readonly link: Link,
    readonly owner: WaitingRequestsOwner,
  ) {}

  /**
   * Queues a copy of a GET or PUT. The message must be at least as long as its header.
   * @returns false if there is no memory for the copy.
   */
  add(type: number, buffer: Buffer, from: number, to: number, deadlineMs: number): boolean {
    if (!this.gate.hasSpaceFor(to - from)) return false
    const message = Buffer.allocUnsafe(to - from)
    copyBytes(buffer, from, to, message, 0)
    this.owner.countBytes(message.length)
    this.gate.wait(this.line, new WaitingRequest(this, type, message, deadlineMs))
    return true
  }
}

class WaitingRequest implements Waiter {
  constructor(
    private readonly all: WaitingRequests,
    private readonly type: number,
    private readonly message: Buffer,
    readonly deadlineMs: number,
  ) {}

  get bytes(): number {
    return this.message.length
  }

  /** Whether the request waits even under overload. A resent write must learn its outcome. */
  get isPatient(): boolean {
    const { type, message } = this
    const hasCell = type === MessageType.PUT && message.length >= Request.rest + CELL_HEADER_BYTES
    return hasCell && nameOfRepeat(message, Request.rest) !== undefined
  }

  begin(): number {
    const { link, owner } = this.all
    owner.countBytes(-this.bytes)
    if (!link.closed) owner.serve(this.type, this.message, 0, this.bytes)
    return 1
  }

  refuse(why: Refusal): void {
    this.all.owner.countBytes(-this.bytes)
    refuseUnbegun(this.all.link, readUint32(this.message, Request.id), why)
  }
}
