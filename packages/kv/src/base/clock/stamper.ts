import type { Clock, Disk, Logger, Timer, Timers } from '@cassiopeia/env'
import { isDiskFull, sleep } from '@cassiopeia/env'
import { CassioError, formatDuration, invariant, STAMP_MS_MAX, stampMs } from '@cassiopeia/protocol'
import { asDiskFailure } from '../common/disk-failure'
import { SharedTimer } from '../common/shared-timer'
import { ClockCheck, type ClockProblem, clockError } from './clock-check'
import { ClockSlew } from './clock-slew'
import {
  type ClockReading,
  type ClockWatch,
  type ReadBetween,
  readingAfter,
  type SharedClocks,
} from './clock-watch'
import { HybridClock } from './hybrid-clock'
import { ReservedTime } from './reserved-time'
import { STAMP_TIME_MS_MAX, StampTime } from './stamp-time'

export interface StamperPorts {
  readonly clock: Clock
  readonly disk: Disk
  readonly timers: Timers
  readonly logger: Logger
}

export interface StamperOptions {
  /** The 8 bytes that identify this node in its stamps. */
  readonly tag: Buffer
  /** How far in advance the node reserves time on disk. Stamps never exceed the reserved time. */
  readonly reserveAheadMs: number
  /**
   * After this time without a stamp the node *rests*: it stops reserving time, so that the disk can
   * be idle. The next stamp then waits for one sync. Default: never.
   */
  readonly restAfterMs?: number | undefined
  /** Stamps that are further ahead than this are refused. */
  readonly clockAheadMaxMs: number
  readonly clockWatch: ClockWatch
  /** The time of the newest cell in this node's files; 0 if there is none. */
  readonly newestMs: number
  /**
   * Returns the highest current repair cutoff of this node's partitions. Replicas refuse writes
   * whose stamps are not above the cutoff.
   */
  readonly closedMs: () => number
}

/**
 * The wall clock is checked several times a second. If it has moved by more than this against the
 * monotonic clock since the last check, it has jumped.
 */
const JUMP_MS = 500

/** A shorter standstill may be a script, which would run again if its stamp had to wait. */
const SLEEP_MS_MIN = 5_000

/** A start waits at most this long for the wall clock to reach the last reservation. */
const START_WAIT_MS_MAX = 1_500

/** This long after its start, a node trusts its own clock even if too few peers have reported. */
const ALONE_MS = 10_000

/**
 * Issues this node's stamps, the timestamps of its writes. The parts of the folder:
 *
 * - `HybridClock` makes the stamps, up to a time that `ReservedTime` has written to disk in
 *   advance: the reservation. If the reservation is used up, as after a jump of the wall clock,
 *   writes wait some milliseconds for the next one, and keep their order.
 * - `StampTime` is the time that goes into stamps: the wall clock, except that it never falls
 *   behind the stamps.
 * - `ClockSlew` makes the stamps follow a forward jump of the wall clock gradually.
 * - `ClockWatch` and `ClockCheck` find out from other nodes' reports whether the wall clock is
 *   wrong.
 *
 * **Clocks that were ahead.** While a node's clock is ahead of most others, the node issues no
 * stamps, and other nodes refuse the stamps that it has already issued. Once the clock is
 * corrected, those stamps count like any others, and later writes need higher stamps. So the node's
 * stamp time continues from its latest stamp. The node reports this stamp time, and the other nodes
 * follow: they advance their own to match.
 *
 * A node refuses stamps that are far ahead of the stamp time that all nodes share, even if that
 * time is itself ahead of real time. So a single client or node with a wrong clock cannot move the
 * shared time forward.
 */
export class Stamper {
  private readonly time = new StampTime()
  private readonly slew = new ClockSlew()
  private readonly check: ClockCheck
  private writing: Promise<void> | undefined
  private writingSinceMs = 0
  /** The last reservation could not be written, because the disk is full. It is being retried. */
  private isDiskFull = false
  /** The wall clock's time minus the monotonic clock's, at the last comparison. */
  private offsetMs: number
  /** The value of `offsetMs` when the wall clock was last known to be right. */
  private rightOffsetMs = Number.NEGATIVE_INFINITY
  private readonly startedMs: number
  /** The wall clock's time when a stamp was last asked for. */
  private askedMs: number
  /** Whether the idle node has let the reservation run out, and has not renewed it since. */
  private hasRested = false
  /** The stamp time when the last rest ended. Only a reservation beyond it clears `hasRested`. */
  private restEndMs = 0
  /** The wall clock's time at the last call of `hasSlept`. */
  private awakeMs: number
  private closed = false
  private timer: Timer | undefined
  private waiting: (() => void)[] = []

