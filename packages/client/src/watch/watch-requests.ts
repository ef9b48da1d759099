import {
  CassioError,
  type HurryParams,
  heldAtLeastMs,
  isMistake,
  isRejected,
  packedCellsFault,
  type WatchAnswer,
  type WatchConsistency,
  type WatchEndParams,
  type WatchedTable,
  type WatchFilter,
  type WatchParams,
} from '@cassiopeia/protocol'
import type { PoolNode } from '../connection/pool-node'
import { retryAfterProcessPause } from '../connection/process-pause'
import { pause } from '../coordination/waiting'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE, isSlow } from '../dispatch/routing-policy'
import { notify } from '../events'
import { abortedError } from '../failures'

export interface WatchSettings {
  readonly filter: WatchFilter | WatchedTable
  readonly level: WatchConsistency
  /** The cursor to continue from. Undefined: begin now. */
  readonly from: string | undefined
  /** A request fails when no node has answered for this long. */
  readonly timeoutMs: number
  /** A node answers after this time even when nothing has changed. */
  readonly waitMs: number
  /** The least time to find another node. An idle poll may have used up all of `timeoutMs`. */
  readonly failoverMs?: number
  /** See `WatchParams`. */
  readonly needsParents?: boolean
  /** Whether a request waits up to `timeoutMs` for new credentials when the login has ended. */
  readonly awaitsLogin?: boolean
  /** Whether a watch that has begun waits on after `timeoutMs`, and only calls `onProblem`. */
  readonly outlastsOutages?: boolean
  /** Called at most once per request. With this callback, a request waits for a login for ever. */
  readonly onProblem?: ((error: CassioError) => void) | undefined
}

/** The fields that the answers for keys and for tables share. */
export type AnyAnswer = Omit<WatchAnswer, 'cells' | 'marks'> & Partial<WatchAnswer>

export interface TimedAnswer<Answer = WatchAnswer> {
  readonly answer: Answer
  /** The node made the answer no earlier than this, by the client's monotonic clock. */
  readonly madeMs: number
  /**
   * The answers so far contain every write that was acknowledged before this time, by the client's
   * monotonic clock. Undefined if the node does not say.
   */
  readonly currentMs: number | undefined
}

/** The client waits this much longer than `waitMs`, so that the answer has time to travel. */
const GRACE_MS = 3_000
/** Replaces `GRACE_MS` on a slow link. A connection that falls silent is closed much sooner. */
export const SLOW_GRACE_MS = 300_000
const PAUSE_MS = 100

/** Whether the node's bytes keep arriving, while its answers to PINGs are stuck behind them. */
export function isLinkBusy(node: PoolNode | undefined): boolean {
  const connection = node?.connection
  return connection !== undefined && connection.receivedMs - connection.caughtUpMs > GRACE_MS
}

/** Sends the long polls of one watch. They all go to one node, until that node fails. */
export class WatchRequests<Answer extends AnyAnswer = WatchAnswer> {
  private cursor: string | undefined
  private node: PoolNode | undefined
  private id = ''
  private answered = 0
  private hasBegun = false
  private graceMs = GRACE_MS

  constructor(
    private readonly caller: Caller,
    private readonly terms: WatchSettings,
    private readonly signal: AbortSignal,
  ) {
    this.cursor = terms.from
    signal.addEventListener('abort', () => this.leaveNode(), { once: true })
  }

  /**
   * Fetches the next changes. The first answer comes as soon as the watch has begun.
   * @throws CassioError when no node has answered for `timeoutMs`, or when the signal fires.
   */
  next(): Promise<TimedAnswer<Answer>> {
    return retryAfterProcessPause(
      this.caller.session.ports,
      () => this.askNodes(),
      () => true,
    )
  }

  /** Asks the node to confirm right away that it has reported all writes so far. Never fails. */
  hurry(): void {
    if (this.signal.aborted) return
    // If this fails, the confirmation takes a few seconds.
    const mark = this.caller.session.ports.clock.monotonicMs()
    this.tell('watch-hurry', { id: this.id, mark })
  }

  /** Frees the watch on its node. If that fails, the node frees it later, for lack of polls. */
  private leaveNode(): void {
    this.tell('watch-end', { id: this.id })
    this.node = undefined
  }

  /** Sends a call to the watch's node, and ignores the outcome. */
  private tell(method: 'watch-hurry' | 'watch-end', params: HurryParams | WatchEndParams): void {
    const { node: target, caller } = this
    if (!target?.isReady || caller.session.isClosed) return
    const options = { timeoutMs: GRACE_MS, signal: caller.session.ending }
    caller.root.call(method, params, ANY_NODE, options, { target, isOnce: true }).catch(() => {})
  }

