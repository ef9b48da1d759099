import { NotForwarded } from '../../replication/paxos/forwarder'

/** A transaction that may be forwarded to its keys' home: the datacenters that run Paxos. */
export interface AwayTransaction<Reply> {
  /** An ordering key, such as a connection. Transactions that share it take effect in order. */
  readonly line: object | undefined
  readonly deadlineMs: number
  /** Forwards the transaction. Undefined or a `NotForwarded` error means: run it here. */
  readonly forward: (deadlineMs: number) => Promise<Reply> | undefined
  /** @param isDeclined Another node has declined the transaction, so do not forward it again. */
  readonly runHere: (deadlineMs: number, isDeclined?: boolean) => Promise<Reply>
}

/**
 * Runs transactions whose Paxos rounds would cross datacenters. Each is forwarded whole to the
 * keys' home if possible.
 *
 * A transaction's keys are read before it begins, so transactions could reach the home in any
 * order. Transactions with the same `line` therefore wait for each other here. They also wait for
 * those of their line that run on this node, which a forwarded transaction would overtake.
 */
export class ForwardedTransactions {
  /** Resolves when the last transaction of a line has ended. */
  private readonly ends = new WeakMap<object, Promise<unknown>>()
  /** Resolves when all transactions of a line that were given to `noteDirect` have ended. */
  private readonly directEnds = new WeakMap<object, Promise<unknown>>()

  /** @param onQueued Gets 1 when a transaction begins to wait for its line, and -1 afterwards. */
  constructor(
    private readonly time: { readonly nowMs: number },
    private readonly onQueued: (change: number) => void,
  ) {}

  /** Whether a transaction of this line is in progress, which later ones must not overtake. */
  has(line: object | undefined): boolean {
    return line !== undefined && this.ends.has(line)
  }

  /**
   * Notes a transaction that has gone directly to this node's `TransactionCoordinator`. That keeps
   * the order among such transactions, so they need not wait for each other here.
   */
  noteDirect(line: object, reply: Promise<unknown>): void {
    const { directEnds } = this
    const end: Promise<unknown> = Promise.allSettled([directEnds.get(line), reply]).then(() => {
      if (directEnds.get(line) === end) directEnds.delete(line)
    })
    directEnds.set(line, end)
  }

  run<Reply>(transaction: AwayTransaction<Reply>): Promise<Reply> {
    const { line, deadlineMs } = transaction
    if (line === undefined) return this.begin(transaction, deadlineMs)
    const givenMs = deadlineMs - this.time.nowMs
    const earlier = this.ends.get(line) ?? this.directEnds.get(line)
    if (earlier !== undefined) this.onQueued(1)
    const follow = () => {
      this.onQueued(-1)
      return this.begin(transaction, this.time.nowMs + givenMs)
    }
    const reply = earlier?.then(follow) ?? this.begin(transaction, deadlineMs)
    const forget = () => {
      if (this.ends.get(line) === end) this.ends.delete(line)
    }
    const end: Promise<unknown> = reply.then(forget, forget)
    this.ends.set(line, end)
    return reply
  }

  private async begin<Reply>({ forward, runHere }: AwayTransaction<Reply>, deadlineMs: number) {
    const givenMs = deadlineMs - this.time.nowMs
    try {
      const forwarded = forward(deadlineMs)
      if (forwarded !== undefined) return await forwarded
    } catch (error) {
      if (!(error instanceof NotForwarded)) throw error
      return runHere(error.restartsTime ? this.time.nowMs + givenMs : deadlineMs, true)
    }
    return runHere(deadlineMs)
  }
}
