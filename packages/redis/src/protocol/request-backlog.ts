import type { Connection, Timer, Timers } from '@cassiopeia/env'
import { ClientAccount } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'

/** A client counts as not reading if it has read nothing between two checks. */
const CHECK_INTERVAL_MS = 100
/** A client is dropped if it reads nothing for this many checks while it is at a limit. */
const FULL_CHECKS_MAX = 30
/** The memory that a chunk takes besides its bytes. */
const CHUNK_OVERHEAD_BYTES = 256

export interface BacklogOwner {
  readonly connection: Connection
  /** Whether the owner wants no further requests now. */
  readonly paused: boolean
  /** Whether the client must read answers before further requests begin. */
  readonly isFull: boolean
  /** Whether a command such as BLPOP waits. The client may end that wait only after sending. */
  readonly isBlocked: boolean
  /**
   * Whether more answers are unread than a connection may have. That happens to a prompt reader
   * too, if many large answers become ready together. They may hold values that are deleted now.
   */
  readonly isOverLimit: boolean
  read(chunk: Buffer): void
  onStalled(): void
  onBacklogRefused(error: CassioError): void
}

/**
 * Extends a socket's buffer for a client that sends a whole pipeline before it reads. The node
 * waits for such a client to read, while the client waits for the node to read. So once the client
 * is found not to read, its further requests are taken from the socket and kept here. A client
 * that reads, however much it sends, is slowed down by its socket instead.
 */
export class RequestBacklog {
  private readonly chunks: { readonly bytes: Buffer; charge: number }[] = []
  /** The backlog has its own account, so that it leaves room for the client's transactions. */
  private readonly account: ClientAccount
  private timer: Timer | undefined
  private sentAtLastCheck = -1
  private fullChecks = 0
  private isDelivering = false

  constructor(
    private readonly owner: BacklogOwner,
    budget: ClientAccount['budget'],
    private readonly timers: Timers,
  ) {
    this.account = new ClientAccount(budget)
  }

  /** Call this when the owner has paused because its answers are unread, or it is blocked. */
  watch(): void {
    if (this.timer !== undefined) return
    this.sentAtLastCheck = this.owner.connection.sentBytes
    this.timer = this.timers.after(CHECK_INTERVAL_MS, () => this.check())
  }

  /** Keeps a copy of the chunk, unless the owner can read it now. Returns whether it was kept. */
  keeps(chunk: Buffer): boolean {
    const { chunks, owner } = this
    if (!owner.paused && chunks.length === 0) return false
    const charge = this.charge(chunk)
    chunks.push({ bytes: Buffer.alloc(chunk.length, chunk), charge })
    if (charge === 0 || !(this.isStalled || owner.isBlocked)) owner.connection.pause()
    return true
  }

  get hasChunks(): boolean {
    return this.chunks.length > 0
  }

  /** Gives the owner one chunk in each turn, and then lets it read from the socket again. */
  resume(): void {
    if (this.chunks.length === 0) this.owner.connection.resume()
    else if (!this.isDelivering) {
      this.isDelivering = true
      this.timers.soon(() => this.deliver())
    }
  }

  close(): void {
    this.timer?.cancel()
    this.chunks.length = 0
    this.account.give(this.account.bytes)
  }

  private get isStalled(): boolean {
    const { sentBytes, bufferedBytes } = this.owner.connection
    return bufferedBytes > 0 && sentBytes === this.sentAtLastCheck
  }

  /** Returns the bytes that were charged for the chunk; 0 if it does not fit. */
  private charge(chunk: Buffer): number {
    const bytes = chunk.length + CHUNK_OVERHEAD_BYTES
    if (!this.account.fits(bytes)) return 0
    this.account.take(bytes, 'split the pipeline')
    return bytes
  }

  private deliver(): void {
    const { chunks, owner } = this
    this.isDelivering = false
    if (owner.paused || chunks.length === 0) return
    const { bytes, charge } = chunks.shift()!
    this.account.give(charge)
    owner.read(bytes)
    if (!owner.paused) this.resume()
  }

  private check(): void {
    const { owner } = this
    this.timer = undefined
    const isWaiting = owner.paused && (owner.isFull || owner.isBlocked)
    const isStuck = isWaiting && owner.isFull && this.isStalled
    const last = this.chunks.at(-1)
    if (last?.charge === 0) last.charge = this.charge(last.bytes)
    const hasRoom = last?.charge !== 0
    this.fullChecks = isStuck && (!hasRoom || owner.isOverLimit) ? this.fullChecks + 1 : 0
    if (isWaiting) this.watch()
    if ((isStuck || owner.isBlocked) && hasRoom) owner.connection.resume()
    if (this.fullChecks < FULL_CHECKS_MAX) return
    if (owner.isOverLimit) {
      owner.onStalled()
      return
    }
    const message =
      `the client reads no answers, and ${this.account.bytes} bytes of its requests wait; ` +
      `split the pipeline, or raise the node's ${this.account.budget.option}`
    owner.onBacklogRefused(new CassioError('CASSIO_INVALID', message))
  }
}