  private constructor(
    readonly clock: HybridClock,
    private readonly reserved: ReservedTime,
    private readonly options: StamperOptions,
    private readonly ports: StamperPorts,
    private readonly onFatal: (error: CassioError) => void,
  ) {
    const { wallMs, monotonicMs } = readBothClocks(ports.clock)
    this.startedMs = monotonicMs
    this.askedMs = wallMs
    this.awakeMs = wallMs
    this.offsetMs = wallMs - monotonicMs
    this.check = new ClockCheck(options.clockWatch, ports.clock)
  }

  /**
   * Opens the reservation file. A node without peers also reserves time now, so that its first
   * stamp need not wait.
   */
  static async open(
    path: string,
    options: StamperOptions,
    ports: StamperPorts,
    onFatal: (error: CassioError) => void,
  ): Promise<Stamper> {
    const reserved = await ReservedTime.open(ports.disk, path)
    // Stamps begin above the reservation, which a crash leaves ahead of the wall clock. Without this
    // wait, they would supersede later writes whose `timestamp` is the present time.
    const leadMs = reserved.ms - ports.clock.wallMs()
    if (leadMs > 0 && leadMs <= START_WAIT_MS_MAX) await sleep(ports.timers, leadMs)
    const clock = new HybridClock(options.tag, reserved.ms, options.clockAheadMaxMs)
    clock.raise(options.newestMs)
    const stamper = new Stamper(clock, reserved, options, ports, onFatal)
    stamper.compareClocks()
    await stamper.reserve(true)
    stamper.shareTimer(new SharedTimer(ports.timers, () => ports.clock.monotonicMs()))
    return stamper
  }

  /** The problem with this node's wall clock. Undefined while there is no sign of one. */
  get clockProblem(): ClockProblem | undefined {
    return this.check.problem
  }

  /** The error to return while this node's clock is too wrong to tell which values have expired. */
  get servingRefusal(): CassioError | undefined {
    const { problem } = this.check
    return problem?.refuses === 'all' ? clockError(problem, this.ports.clock.wallMs()) : undefined
  }

  /** Whether the wall clock is wrong, or has jumped and no other node has confirmed it since. */
  isWallClockInDoubt(): boolean {
    this.compareClocks()
    return this.clockProblem !== undefined || this.isUnconfirmed()
  }

  /** Whether another node serves nothing because its clock is wrong, as far as this node knows. */
  hasWrongClock(peer: string): boolean {
    return this.options.clockWatch.isWrong(peer)
  }

  /**
   * A time that has certainly passed. Values that have expired by then may be removed for good,
   * which must never happen because a clock is ahead. So while no other node has confirmed the wall
   * clock, the result is earlier than that clock's time, or 0.
   */
  get passedMs(): number {
    this.compareClocks()
    const { clock } = this.ports
    const wallMs = clock.wallMs()
    if (this.clockProblem === undefined && !this.isClockWrong()) return wallMs
    return Math.max(0, Math.min(wallMs, this.rightOffsetMs + clock.monotonicMs()))
  }

  /**
   * Returns why this node must not issue stamps now, if there is a reason:
   *
   * - its clock is wrong;
   * - its stamps are ahead of most other nodes' by more than half of `clockAheadMaxMs`;
   * - its clock has just jumped, and no other node has reported since.
   *
   * In each case other nodes would refuse its stamps, while its own store would keep them. A disk
   * that is too full to store the reservation is a reason too.
   */
  refusal(): CassioError | undefined {
    this.compareClocks()
    const refusal = this.clockRefusal()
    if (refusal !== undefined || !this.isDiskFull) return refusal
    return new CassioError('CASSIO_DISK_FULL', 'the disk has no room left, not even for deletes')
  }

