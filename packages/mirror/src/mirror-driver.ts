import { backoffMs, Sleeper, type Timer } from '@cassiopeia/env'
import { CassioError, isRejected } from '@cassiopeia/protocol'
import { DataAge } from './data-age'
import { MirrorCore, type PendingRead } from './mirror-core'
import {
  keyOfName,
  type MirrorPorts,
  type MirrorSink,
  type MirrorSource,
  type MirrorState,
  NEVER,
  type SourceReads,
  type SourceWatch,
} from './ports'

export interface DriverOptions {
  /** The mirror fails if its keys and values take more memory than this. */
  readonly bytesMax: number
  /**
   * The prefix is scanned at this interval even if the watch reports no gap. A watch can miss a
   * failed write that repair later spreads to the other replicas.
   */
  readonly rescanMs: number
  /** Selects the keys to keep. Default: all. */
  readonly accepts?: ((key: Buffer) => boolean) | undefined
  /** Called with each failure that the mirror will retry. */
  readonly onProblem?: ((error: Error) => void) | undefined
  /** Called once, when the mirror has failed permanently or was closed. */
  readonly onEnd?: ((error: Error) => void) | undefined
}

const PAUSE_MS_MIN = 100
const PAUSE_MS_MAX = 2_000
/**
 * The pause starts anew only after a watch that has lasted this long. Each new watch loads all
 * keys, so a source that ends every watch early must not be asked in a tight loop.
 */
const STEADY_MS = 10_000
/**
 * The mirror ends after this many rejected watches in a row. One rejection is not enough, because a
 * node may not know yet that access was granted.
 */
const FINAL_TRIES = 5
const READS_IN_FLIGHT_MAX = 100
/** The pause between periodic scans is at least this many times as long as the last scan took. */
const RESCAN_PAUSE_FACTOR = 20
/** Keys that expire within this time of each other are removed together. */
const TICK_MS = 10
/** The shortest and the longest time that an idle loop sleeps before it looks for work again. */
const IDLE_MS = 1_000
const SLEEP_MS_MAX = 30_000
/** A request for an early event of the watch may get lost, so it is repeated after this time. */
const HURRY_AGAIN_MS = 500
/** With a saved copy, `ready` waits this long for a source that neither answers nor fails. */
const REFRESH_MS_MAX = 1_000
/** Records of removed keys and pending reads may take this much memory on top of `bytesMax`. */
const RECORDS_BYTES_MAX = 32 * 1024 * 1024

/**
 * Keeps a sink equal to a source. Three loops run concurrently: one follows the watch, one scans,
 * and one reads single keys. Each loop retries after failures, and passes its results to
 * `MirrorCore`, which decides what changes in the sink.
 */
export class MirrorDriver {
  /** Resolves when the sink first has all keys. Rejects if the mirror ends before that. */
  readonly ready: Promise<void>
  /** Why the mirror has ended. */
  error: Error | undefined
  readonly age: DataAge
  private readonly core: MirrorCore
  private state: MirrorState = { isComplete: false, currentMs: NEVER }
  private settleReady!: { resolve(): void; reject(error: Error): void }
  private readonly aborter = new AbortController()
  private watchAborter: AbortController | undefined
  private readonly sleepers: Readonly<
    Record<'watch' | 'scan' | 'page' | 'read' | 'failed', Sleeper>
  >
  private flushed: Promise<void> = Promise.resolve()
  private expiry: { readonly timer: Timer; readonly dueMs: number } | undefined
  /** The watch, once it has begun. */
  private watching: SourceWatch | undefined
  /** The times of the last `catchUp` and `watching.hurry` calls, and the watch's `currentMs`. */
  private readonly hurry = { wantedMs: NEVER, askedMs: NEVER, reachedMs: NEVER }
  private isReadIdle = false
  /** Set while `ready` waits for a saved copy to become current up to `sinceMs`. */
  private refresh: { readonly timer: Timer; readonly sinceMs: number } | undefined

  /** Nothing happens before `start`. */
  constructor(
    private readonly source: MirrorSource,
    private readonly sink: MirrorSink,
    private readonly ports: MirrorPorts,
    private readonly options: DriverOptions,
  ) {
    this.core = new MirrorCore(sink, options.accepts)
    this.age = new DataAge(ports.clock)
    const sleeper = () => new Sleeper(ports.timers)
    this.sleepers = {
      watch: sleeper(),
      scan: sleeper(),
      page: sleeper(),
      read: sleeper(),
      failed: sleeper(),
    }
    this.ready = new Promise((resolve, reject) => {
      this.settleReady = { resolve, reject }
    })
    // Avoids an unhandled rejection. An owner that ignores `ready` gets the error through `onEnd`.
    this.ready.catch(() => {})
  }

  /** The sink has every write acknowledged more than this many ms ago. May be Infinity. */
  get staleMs(): number {
    return this.age.of(this.state.currentMs)
  }

  /** The time by the nodes' clocks. Undefined until it is known. */
  get wallMs(): number | undefined {
    const wallMs = this.core.entries.wallMs(this.nowMs())
    return wallMs === NEVER ? undefined : Math.floor(wallMs)
  }

