import { type Random, type Timer, tuningOf } from '@cassiopeia/env'
import { cellKey, invariant, ReplicaOutcome } from '@cassiopeia/protocol'
import { Backoff } from '../../base/transport/backoff'
import type { HintCursor } from './hint-cursor'
import type { HintLedger } from './hint-ledger'
import type { HintLog, HintPorts } from './hint-log'
import type { HintWriter } from './hint-writer'
import type { HintOwner } from './hints'
import { type HintSender, HintState, type HintsInFlight, PendingHint } from './hints-in-flight'

/** The most hints in the sliding window through which `HintReplay` sends them. */
export const WINDOW_HINTS_MAX = 256
/** The most bytes of cells in the window, unless a single cell is larger. */
export const WINDOW_BYTES_MAX = 1024 * 1024
/** The window for another datacenter is this many times larger, because answers take longer. */
const REMOTE_WINDOW_FACTOR = 4
/** A hint without an answer is sent again after this time, plus the window's travel time. */
const ANSWER_TIMEOUT_MS = 5_000
const SLOW_LINK_BYTES_PER_MS = 100
const BACKOFF_MIN_MS = 50
const BACKOFF_MAX_MS = 5_000
/** If reading a hint file fails this many times in a row, the rest of the file is skipped. */
const LOAD_ATTEMPTS = 8

export interface HintReplayParts {
  readonly log: HintLog
  readonly writer: HintWriter
  readonly cursor: HintCursor
  readonly tokens: HintsInFlight
  readonly ledger: HintLedger
  readonly owner: HintOwner
  readonly ports: HintPorts & { readonly random: Random }
  readonly hintAgeMaxMs: number
  /** Returns the time by which hints age. It has certainly passed, even if the clock is ahead. */
  readonly passedMs: () => number
}

/**
 * Sends one member its hints, in order, through a sliding window. A hint is settled when it has got
 * a final answer, or has expired. The window begins with the oldest hint that is not settled. Every
 * event calls `pump`, which checks the present state and does whatever is possible.
 */
export class HintReplay implements HintSender {
  /** In the order of the files. After `pump` has run, the first hint is not settled. */
  private readonly window: PendingHint[] = []
  private windowBytes = 0
  /** How many hints in the window wait to be sent. */
  private waiting = 0
  private inFlight = 0
  private readonly backoff: Backoff
  private pause: Timer | undefined
  /** Whether `wake` may end the current pause early. */
  private isPauseSoft = false
  private isLoading = false
  private failedLoads = 0
  private isPumping = false
  private mustPumpAgain = false
  private isClosed = false
  private readonly windowHintsMax: number
  private readonly windowBytesMax: number

  constructor(
    private readonly memberId: string,
    private readonly parts: HintReplayParts,
  ) {
    this.backoff = new Backoff(BACKOFF_MIN_MS, BACKOFF_MAX_MS, parts.ports.random)
    const tuning = tuningOf(parts.ports)
    this.windowHintsMax = tuning.threshold('hints.window-hints', WINDOW_HINTS_MAX, 1)
    this.windowBytesMax = tuning.threshold('hints.window-bytes', WINDOW_BYTES_MAX, 1)
  }

  /** When the oldest hint was stored, or an earlier time; undefined if there are no hints. */
  get oldestMs(): number | undefined {
    return (
      this.window[0]?.batch.keptMs ?? this.parts.cursor.oldestMs() ?? this.parts.writer.pendingMs
    )
  }

  /** Like `oldestMs`, but passes over the hints in the window that are for other keys. */
  oldestMsOf(key: Buffer): number | undefined {
    const first = this.window.find(
      ({ state, batch, cellAt }) =>
        state !== HintState.settled && cellKey(batch.buffer, cellAt).equals(key),
    )
    return first?.batch.keptMs ?? this.parts.cursor.oldestMs() ?? this.parts.writer.pendingMs
  }

  /** Own hints go to the replicas of their keys. So if one is refused, the next may still pass. */
  private get isOwn(): boolean {
    return this.parts.ledger.isOwn(this.memberId)
  }