  /** Tries one node after another until one answers. */
  private async askNodes(): Promise<TimedAnswer<Answer>> {
    const { session } = this.caller
    const { clock } = session.ports
    const { signal } = this
    const { timeoutMs, awaitsLogin, outlastsOutages, onProblem } = this.terms
    const isOfTable = 'table' in this.terms.filter
    let untilMs = clock.monotonicMs() + timeoutMs
    let failoverMs = this.hasBegun ? (this.terms.failoverMs ?? 0) : 0
    for (let isReported = false; ; failoverMs = 0) {
      let failure: unknown
      try {
        if (this.isOnUnfitNode || this.isOnSlowNode) this.leaveNode()
        this.node ??= this.chooseNode()
        if (this.node !== undefined) {
          const answer = await this.poll(this.node)
          this.hasBegun = true
          return answer
        }
        failure = session.dispatcher().pool.login.noNodeError()
      } catch (error) {
        failure = error
      }
      if (session.isClosed) session.dispatcher()
      if (signal.aborted) throw abortedError('none', signal)
      const { code } = failure as CassioError
      // A login that has ended may be renewed.
      const isHopeless =
        (isOfTable ? isRejected : isMistake)(code) && code !== 'CASSIO_UNAUTHORIZED'
      const isFinal = isHopeless || code === 'CASSIO_ABORTED'
      // If an answer is still arriving, its repeat would not come in time either.
      if (code === 'CASSIO_TIMEOUT' && isLinkBusy(this.node)) this.graceMs = SLOW_GRACE_MS
      this.leaveNode()
      const { loginError } = session
      if (loginError !== undefined) {
        if (!awaitsLogin || !session.expectsLogin) throw loginError
        if (!isReported) notify(onProblem, loginError)
        if (onProblem !== undefined) untilMs = clock.monotonicMs() + timeoutMs
        isReported = true
        failure = loginError
      }
      const { incurable } = session.dispatcher().pool.login
      if (incurable?.code === 'CASSIO_IDENTITY') throw incurable
      // A rate limit is an answer, not silence, so it does not end a watch that has begun.
      const isLimited = (failure as CassioError).userLimit === 'requestsPerSecond'
      if (isLimited && this.hasBegun) untilMs = clock.monotonicMs() + timeoutMs
      untilMs = Math.max(untilMs, clock.monotonicMs() + failoverMs)
      if (isFinal) throw failure
      if (clock.monotonicMs() >= untilMs) {
        if (!outlastsOutages || !this.hasBegun) throw failure
        if (!isReported) notify(onProblem, failure as CassioError)
        isReported = true
      }
      await pause(session.waitPorts, PAUSE_MS, signal)
    }
  }

  private async poll(target: PoolNode): Promise<TimedAnswer<Answer>> {
    const { id, cursor, answered, signal, caller } = this
    const { filter, level, waitMs, needsParents } = this.terms
    const params: WatchParams<typeof filter> = {
      id,
      filter,
      answered,
      waitMs,
      ...(cursor && { place: cursor }),
      ...(level !== 'QUORUM' && { level }),
      ...(needsParents && { needsParents }),
    }
    const options = { timeoutMs: waitMs + this.graceMs, signal }
    const sentAtMs = caller.session.ports.clock.monotonicMs()
    const terms = { target, isOnce: true }
    const method = 'table' in filter ? 'cql-watch' : 'watch'
    const answer = await caller.call<Answer>(method, params, ANY_NODE, options, terms)
    const fault = method === 'watch' ? packedCellsFault(answer.cells!) : undefined
    if (fault !== undefined) {
      throw new CassioError('CASSIO_PROTOCOL', `a watch's answer is damaged: ${fault}`)
    }
    this.answered = answer.number
    this.cursor = answer.place
    const { staleMs, waitedMs, reached = Number.NEGATIVE_INFINITY } = answer
    // Count from the send time: the answer may have been in transit for a long time.
    const madeMs = sentAtMs + heldAtLeastMs(waitedMs)
    const currentMs = typeof staleMs === 'number' ? Math.max(madeMs - staleMs, reached) : undefined
    return { answer, madeMs, currentMs }
  }

  /** Whether the node no longer serves the client, or a LOCAL watch must change datacenters. */
  private get isOnUnfitNode(): boolean {
    if (this.node === undefined) return false
    const { ready, near } = this.caller.session.dispatcher().pool
    return !(this.terms.level === 'QUORUM' ? ready : near).includes(this.node)
  }

  private get isOnSlowNode(): boolean {
    const { near } = this.caller.session.dispatcher().pool
    return this.node !== undefined && isSlow(this.node, near)
  }

  /** Picks a random node that is not slow, preferably in the client's datacenter, and makes a new watch id. */
  private chooseNode(): PoolNode | undefined {
    const { session } = this.caller
    const { pool } = session.dispatcher()
    const { clock, random } = session.ports
    const isLocal = this.terms.level !== 'QUORUM'
    const isNear = isLocal || pool.near.some((node) => node.isResponsive(clock.monotonicMs()))
    const isWaitingForNear = pool.near.length === 0 && pool.isDiallingNear
    if (!isNear && !isWaitingForNear) pool.locality?.reachOut()
    const nodes = isNear ? pool.near : pool.ready
    const ready = nodes.filter((node) => !isSlow(node, nodes))
    this.id = random.bytes(16).toString('hex')
    this.answered = 0
    return ready[Math.floor(random.unit() * ready.length)]
  }
}