  get bytesMax(): number {
    return this.options.bytesMax
  }

  /** An estimate of the memory that the keys and values take. */
  get bytes(): number {
    return this.core.bytes
  }

  /** Passes cells from a saved copy of the mirror to the sink. Call it before `start`. */
  restore(cells: Buffer): void {
    this.apply(() => this.core.restore(cells))
  }

  /** @param restored The age of the copy that `restore` has loaded, and the nodes' time now. */
  start(restored?: { readonly staleMs: number; readonly wallMs: number | undefined }): void {
    if (restored !== undefined) {
      const { staleMs, wallMs } = restored
      const nowMs = this.nowMs()
      this.core.onRestored(nowMs - staleMs, wallMs === undefined ? undefined : wallMs - nowMs)
      const timer = this.ports.timers.after(REFRESH_MS_MAX, () => this.endRefresh())
      this.refresh = { timer, sinceMs: nowMs }
      this.catchUp()
      void this.flush()
    }
    void this.watchLoop()
    const { reads } = this.source
    if (reads === undefined) return
    void this.scanLoop(reads)
    void this.readLoop(reads)
  }

  /**
   * Asks the mirror to become current up to now, without waiting for the watch's next regular
   * event. The sink sees the result as `currentMs` in a later `flush`.
   */
  catchUp(): void {
    this.hurry.wantedMs = this.nowMs()
    this.requestCatchUp()
  }

  /** Whether `cell` may be newer than the last version of its key that the mirror has seen. */
  lacks(cell: Buffer): boolean {
    return this.core.lacks(cell)
  }

  /**
   * Rereads keys from the source, for changes that the watch may not report. The sink has the
   * results once its `currentMs` is later than this call.
   */
  reread(keys: readonly Buffer[]): void {
    for (const key of keys) this.core.reread(key, this.nowMs())
    if (this.isReadIdle) this.sleepers.read.wake()
  }

  /** May be called twice. */
  close(error: Error = new CassioError('CASSIO_CLOSED', 'the mirror has been closed')): void {
    if (this.error !== undefined) return
    this.error = error
    this.aborter.abort()
    this.watchAborter?.abort()
    this.expiry?.timer.cancel()
    this.refresh?.timer.cancel()
    for (const sleeper of Object.values(this.sleepers)) sleeper.wake()
    this.settleReady.reject(error)
    this.options.onEnd?.(error)
  }

  /** Asks the watch for an early event, unless a recent request is still unanswered. */
  private requestCatchUp(): void {
    const { core, hurry, sleepers } = this
    if (this.state.currentMs >= hurry.wantedMs || this.error !== undefined) return
    core.hurry(hurry.wantedMs)
    if (this.isReadIdle && core.hasReads) sleepers.read.wake()
    const nowMs = this.nowMs()
    const isAsking = hurry.askedMs > hurry.reachedMs && nowMs - hurry.askedMs < HURRY_AGAIN_MS
    if (isAsking || hurry.reachedMs >= hurry.wantedMs || this.watching === undefined) return
    hurry.askedMs = nowMs
    this.watching.hurry?.()
  }

  private async watchLoop(): Promise<void> {
    let failures = 0
    let refusals = 0
    while (this.error === undefined) {
      const aborter = new AbortController()
      this.watchAborter = aborter
      const steadyMs = this.nowMs() + STEADY_MS
      try {
        await this.watch(aborter.signal, () => {
          if (this.nowMs() >= steadyMs) failures = 0
          refusals = 0
        })
      } catch (error) {
        const { code } = error as CassioError
        const mayPass = code === 'CASSIO_UNAUTHORIZED' && this.source.expectsLogin?.() === true
        refusals = isRejected(code) && !mayPass ? refusals + 1 : 0
        if (refusals === FINAL_TRIES) this.close(error as Error)
        failures += 1
        await this.pause(this.sleepers.watch, error, failures)
      } finally {
        this.watching = undefined
        aborter.abort()
      }
    }
  }

  /** Follows one watch. Returns early if the source is a mirror whose values must be reloaded. */
  private async watch(signal: AbortSignal, onAlive: () => void): Promise<void> {
    const { core, source } = this
    const watch = source.watch(signal)
    while (this.error === undefined) {
      const event = await watch.next()
      onAlive()
      if (this.watching === undefined) core.onGap()
      this.watching = watch
      this.hurry.reachedMs = event.currentMs ?? this.hurry.reachedMs
      if (source.reads === undefined) this.apply(() => core.onMirrored(event, this.nowMs()))
      else this.apply(() => core.onChanges(event, this.nowMs()))
      await this.flush()
      this.sleepers.page.wake()
      if (!core.needsScan) continue
      if (source.reads === undefined) return
      this.sleepers.scan.wake()
    }
  }

