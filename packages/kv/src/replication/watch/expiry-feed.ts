import { forEachLimited, Sleeper } from '@cassiopeia/env'
import type { ChangesCursor } from '@cassiopeia/protocol'
import {
  BoundedMap,
  cellExpiryMs,
  cellKey,
  isTombstone,
  type StampText,
  stampTextMs,
  unpackCells,
  versionOf,
} from '@cassiopeia/protocol'
import { isAfterExpiry, UNKNOWN_VERSION } from './expiry-watch'
import type { FeedPorts } from './feed'

/** A polled member waits this long for a key to expire, before it answers that none has. */
const WAIT_MS = 5_000
const RETRY_MS = 2_000
/** The feed checks for new members at this interval. */
const MEMBERS_CHECK_MS = 2_000
/** At most this many reported keys of one member are read at the same time. */
const READS_MAX = 64
/** The memory for recognizing a repeated report. It holds some 25,000 short keys. */
const REPORTED_BYTES_MAX = 4 * 1024 * 1024
const REPORT_OVERHEAD_BYTES = 128
/** The memory for the latest changes of keys that expire. It holds some 15,000 short keys. */
const CHANGED_BYTES_MAX = 4 * 1024 * 1024
const CHANGE_OVERHEAD_BYTES = 256

/** The latest change of a key that expires, or did. */
interface Change {
  readonly version: StampText
  /** 0 if this version does not expire, or its expiry was reported. */
  expiryMs: number
  /** All changes of the key from this time on were noted. */
  readonly sinceMs: number
}

export interface ExpiryFeedPorts extends Pick<FeedPorts, 'timers' | 'view' | 'ask'> {
  /** Reads a key at a quorum, as `FeedReads.read`. Undefined if the key is of no interest. */
  read(key: Buffer): Promise<Buffer> | undefined
  /** Called when an expiry may go unreported: that of `key`, or else of any key. */
  onGap(key?: Buffer): void
}

/**
 * Reports the keys that expire in the whole cluster, by polling every member for the expiries that
 * its `ExpiryWatch` has noticed. Unlike a change, an expiry is reported by one node only. So there
 * is a gap when a member stops, until the others notice, and when it returns, until it is polled.
 *
 * A member knows only its own replica, which may lack the write that has renewed or deleted the
 * key. So a report counts only if a quorum has no later version. If the read fails, the report is
 * dropped: a listener may end a live session on a false report.
 *
 * A member that was away reports its keys late, although another replica has taken its place. So
 * the latest reports are remembered, and their repetitions are dropped.
 *
 * No quorum can confirm the expiry of a key that is written again right afterwards. If `noteChange`
 * has seen both writes, it reports that expiry. Otherwise the member's report causes a gap.
 */
export class ExpiryFeed {
  /** Resolves when every member that answers has begun to report. */
  readonly started: Promise<void>
  private readonly followed = new Set<number>()
  private readonly rests = new Set<Sleeper>()
  private readonly reported = new BoundedMap<true>({
    weightMax: REPORTED_BYTES_MAX,
    weigh: (_, name) => name.length + REPORT_OVERHEAD_BYTES,
  })
  private readonly changed = new BoundedMap<Change>({
    weightMax: CHANGED_BYTES_MAX,
    weigh: (_, name) => name.length + CHANGE_OVERHEAD_BYTES,
  })
  private isClosed = false

  constructor(
    private readonly ports: ExpiryFeedPorts,
    private readonly report: (key: Buffer) => void,
    private readonly onClosed: () => void = () => {},
  ) {
    this.started = Promise.all(this.followAll()).then(() => {})
    void this.followNewMembers()
  }