  onAnswer(hint: PendingHint, outcome: number): void {
    invariant(hint.state === HintState.sent, 'only a hint in flight is answered')
    this.inFlight -= 1
    if (isSettling(outcome)) {
      hint.state = HintState.settled
      if (outcome < ReplicaOutcome.overloaded) this.parts.ledger.onReplayed(hint.cells)
      else this.parts.ledger.onRefused(hint.cells)
      this.backoff.reset()
    } else {
      hint.state = HintState.waiting
      this.waiting += 1
      this.startPause(false)
    }
    this.pump()
  }

  onPeerLost(): void {
    if (this.inFlight === 0) return
    this.recall()
    this.startPause(true)
    this.pump()
  }

  /** Call this when the member may be back. */
  wake(): void {
    // Ignore a call from within `owner.sendHint`. If `sendHint` went on to refuse the hint, each
    // attempt would cause another, and `pump` would loop for ever.
    if (this.isPumping) return
    if (this.isPauseSoft) this.endPause()
    this.pump()
  }

  /** Called regularly. Resends hints without an answer, and drops those that are too old. */
  tick(): void {
    const travelMs = this.windowBytes / SLOW_LINK_BYTES_PER_MS
    const lateMs = this.parts.ports.clock.monotonicMs() - ANSWER_TIMEOUT_MS - travelMs
    if (this.inFlight > 0 && this.recall(lateMs) > 0) this.startPause(false)
    this.pump()
  }

  close(): void {
    this.recall()
    this.endPause()
    this.isClosed = true
    this.parts.cursor.release()
  }

  /**
   * Does all work that is possible now. `HintOwner`'s methods may cause a nested call of `pump`,
   * which only makes the loop run once more.
   */
  readonly pump = (): void => {
    this.mustPumpAgain = true
    if (this.isPumping) return
    this.isPumping = true
    while (this.mustPumpAgain && !this.isClosed) {
      this.mustPumpAgain = false
      this.step()
    }
    this.isPumping = false
  }

  private step(): void {
    const { owner, passedMs, hintAgeMaxMs } = this.parts
    // An own hint may be the only copy of a write, so it never expires.
    const oldestMs = this.isOwn ? Number.NEGATIVE_INFINITY : passedMs() - hintAgeMaxMs
    this.shrinkWindow()
    if (!owner.isLive(this.memberId)) this.rest(oldestMs)
    else if (this.pause === undefined) this.send(oldestMs)
    this.removeSettledFiles()
  }

  private shrinkWindow(): void {
    const { window } = this
    while (window[0]?.state === HintState.settled) this.windowBytes -= window.shift()!.bytes
    invariant(this.waiting >= 0 && this.inFlight >= 0, 'no count of hints is negative')
    invariant(this.waiting + this.inFlight <= window.length, 'unsettled hints are in the window')
    invariant(
      (this.windowBytes === 0) === (window.length === 0),
      'the bytes of the window are counted',
    )
  }

  private send(oldestMs: number): void {
    if (this.waiting > 0 && !this.sendWaiting(oldestMs)) return
    const { cursor, owner } = this.parts
    const factor = owner.isRemote?.(this.memberId) === true ? REMOTE_WINDOW_FACTOR : 1
    while (this.window.length < this.windowHintsMax * factor) {
      if (!cursor.toHint()) {
        if (!cursor.isAtEnd) this.load()
        return
      }
      const hint = new PendingHint(this, cursor.batch!, cursor.index, cursor.at, cursor.rest())
      if (hint.batch.keptMs < oldestMs) {
        this.parts.ledger.onExpired(hint.partition, hint.cells)
        cursor.pass(hint.rest)
        continue
      }
      const { bytes } = hint
      if (this.windowBytes > 0 && this.windowBytes + bytes > this.windowBytesMax * factor) return
      cursor.pass(hint.rest)
      this.window.push(hint)
      this.windowBytes += bytes
      this.waiting += 1
      if (!this.trySend(hint) && !this.isOwn) return
    }
  }

  /** Resends refused and unanswered hints. @returns false if the member takes no more now. */
  private sendWaiting(oldestMs: number): boolean {
    for (const hint of this.window) {
      if (hint.state !== HintState.waiting) continue
      if (hint.batch.keptMs < oldestMs) {
        hint.state = HintState.settled
        this.waiting -= 1
        this.parts.ledger.onExpired(hint.partition, hint.cells)
      } else if (!this.trySend(hint) && !this.isOwn) {
        return false
      }
    }
    this.shrinkWindow()
    return true
  }