  private async scanLoop(reads: SourceReads): Promise<void> {
    const { core, options } = this
    let failures = 0
    let endedMs = 0
    let tookMs = 0
    while (this.error === undefined) {
      const leftMs =
        endedMs + Math.max(options.rescanMs, tookMs * RESCAN_PAUSE_FACTOR) - this.nowMs()
      if (this.watching === undefined || (!core.needsScan && leftMs > 0)) {
        await this.sleepers.scan.sleep(Math.min(Math.max(leftMs, IDLE_MS), SLEEP_MS_MAX))
        continue
      }
      const beganMs = this.nowMs()
      try {
        await this.scan(reads)
        failures = 0
        endedMs = this.nowMs()
        tookMs = endedMs - beganMs
      } catch (error) {
        core.failScan()
        failures += 1
        await this.pause(this.sleepers.failed, error, failures)
      }
    }
  }

  private async scan(reads: SourceReads): Promise<void> {
    const { core } = this
    core.beginScan(this.nowMs())
    for await (const cells of reads.scan(this.aborter.signal)) {
      await this.untilWatched()
      this.apply(() => core.onPage(cells, this.nowMs()))
      await this.flush()
      if (this.error !== undefined) return
    }
    await this.untilWatched()
    this.apply(() => core.endScan(this.nowMs()))
    await this.flush()
  }

  /** Waits until the watch has passed what a scan has just read: see `scansBehindWatch`. */
  private async untilWatched(): Promise<void> {
    const { core, hurry } = this
    const sinceMs = this.nowMs()
    while (core.scansBehindWatch && hurry.reachedMs < sinceMs && this.error === undefined) {
      if (hurry.wantedMs < sinceMs) this.catchUp()
      await this.sleepers.page.sleep(IDLE_MS)
    }
  }

  private async readLoop(reads: SourceReads): Promise<void> {
    const { core } = this
    const read = async (each: PendingRead) => {
      const cell = await reads.get(keyOfName(each.name), this.aborter.signal)
      this.apply(() => core.onRead(each, cell, this.nowMs()))
    }
    let failures = 0
    while (this.error === undefined) {
      const due = core.takeReads(READS_IN_FLIGHT_MAX, this.nowMs())
      if (due.length === 0) {
        this.isReadIdle = true
        await this.sleepers.read.sleep(core.hasReads ? IDLE_MS : SLEEP_MS_MAX)
        this.isReadIdle = false
        continue
      }
      const results = await Promise.allSettled(due.map(read))
      await this.flush()
      const failed = results.filter((result) => result.status === 'rejected')
      failures = failed.length === due.length ? failures + 1 : 0
      if (failures > 0) await this.pause(this.sleepers.read, failed[0]!.reason, failures)
    }
  }

  /** Runs `change` on the core. An error from the sink, or too much data, ends the mirror. */
  private apply(change: () => void): void {
    if (this.error !== undefined) return
    try {
      change()
      const { bytes, entries } = this.core
      const countedBytes = Math.max(entries.presentBytes, bytes - RECORDS_BYTES_MAX)
      if (countedBytes > this.options.bytesMax) throw this.tooLarge()
    } catch (error) {
      this.close(error as Error)
    }
  }

  /** Ends a batch: passes the new state to the sink. Never rejects; an error ends the mirror. */
  private flush(): Promise<void> {
    this.flushed = this.flushed
      .then(async () => {
        if (this.error !== undefined) return
        this.age.check(this.state.currentMs)
        const state = this.core.advance(this.nowMs())
        this.armExpiry()
        if (this.isReadIdle && this.core.hasReads) this.sleepers.read.wake()
        await this.sink.flush(state)
        this.state = state
        if (state.currentMs >= (this.refresh?.sinceMs ?? NEVER)) this.endRefresh()
        this.requestCatchUp()
      })
      .catch((error: Error) => this.close(error))
    return this.flushed
  }

  private endRefresh(): void {
    this.refresh?.timer.cancel()
    this.refresh = undefined
    if (this.state.isComplete) this.settleReady.resolve()
  }

  private armExpiry(): void {
    const nowMs = this.nowMs()
    // Cap the delay: an expiry may be months away, which is too long for a timer.
    const dueMs = Math.min(this.core.entries.dueMs, nowMs + SLEEP_MS_MAX)
    if (this.expiry !== undefined && this.expiry.dueMs <= dueMs + TICK_MS) return
    this.expiry?.timer.cancel()
    const timer = this.ports.timers.after(dueMs - nowMs + TICK_MS, () => {
      this.expiry = undefined
      void this.flush()
    })
    this.expiry = { timer, dueMs }
  }

  private async pause(sleeper: Sleeper, error: unknown, failures: number): Promise<void> {
    if (this.error === undefined) this.options.onProblem?.(error as Error)
    if (this.error !== undefined) return
    this.endRefresh()
    await sleeper.sleep(backoffMs(failures - 1, PAUSE_MS_MIN, PAUSE_MS_MAX))
  }

  private tooLarge(): CassioError {
    const { bytesMax } = this.options
    const { size } = this.core.entries.present
    const message = `the mirror has exceeded its limit of ${bytesMax} bytes, at ${size} keys`
    const advice = 'Mirror a longer prefix, or raise the option bytesMax.'
    return new CassioError('CASSIO_REFUSED', message, { advice })
  }

  private nowMs(): number {
    return this.ports.clock.monotonicMs()
  }
}