  /**
   * Writes a stamp to `target[at]`.
   * @param wallMs The time on the wall clock at the current event.
   * @returns false if the stamp must wait: see `whenReady`.
   */
  stamp(target: Buffer, at: number, wallMs = this.ports.clock.wallMs()): boolean {
    const nowMs = this.slewedAt(wallMs)
    if (this.hasSlept(wallMs) || this.isIdle(wallMs)) this.endRest(nowMs)
    this.askedMs = wallMs
    if (this.hasRested) {
      this.hasRested = !this.clock.isReserved(nowMs)
      // The wall clock may have been set back since.
      this.restEndMs = Math.min(this.restEndMs, nowMs)
    }
    if (!this.hasRested && this.clock.next(nowMs, target, at)) return true
    void this.reserve()
    return false
  }

  /**
   * Whether stamps can reach this time of the wall clock. After a stall of the disk or the process,
   * they stay at the end of the old reservation until the next one is granted.
   */
  reaches(wallMs: number): boolean {
    return this.clock.isReserved(this.slewedAt(wallMs))
  }

  /** Calls `run` once the next reservation is granted, or when none can be granted for now. */
  whenReady(run: () => void): void {
    this.waiting.push(run)
    void this.reserve()
  }

  /** How long the disk has been writing the next reservation. Infinite if the disk is full. */
  get diskDelayMs(): number {
    if (this.isDiskFull) return Number.POSITIVE_INFINITY
    return this.writing === undefined ? 0 : this.ports.clock.monotonicMs() - this.writingSinceMs
  }

  /** The time of the latest stamp that was issued or seen, or the stamp time if that is later. */
  get hybridMs(): number {
    return Math.max(this.clock.frontMs, this.slewedAt(this.ports.clock.wallMs()))
  }

  /**
   * Returns what `hybridMs` will be after `ms` of real time. The increase is less than `ms` while
   * the stamp time runs slowly to let the wall clock catch up.
   */
  hybridMsAfter(ms: number): number {
    const { time } = this
    const [wallMs, monotonicMs] = [this.ports.clock.wallMs(), this.ports.clock.monotonicMs()]
    const nowMs = time.at(wallMs, monotonicMs)
    const stepMs = Math.max(1, time.at(wallMs + ms, monotonicMs + ms) - nowMs)
    return Math.max(this.clock.frontMs, nowMs) + stepMs
  }

  get reading(): ClockReading {
    const wallMs = this.ports.clock.wallMs()
    return { wallMs, stampTimeMs: this.timeAt(wallMs) }
  }

  /** `reading` plus the monotonic clock at the same moment, from which peers compute the delay. */
  get timedReading(): ClockReading & BothClocks {
    const { wallMs, monotonicMs } = readBothClocks(this.ports.clock)
    return { wallMs, stampTimeMs: this.timeAt(wallMs), monotonicMs }
  }

  /**
   * @param peers The addresses of the members whose reports count.
   * @param regular How many of their clocks are reported regularly.
   */
  setPeers(peers: ReadonlySet<string>, regular = peers.size, shared?: SharedClocks): void {
    const { clockWatch } = this.options
    clockWatch.expect(regular, shared)
    clockWatch.keepOnly((peer) => peers.has(peer))
  }

  /** Records a peer's report of its clocks. @param read When they were read. Default: just now. */
  onPeerClocks(peer: string, theirs: ClockReading, read?: ReadBetween, nodeId?: string): void {
    this.compareClocks()
    const wasWrong = this.isClockWrong()
    const own = this.timedReading
    const ageOf = (ms = own.monotonicMs) => Math.max(0, own.monotonicMs - ms)
    const delayMs = ageOf(read?.latestMs)
    const doubtMs = ageOf(read?.earliestMs) - delayMs
    const now = readingAfter(theirs, delayMs)
    const followMs = this.options.clockWatch.observe(peer, now, own, doubtMs, nodeId)
    this.slew.skipTo(own.monotonicMs + this.options.clockWatch.majorityOffsetMs)
    if (followMs !== undefined) {
      const ms = Math.floor(Math.min(followMs, STAMP_TIME_MS_MAX))
      // This time is reserved next, so that it survives a restart.
      this.clock.raise(ms)
      this.continueFrom(ms)
    }
    this.compareClocks()
    // Nothing was reserved while the clock was wrong. The first write should not have to wait for
    // that.
    if (wasWrong) void this.reserve()
  }