  /** Reports the expiry of the value that a change has replaced. Pass all changes, in order. */
  noteChange(cell: Buffer): void {
    const key = cellKey(cell, 0)
    const name = key.toString('latin1')
    const before = this.changed.get(name)
    const expiryMs = isTombstone(cell, 0) ? 0 : cellExpiryMs(cell, 0)
    if (before === undefined && expiryMs === 0) return
    const version = versionOf(cell, 0)
    const sinceMs = before?.sinceMs ?? stampTextMs(version)
    this.changed.setNewest(name, { version, expiryMs, sinceMs })
    if (before !== undefined && isAfterExpiry(cell, before.expiryMs)) {
      this.reportOnce(key, before.version)
    }
  }

  /** Call it when `noteChange` may have missed a change. */
  forgetChanges(): void {
    this.changed.clear()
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
      const isRetry = next === undefined
      if (isRetry) await this.wait(RETRY_MS)
      if (!this.isClosed) next = await this.ask(seat, cursor)
      const isGone = isRetry && next === undefined && this.ports.view()?.peers[seat]?.open === false
      // After a failure the old cursor is kept, because it may still be valid: the request may have
      // failed only because it was sent together with one that had a shorter timeout.
      const kept = isGone ? undefined : (next ?? cursor)
      if (kept?.journal !== cursor?.journal && !this.isClosed) this.ports.onGap()
      cursor = kept
    }
    this.followed.delete(seat)
    // Other members may have left expiries to this one, which has gone while it was out of reach.
    if (cursor === undefined && !this.isClosed) this.ports.onGap()
  }

  /** @returns the cursor for the next request, or undefined if this request has failed. */
  private async ask(
    seat: number,
    from: ChangesCursor | undefined,
  ): Promise<ChangesCursor | undefined> {
    const filter = { expired: true } as const
    const waitMs = from === undefined ? 0 : WAIT_MS
    try {
      const question = { filter, ...(from && { from }), waitMs }
      const { next, cells, isCutOff } = await this.ports.ask(seat, question)
      // `keepPolling` reports the gap before a new journal.
      if (isCutOff === true && next.journal === from?.journal) this.ports.onGap()
      await this.reportConfirmed([...unpackCells(cells)])
      return next
    } catch {
      return undefined
    }
  }

  private async reportConfirmed(reports: readonly Buffer[]): Promise<void> {
    const currents: (Buffer | undefined)[] = []
    let hasFailed = false
    const fail = () => {
      hasFailed = true
      return undefined
    }
    const read = async (report: Buffer, index: number) => {
      currents[index] = await this.ports.read(cellKey(report, 0))?.catch(fail)
    }
    await forEachLimited(reports.values(), READS_MAX, read, () => this.isClosed)
    for (const [i, report] of reports.entries()) {
      const current = currents[i]
      if (current !== undefined && !this.isClosed) this.judge(report, current)
    }
    if (hasFailed && !this.isClosed) this.ports.onGap()
  }

  /** Compares a member's report with the key's current cell. */
  private judge(report: Buffer, current: Buffer): void {
    const [key, version, expiryMs] = [
      cellKey(report, 0),
      versionOf(report, 0),
      cellExpiryMs(report, 0),
    ]
    const isKnown = version !== UNKNOWN_VERSION
    if (isKnown && versionOf(current, 0) <= version) this.reportOnce(key, version)
    else if (!isKnown || isAfterExpiry(current, expiryMs)) {
      const change = this.changed.get(key.toString('latin1'))
      if (change === undefined || change.sinceMs >= expiryMs) this.ports.onGap(key)
    }
  }

  private reportOnce(key: Buffer, version: StampText): void {
    const name = key.toString('latin1')
    const change = this.changed.get(name)
    // The key may be written again long after `reported` has forgotten it.
    if (change?.version === version) change.expiryMs = 0
    if (this.reported.has(version + name)) return
    this.reported.set(version + name, true)
    this.report(key)
  }

  private async wait(ms: number): Promise<void> {
    const rest = new Sleeper(this.ports.timers)
    this.rests.add(rest)
    await rest.sleep(ms)
    this.rests.delete(rest)
  }
}
