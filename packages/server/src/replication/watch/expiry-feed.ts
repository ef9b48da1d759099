import { Sleeper } from '@cassiopeia/env'
import type { ChangesCursor } from '@cassiopeia/protocol'
import { cellKey, unpackCells } from '@cassiopeia/protocol'
import type { FeedPorts } from './feed'

/** A polled member waits this long for a key to expire, before it answers that none has. */
const WAIT_MS = 5_000
const RETRY_MS = 2_000
/** The feed checks for new members at this interval. */
const MEMBERS_CHECK_MS = 2_000

/**
 * Reports the keys that expire in the whole cluster, by polling every member for the expiries that
 * its `ExpiryWatch` has noticed. Unlike a change, an expiry is reported by one node only, so it is
 * lost if that node stops at that moment.
 */
export class ExpiryFeed {
  /** Resolves when every member that answers has begun to report. */
  readonly started: Promise<void>
  private readonly followed = new Set<number>()
  private readonly rests = new Set<Sleeper>()
  private isClosed = false

  constructor(
    private readonly ports: Pick<FeedPorts, 'timers' | 'view' | 'ask'>,
    private readonly report: (key: Buffer) => void,
    private readonly onClosed: () => void = () => {},
  ) {
    this.started = Promise.all(this.followAll()).then(() => {})
    void this.followNewMembers()
  }

  /** Idempotent. */
  close(): void {
    this.isClosed = true
    for (const rest of this.rests) rest.wake()
    this.onClosed()
  }

  private async followNewMembers(): Promise<void> {
    while (!this.isClosed) {
      await this.wait(MEMBERS_CHECK_MS)
      if (!this.isClosed) void this.followAll()
    }
  }

  private followAll(): Promise<void>[] {
    const seats = this.ports.view()?.everyone ?? []
    return seats.filter((seat) => !this.followed.has(seat)).map((seat) => this.follow(seat))
  }

  /** Begins to poll a member. Resolves after the member's first answer or failure. */
  private async follow(seat: number): Promise<void> {
    this.followed.add(seat)
    const cursor = await this.ask(seat, undefined)
    void this.keepPolling(seat, cursor)
  }

  private async keepPolling(seat: number, begun: ChangesCursor | undefined): Promise<void> {
    let cursor = begun
    let next = begun
    while (!this.isClosed && this.ports.view()?.everyone.includes(seat)) {
      if (next === undefined) await this.wait(RETRY_MS)
      if (!this.isClosed) next = await this.ask(seat, cursor)
      // After a failure the old cursor is kept, because it may still be valid: the request may have
      // failed only because it was sent together with one that had a shorter timeout.
      cursor = next ?? cursor
    }
    this.followed.delete(seat)
  }

  /**
   * @returns the cursor for the next request, or undefined if this request has failed. Requests to
   * nodes of an earlier release always fail.
   */
  private async ask(
    seat: number,
    from: ChangesCursor | undefined,
  ): Promise<ChangesCursor | undefined> {
    const filter = { expired: true } as const
    const waitMs = from === undefined ? 0 : WAIT_MS
    try {
      const { next, cells } = await this.ports.ask(seat, { filter, ...(from && { from }), waitMs })
      if (!this.isClosed) for (const cell of unpackCells(cells)) this.report(cellKey(cell, 0))
      return next
    } catch {
      return undefined
    }
  }

  private async wait(ms: number): Promise<void> {
    const rest = new Sleeper(this.ports.timers)
    this.rests.add(rest)
    await rest.sleep(ms)
    this.rests.delete(rest)
  }
}