  /** Makes this node's later stamps exceed the given stamp, which the caller has validated. */
  observe(stamps: Buffer, at: number): void {
    this.clock.observe(stamps, at)
  }

  /**
   * Advances the stamp time past `ms`, unless it is there already. It goes further by a quarter of
   * `clockAheadMaxMs`, because nodes that only follow the others' reports may lag by that much.
   */
  skipTo(ms: number): void {
    // The caller relies on the new time, so it must be reserved. Setting `askedMs` ends a rest.
    this.askedMs = this.ports.clock.wallMs()
    if (ms < this.hybridMs) return
    const toMs = ms + Math.ceil(this.options.clockAheadMaxMs / 4) + 1
    this.clock.raise(toMs)
    this.continueFrom(toMs)
  }

  isTooFarAhead(stamps: Buffer, at: number, wallMs = this.ports.clock.wallMs()): boolean {
    if (!this.clock.isTooFarAhead(stamps, at, this.timeAt(wallMs))) return false
    // The wall clock may have been set back just now.
    this.compareClocks()
    return this.clock.isTooFarAhead(stamps, at, this.timeAt(this.ports.clock.wallMs()))
  }

  /**
   * Like `isTooFarAhead`, but for stamps from users other than root. Such a stamp may be ahead of
   * this node by only half of `clockAheadMaxMs`, because this node may be ahead of most others by
   * the other half. If the two leads together exceeded `clockAheadMaxMs`, `compareClocks` would
   * continue the stamp time from the user's stamp, and all nodes would follow. A user could then
   * move the cluster's time forward again and again. A stamp below the latest one that this node
   * has seen is always accepted, because it cannot move the time.
   */
  isTooFarForUser(stamps: Buffer, at: number): boolean {
    const ms = stampMs(stamps, at)
    if (ms < this.clock.frontMs) return false
    return ms > this.timeAt(this.ports.clock.wallMs()) + this.options.clockAheadMaxMs / 2
  }

  /**
   * Whether repair may raise a partition's cutoff to `ms`, and so refuse writes up to that time.
   * Later writes get stamps above `ms`, which other nodes must accept. False while the clock is
   * wrong, because repair also decides by the clock which values have expired.
   */
  mayClose(ms: number): boolean {
    this.compareClocks()
    const { stampTimeMs } = this.reading
    const isRight = this.clockProblem === undefined && !this.isClockWrong()
    return isRight && ms <= stampTimeMs + this.options.clockAheadMaxMs
  }

  /** Releases the unused reservation, so that restarts do not run ahead of the wall clock. */
  async close(): Promise<void> {
    if (this.closed) return
    await this.abandon()
    try {
      await this.persist((ms) => this.reserved.end(ms), this.clock.frontMs)
    } catch (error) {
      // The old reservation stays valid. The next start only begins a little further ahead.
      if (!isDiskFull((error as Error).cause)) throw error
    }
  }

  /** Stops, and leaves the file as it is. Resolves when no write to it is in progress. */
  async abandon(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    // Another process may use the data directory only after the last write has ended.
    await this.writing?.catch(() => {})
    await this.reserved.release()
  }

  private timeAt(wallMs: number): number {
    const { time } = this
    return time.at(wallMs, time.isAhead ? this.ports.clock.monotonicMs() : 0)
  }

  /** Like `timeAt`, but without the part of a recent jump that stamps must not follow yet. */
  private slewedAt(wallMs: number): number {
    const { clock } = this.ports
    if (wallMs > this.slew.limitMs) this.updateSlew(clock.monotonicMs(), clock.wallMs())
    return this.timeAt(this.slew.isFarBehind ? wallMs : Math.min(wallMs, this.slew.limitMs))
  }

  /**
   * A node without peers needs no slewing, because it stamps every attempt itself. After a jump of
   * more than `clockAheadMaxMs`, a node issues stamps only if most other clocks agree.
   */
  private updateSlew(monotonicMs: number, wallMs: number): void {
    const { clockWatch, clockAheadMaxMs } = this.options
    if (!clockWatch.hasPeers) this.slew.skipTo(wallMs)
    this.slew.update(wallMs, monotonicMs, clockAheadMaxMs)
  }

