import { type Ports, tuningOf } from '@cassiopeia/env'
import { type CassioError, invariant, MessageType } from '@cassiopeia/protocol'
import { overloadedError } from '../failures'
import { ByteWindow } from './byte-window'
import { isUpkeep } from './call-terms'
import { type Attempt, isExempt, type Operation } from './operation'
import { STALL_MS } from './retry-policy'

/** The most atomic operations in flight per replica. A node refuses over 256 on one connection. */
const ATOMIC_MAX = 200
/**
 * The weight of an atomic operation in `atomicWindow`, which bounds their total weight. The weight
 * is divided by the number of replicas that share the load, so more replicas allow more operations
 * in flight.
 */
const ATOMIC_WEIGHT = 60
/** Up to this many calls may wait for admission without the cluster counting as overloaded. */
const BACKLOG_MIN = 128
/** Above this share of `inFlightMax`, each batch makes one call at a time, so that none fails. */
const BATCH_SHARE = 3 / 4
/** Limits the CQL statements in flight, since a node takes only 256 calls from one connection. */
const STATEMENTS_MAX = 128
/** A larger statement counts as several. */
const STATEMENT_BYTES = 32 * 1024
/** The most commits in flight per node. Large ones are bounded by their bytes instead. */
const COMMITS_MAX = 96

export interface AdmissionSettings {
  readonly inFlightMax: number
  readonly inFlightBytesMax: number
}

/**
 * Bounds the calls in flight. Calls above `inFlightMax` are refused. The others enter a window,
 * where they wait if it is full: `window` bounds bytes, and `atomicWindow` atomic operations.
 */
export class Admission {
  inFlight = 0
  private exemptCalls = 0
  private readonly window: ByteWindow<Operation>
  /** A separate limit, so that reads continue while atomic operations wait for a majority. */
  private readonly atomicWindow: ByteWindow<Operation>
  private readonly statementWindow: ByteWindow<Operation>
  private readonly commitWindow: ByteWindow<Operation>
  /** The least weight of a commit, if there is one node. */
  private readonly commitBytes: number
  private readonly operations: Set<Operation> | undefined
  /** When the request of `window` that got the latest reply was sent. */
  private repliedSentMs = Number.NEGATIVE_INFINITY
  /** When that reply came, or `onSlowRead` last let a call through. */
  private movedAtMs = Number.NEGATIVE_INFINITY
  private onIdle: (() => void) | undefined

  /**
   * @param ports Has `onStandstill` only in a simulation. Then operations are tracked (`watched`).
   * @param onAdmitted Called with an operation that had to wait and may begin now.
   */
  constructor(
    private readonly settings: AdmissionSettings,
    ports: Pick<Ports, 'onStandstill' | 'tuning'>,
    onAdmitted: (operation: Operation) => void,
  ) {
    this.operations = ports.onStandstill === undefined ? undefined : new Set()
    const isRead = ({ body }: Operation) => body.type === MessageType.GET
    this.window = new ByteWindow(settings.inFlightBytesMax, onAdmitted, isRead)
    this.statementWindow = new ByteWindow(STATEMENTS_MAX * STATEMENT_BYTES, onAdmitted)
    const atomicMax = tuningOf(ports).threshold('client.atomic-window', ATOMIC_MAX, 2)
    this.atomicWindow = new ByteWindow(atomicMax * ATOMIC_WEIGHT, onAdmitted)
    this.commitWindow = new ByteWindow(settings.inFlightBytesMax, onAdmitted)
    const commitsMax = tuningOf(ports).threshold('client.transaction-commits', COMMITS_MAX, 1)
    this.commitBytes = settings.inFlightBytesMax / commitsMax
  }

  /**
   * The calls in flight that count towards `inFlightMax`. Calls that fetch the cluster map are
   * exempt, because the others may be waiting for the map. So are the calls of watches, which nodes
   * bound, and those that keep or free locks and leases.
   */
  get load(): number {
    return this.inFlight - this.exemptCalls
  }

  /** The error for a further call; undefined if one more call is accepted. */
  get refusal(): CassioError | undefined {
    const { inFlightMax } = this.settings
    if (this.load < inFlightMax) return undefined
    return overloadedError(`${inFlightMax} calls are in flight (inFlightMax)`)
  }