  private trySend(hint: PendingHint): boolean {
    const { owner, tokens, ports } = this.parts
    invariant(hint.state === HintState.waiting, 'a hint is in flight only once')
    tokens.give(hint)
    hint.state = HintState.sent
    hint.sentMs = ports.clock.monotonicMs()
    this.waiting -= 1
    this.inFlight += 1
    const { token } = hint
    const { batch, cellAt, partition, rest } = hint
    if (owner.sendHint(this.memberId, token, batch.buffer, cellAt, partition, rest)) return true
    // If the connection was lost during `sendHint`, the hint has been taken back already.
    if (hint.token === token) {
      this.takeBack(hint)
      if (this.inFlight === 0) this.startPause(true)
    }
    return false
  }

  /** Marks hints in flight since `sentMsMax` or earlier for resending. Returns their number. */
  private recall(sentMsMax = Number.POSITIVE_INFINITY): number {
    let recalled = 0
    for (const hint of this.window) {
      if (hint.state !== HintState.sent || hint.sentMs > sentMsMax) continue
      this.takeBack(hint)
      recalled += 1
    }
    return recalled
  }

  private takeBack(hint: PendingHint): void {
    invariant(hint.state === HintState.sent, 'only a hint in flight is taken back')
    this.parts.tokens.forget(hint)
    hint.state = HintState.waiting
    this.inFlight -= 1
    this.waiting += 1
  }

  /** Sends nothing for a while. @param isSoft Whether `wake` may end the pause early. */
  private startPause(isSoft: boolean): void {
    if (!isSoft) this.isPauseSoft = false
    if (this.pause !== undefined || this.isClosed) return
    this.isPauseSoft = isSoft
    this.pause = this.parts.ports.timers.after(this.backoff.next(), () => {
      this.endPause()
      this.pump()
    })
  }

  private endPause(): void {
    this.pause?.cancel()
    this.pause = undefined
    this.isPauseSoft = false
  }

  /** While the member is down: frees the memory of its hints, and drops those that are too old. */
  private rest(oldestMs: number): void {
    const { cursor, ledger } = this.parts
    const [first] = this.window
    if (first !== undefined) {
      this.recall()
      cursor.rewind(first.batch, first.index)
      this.window.length = 0
      this.windowBytes = 0
      this.waiting = 0
    }
    while ((cursor.oldestMs() ?? oldestMs) < oldestMs) {
      if (!cursor.toHint()) {
        if (cursor.isAtEnd) break
        if (this.pause === undefined) this.load()
        return
      }
      // The loop's condition tested only a lower bound for the time. Now test the hint's own time.
      const { batch, at } = cursor
      if (batch!.keptMs >= oldestMs) break
      ledger.onExpired(batch!.buffer.readUInt32BE(at), cursor.pass())
    }
    cursor.release()
  }

  private removeSettledFiles(): void {
    const { log, cursor, writer } = this.parts
    const [first] = this.window
    if (first !== undefined) {
      log.removeBelow(first.batch.file.number)
    } else if (!cursor.isAtEnd || !writer.isIdle || log.fileAfter(cursor.fileNumber)) {
      log.removeBelow(cursor.fileNumber)
    } else {
      writer.endTail()
      cursor.release()
      log.removeBelow(Number.POSITIVE_INFINITY)
    }
  }

  private load(): void {
    if (this.isLoading) return
    this.isLoading = true
    void this.parts.cursor.load().then(this.onLoaded, this.onLoadFailed)
  }

  private readonly onLoaded = (): void => {
    this.isLoading = false
    this.failedLoads = 0
    this.pump()
  }

  private readonly onLoadFailed = (error: Error): void => {
    this.isLoading = false
    this.failedLoads += 1
    if (this.isClosed) return
    if (this.failedLoads >= LOAD_ATTEMPTS) {
      this.failedLoads = 0
      this.parts.cursor.giveUp(error.message)
    } else {
      this.startPause(false)
    }
    this.pump()
  }
}

/** Whether an answer is final, so that the hint is not sent again. */
export function isSettling(outcome: number): boolean {
  switch (outcome) {
    case ReplicaOutcome.applied:
    case ReplicaOutcome.dominated:
    case ReplicaOutcome.serialStands:
    case ReplicaOutcome.proven:
    case ReplicaOutcome.belowRepairCutoff:
    case ReplicaOutcome.invalid:
      return true
    default:
      return false
  }
}