  /**
   * Checks the wall clock for jumps, and against the peers' clocks. If this node's latest stamps
   * are so far ahead that others would refuse them, the stamp time continues from these stamps.
   */
  private compareClocks(): void {
    const { clockWatch, clockAheadMaxMs } = this.options
    const { clock } = this.ports
    let monotonicMs = clock.monotonicMs()
    let wallMs = clock.wallMs()
    if (this.hasJumped(wallMs, monotonicMs)) {
      // Perhaps the process was only stalled between the two calls.
      ;({ wallMs, monotonicMs } = readBothClocks(clock))
      if (this.hasJumped(wallMs, monotonicMs)) clockWatch.restart()
    }
    const offsetMs = wallMs - monotonicMs
    this.offsetMs = offsetMs
    this.updateSlew(monotonicMs, wallMs)
    this.time.rejoin(wallMs, monotonicMs)
    this.check.update(wallMs, monotonicMs)
    // Repair cutoffs may come from clocks that were ahead, even if no write does.
    this.clock.raise(this.options.closedMs())
    const { frontMs } = this.clock
    const aheadMs = frontMs - this.time.at(wallMs, monotonicMs)
    if (aheadMs > 0 && aheadMs + clockWatch.aheadMs > clockAheadMaxMs) this.continueFrom(frontMs)
    const isRight = this.clockProblem === undefined && !this.isClockWrong()
    if (isRight) this.rightOffsetMs = offsetMs
  }

  private hasJumped(wallMs: number, monotonicMs: number): boolean {
    return Math.abs(wallMs - monotonicMs - this.offsetMs) > JUMP_MS
  }

  private continueFrom(ms: number): void {
    const { clock, logger } = this.ports
    const wallMs = clock.wallMs()
    const beforeMs = this.timeAt(wallMs)
    this.time.advance(ms, wallMs, clock.monotonicMs())
    this.options.clockWatch.moved(this.timeAt(wallMs) - beforeMs)
    // While the clock is wrong, the stamp time follows the other nodes' again and again. This is
    // not logged each time.
    if (this.clockProblem !== undefined) return
    const event =
      'the clock is behind the newest writes; new ones are ordered after those all the same'
    logger.warn(event, { behindMs: Math.round(ms - wallMs) })
  }

  private clockRefusal(): CassioError | undefined {
    const { aheadMs, jumped } = this.options.clockWatch
    const problem = this.clockProblem
    if (problem !== undefined) return clockError(problem, this.ports.clock.wallMs())
    if (this.isUnconfirmed()) {
      const since = jumped ? 'since its clock has jumped' : 'since its start'
      const message = `no other node has confirmed this node's clock ${since}`
      return new CassioError('CASSIO_STAMP_AHEAD', message)
    }
    if (!this.isClockWrong()) return undefined
    const by = formatDuration(aheadMs)
    const message = `this node's stamps are ${by} ahead of most other nodes', which will follow`
    return new CassioError('CASSIO_STAMP_AHEAD', message)
  }

  /** Whether other nodes would refuse this node's stamps, or might. */
  private isClockWrong(): boolean {
    const { clockWatch, clockAheadMaxMs } = this.options
    return clockWatch.aheadMs * 2 > clockAheadMaxMs || this.isUnconfirmed()
  }

  /**
   * Whether too few nodes have confirmed the wall clock since the start, or since it has jumped in
   * either direction. A node that has started alone trusts its own clock after a while.
   */
  private isUnconfirmed(): boolean {
    const { clockWatch } = this.options
    if (this.slew.isFarBehind) return true
    if (!clockWatch.isAwaiting) return false
    return clockWatch.jumped || this.ports.clock.monotonicMs() < this.startedMs + ALONE_MS
  }

  /** Whether the process has stood still since the last call, or the clock has jumped ahead. */
  private hasSlept(wallMs: number): boolean {
    const gapMs = wallMs - this.awakeMs
    this.awakeMs = wallMs
    return gapMs > Math.max(SLEEP_MS_MIN, this.options.reserveAheadMs)
  }