  /** Whether batches should hold their calls back: too many bytes or calls are in flight. */
  get isFull(): boolean {
    return this.window.isFull || this.load >= this.settings.inFlightMax * BATCH_SHARE
  }

  /** All operations in flight. They are tracked only in simulations. */
  get watched(): readonly Operation[] {
    return [...(this.operations ?? [])]
  }

  /** Counts a call as in flight, until `leave`. The carrier of merged writes is not a call. */
  count(operation: Operation): void {
    this.inFlight += 1
    if (isExempt(operation.body)) this.exemptCalls += 1
    this.operations?.add(operation)
  }

  /**
   * Puts an operation into its window.
   * @param sharers How many nodes share the load of an atomic operation or a commit.
   * @returns false when the operation has to wait for `onAdmitted`.
   */
  enter(operation: Operation, sharers: number): boolean {
    const window = this.windowOf(operation)
    if (window.enter(operation, this.weightOf(operation, sharers))) return true
    if (isUpkeep(operation.body)) window.prefer(operation)
    return false
  }

  /** Takes an operation out of its window, which it will enter again. */
  suspend(operation: Operation): void {
    this.windowOf(operation).leave(operation)
  }

  leave(operation: Operation): void {
    if (operation.members === undefined) this.inFlight -= 1
    if (isExempt(operation.body)) this.exemptCalls -= 1
    invariant(this.exemptCalls >= 0 && this.inFlight >= this.exemptCalls, 'a call leaves once')
    this.operations?.delete(operation)
    this.windowOf(operation).leave(operation)
    if (this.inFlight === 0) this.onIdle?.()
  }

  /**
   * Whether the backlog of this operation's window shows that the cluster is overloaded. A backlog
   * of reads and writes does not count if it begins with a call of a burst (see `BurstDetector`).
   * The later calls then come from the same callers, as in a `Promise.all` of tasks that read and
   * then write.
   */
  isCrowded(operation: Operation): boolean {
    if (operation.window === 'commits') return false
    if (operation.window === 'atomic') return this.atomicWindow.backlog > BACKLOG_MIN
    return this.window.backlog > BACKLOG_MIN && !this.window.first!.isInBurst
  }

  /** Records that a node has replied to a request, with an answer or a refusal. */
  observeReply({ operation, sentMs }: Attempt, nowMs: number): void {
    if (operation.window !== 'bytes') return
    this.repliedSentMs = sentMs
    this.movedAtMs = nowMs
  }

  /**
   * Called for a read that has not been answered for a while. Either its node is overloaded, and
   * the window must hold further calls back. Or the read awaits a replica that other calls may not
   * need. Only in that case do much later requests overtake it, and it then leaves the window. If
   * the window has stood still, one waiting call is let through to find out.
   */
  onSlowRead({ operation, sentMs }: Attempt, nowMs: number): void {
    if (operation.weight === 0 || nowMs - sentMs <= STALL_MS) return
    if (this.repliedSentMs - sentMs > STALL_MS) this.suspend(operation)
    else if (nowMs - this.movedAtMs > STALL_MS) {
      this.movedAtMs = nowMs
      this.window.admitFirst()
    }
  }

  /** Records the size of a read's answer. The next answers are expected to be similar. */
  observeAnswer(bytes: number): void {
    this.window.observeAnswer(bytes)
  }

  /** Resolves when no call is in flight. */
  drain(): Promise<void> {
    if (this.inFlight === 0) return Promise.resolve()
    return new Promise((resolve) => {
      this.onIdle = resolve
    })
  }

  private windowOf({ window }: Operation): ByteWindow<Operation> {
    if (window === 'atomic') return this.atomicWindow
    if (window === 'commits') return this.commitWindow
    return window === 'statements' ? this.statementWindow : this.window
  }

  private weightOf({ window, body, bytes }: Operation, sharers: number): number {
    if (window === 'bytes')
      return body.type === MessageType.GET ? this.window.usualAnswerBytes : bytes
    if (window === 'atomic') return Math.ceil(ATOMIC_WEIGHT / Math.max(1, sharers))
    if (window === 'commits')
      return Math.max(bytes, Math.floor(this.commitBytes / Math.max(1, sharers)))
    return window === 'statements' ? Math.max(bytes, STATEMENT_BYTES) : 0
  }
}
