import { emitWarning } from '../node/process/process-warning'

// The real function, saved before `program-globals.ts` replaces it.
const realNowMs = performance.now.bind(performance)

/** The longest real wait for which virtual time is held back, so that no test stalls forever. */
const PACED_MS_MAX = 3_000
/** How much longer to hold virtual time back when it is unclear whether a real wait is over. */
const DOUBT_MS = 1_000
/** The kinds of Node.js resources that end by themselves. A server or an open pipe does not. */
const AWAITED = /^(Timeout|TCPSocketWrap|ProcessWrap|ConnectWrap)$|Req/

/**
 * Notices that the program under test waits for something real: a file, a socket, a child process,
 * or a timer on the real clock. Virtual time is then *paced*: it passes no faster than real time.
 * Otherwise half a virtual minute would pass during a real wait of 200 ms, and leases would end.
 *
 * The class counts Node's active resources. Resources that appear during a simulated event count as
 * the program's, and pacing lasts until the count is back where it was. The simulation runs only
 * while the test waits for it. Resources that appear between two such *runs* may be the test's own,
 * such as its timeout. They count as the program's only while the test waits for work that also
 * began between runs.
 *
 * Rejected: `async_hooks`. It would identify each resource, but it slows down every promise.
 */
export class RealWaits {
  private count = 0
  /** How many of the `count` active resources are timers. */
  private timeouts = 0
  /** What `count` would be without the program's resources; undefined while it has none. */
  private floor: number | undefined
  /** The real time at which pacing ends at the latest. */
  private untilMs = 0
  /** Virtual time minus real time, when the pacing began. */
  private leadMs = 0
  private hasWarned = false
  /** Like `floor` and `untilMs`, for the resources that have appeared between two runs. */
  private earlier: { readonly floor: number; readonly untilMs: number } | undefined
  private isPacedByEarlier = false
  /** The count is back at `floor`, but the resource that ended may not have been the program's. */
  private isInDoubt = false
  /** Whether the program may be waiting for a timer. */
  private isForTimer = false

  constructor() {
    this.recount()
  }

  get isPending(): boolean {
    return this.floor !== undefined
  }

  /** Starts pacing if new resources appeared. Call it when the program may have begun something. */
  look(nowMs: number): void {
    const { count: before, timeouts } = this
    this.recount()
    if (this.count <= before) return
    if (this.isInDoubt) this.end()
    this.isForTimer ||= this.timeouts > timeouts
    if (this.floor === undefined) {
      this.leadMs = nowMs - realNowMs()
      this.isPacedByEarlier = false
    }
    this.floor = Math.min(this.floor ?? before, before)
    this.untilMs = realNowMs() + PACED_MS_MAX
  }

  /**
   * Recounts after code outside the program has run. New resources are not the program's.
   * @param hasProgramRun Whether the program is known to have continued meanwhile.
   */
  skip(hasProgramRun: boolean): void {
    const { count, timeouts } = this
    this.recount()
    if (this.floor === undefined || this.count > this.floor) return
    if (hasProgramRun || this.count === 0) this.end()
    else if (this.count < count && (this.isForTimer || this.timeouts < timeouts)) {
      this.isInDoubt = true
      this.untilMs = Math.min(this.untilMs, realNowMs() + DOUBT_MS)
    } else if (!this.isInDoubt) this.end()
  }

  /**
   * Call it when a test begins to wait. Virtual time does not catch up on the real time since the
   * last run.
   * @param isForEarlierWork Whether the resources that appeared between two runs count.
   */
  resume(nowMs: number, isForEarlierWork: boolean): void {
    const before = this.count
    const realMs = realNowMs()
    this.skip(true)
    this.leadMs = nowMs - realMs
    if (realMs > this.untilMs || this.isPacedByEarlier || this.isInDoubt) this.end()
    let { earlier } = this
    if (earlier && (this.count <= earlier.floor || realMs > earlier.untilMs)) earlier = undefined
    if (this.count > before) {
      earlier = {
        floor: Math.min(earlier?.floor ?? before, before),
        untilMs: realMs + PACED_MS_MAX,
      }
    }
    this.earlier = earlier
    this.isPacedByEarlier = false
    if (!isForEarlierWork || earlier === undefined || this.floor !== undefined) return
    this.isPacedByEarlier = true
    this.isForTimer = this.timeouts > 0
    this.floor = earlier.floor
    this.untilMs = earlier.untilMs
  }

  /** Returns the latest virtual time that pacing allows now; Infinity without pacing. */
  allowedMs(): number {
    if (this.floor === undefined) return Number.POSITIVE_INFINITY
    const nowMs = realNowMs()
    if (nowMs <= this.untilMs) return nowMs + this.leadMs
    if (!this.hasWarned && !this.isInDoubt) emitWarning(ADVICE)
    this.hasWarned ||= !this.isInDoubt
    this.end()
    return Number.POSITIVE_INFINITY
  }

  private end(): void {
    this.floor = undefined
    this.isInDoubt = false
    this.isForTimer = false
  }

  private recount(): void {
    const kinds = process.getActiveResourcesInfo().filter((kind) => AWAITED.test(kind))
    this.count = kinds.length
    this.timeouts = kinds.filter((kind) => kind === 'Timeout').length
  }
}

const ADVICE =
  `a real timer, socket or child process has been pending for ${PACED_MS_MAX / 1_000} s, and the ` +
  'simulated cluster no longer waits for it. A timer uses virtual time if it is started inside ' +
  'cluster.run(() => …), by the global setTimeout or by an import of node:timers/promises; ' +
  'not by a copy that was taken before, as in const { setTimeout } = require(…)'