  /** After a rest or a sleep, a stamp within the old reservation would be outdated. */
  private endRest(nowMs: number): void {
    this.hasRested = true
    this.restEndMs = nowMs
  }

  private isIdle(wallMs: number): boolean {
    const { restAfterMs } = this.options
    return restAfterMs !== undefined && wallMs - this.askedMs > restAfterMs
  }

  /**
   * Whether an idle node may stop reserving time. Not while the stamp time is ahead of the wall
   * clock, because only the reservation carries that lead over a restart.
   */
  private mayRest(): boolean {
    const isNeeded = this.waiting.length > 0 || this.isDiskFull || this.time.isAhead
    return !isNeeded && this.isIdle(this.ports.clock.wallMs())
  }

  /** From now on the regular check runs whenever `regular` wakes the node anyway. */
  shareTimer(regular: SharedTimer): void {
    if (this.closed) return
    this.timer?.cancel()
    const toleranceMs = this.options.reserveAheadMs / 5
    this.timer = regular.add({ intervalMs: () => 0, toleranceMs, run: () => this.tick() })
  }

  private tick(): void {
    this.compareClocks()
    const { wallMs, stampTimeMs } = this.reading
    if (this.hasSlept(wallMs)) this.endRest(stampTimeMs)
    if (this.isClockWrong()) this.release()
    else if (this.mayRest()) this.hasRested = true
    else void this.reserve()
  }

  /**
   * Returns the time up to which to reserve now. Undefined if enough is reserved. Nothing is
   * reserved while the clock may be wrong: after a crash this node would continue from the wrong
   * time, and all others would follow.
   */
  private reservationDue(): number | undefined {
    if (this.isClockWrong()) return undefined
    const { stampTimeMs } = this.reading
    return this.clock.reservationDue(stampTimeMs, this.options.reserveAheadMs)
  }

  /** @param isStart Throw a failure instead of calling `onFatal`: the caller may try again. */
  private async reserve(isStart = false): Promise<void> {
    if (this.writing !== undefined || this.closed) return
    const dueMs = this.reservationDue()
    if (dueMs === undefined) return
    invariant(dueMs > this.clock.frontMs, 'a reservation lies ahead of all stamps')
    this.writingSinceMs = this.ports.clock.monotonicMs()
    this.writing = this.grant(dueMs)
    try {
      await this.writing
      this.isDiskFull = false
    } catch (error) {
      if (isDiskFull((error as Error).cause)) {
        this.isDiskFull = true
        this.writing = undefined
        // Writes that wait for a stamp are refused now.
        this.release()
        return
      }
      if (isStart) throw error
      // Without a reservation no write can be stamped safely.
      if (!this.closed) this.onFatal(error as CassioError)
      return
    }
    this.writing = undefined
    this.release()
  }

  /** Calls the callbacks that `whenReady` has queued. */
  private release(): void {
    const ready = this.waiting
    this.waiting = []
    for (const run of ready) run()
  }

  private async grant(ms: number): Promise<void> {
    await this.persist((reservedMs) => this.reserved.extend(reservedMs), ms)
    this.clock.grant(ms)
    this.hasRested &&= ms < this.restEndMs
  }

  private async persist(write: (ms: number) => Promise<void>, ms: number): Promise<void> {
    try {
      await write(Math.min(ms, STAMP_MS_MAX))
    } catch (error) {
      throw asDiskFailure(error, "the clock's reservation cannot be written")
    }
  }
}

/** A longer gap between two readings of the monotonic clock means that the process stalled. */
const STALL_MS = 20
const ATTEMPTS_MAX = 4

export interface BothClocks {
  readonly wallMs: number
  readonly monotonicMs: number
}

/**
 * Reads the wall clock and the monotonic clock at the same moment. A starved process can lose the
 * processor between two calls, and the time that it has waited would look like a jump of its clock.
 */
function readBothClocks(clock: Clock): BothClocks {
  let beforeMs = clock.monotonicMs()
  for (let attempt = 1; ; attempt += 1) {
    const wallMs = clock.wallMs()
    const monotonicMs = clock.monotonicMs()
    if (monotonicMs - beforeMs <= STALL_MS || attempt === ATTEMPTS_MAX)
      return { wallMs, monotonicMs }
    beforeMs = monotonicMs
  }
}
