import { type Ports, sleep, type Timer } from '@cassiopeia/env'
import {
  CassioError,
  FEATURE_LEVEL_MIN,
  type FullMapAnswer,
  featureLevelOf,
  formatDuration,
  isOfKind,
  type LevelBlocker,
  type MapParams,
  MessageType,
  mayPass,
  type NodeStatus,
} from '@cassiopeia/protocol'
import { AnswerShape, protocolError } from '../dispatch/answers'
import type { Dispatcher } from '../dispatch/dispatcher'
import { pauseLength } from '../dispatch/retry-policy'
import { ANY_NODE } from '../dispatch/routing-policy'
import { ClusterView } from './cluster-view'
import { lowLevelError } from './version-check'

const REFRESH_TIMEOUT_MS = 5_000
/** A client that is in use polls for a newer map this often. */
const POLL_EVERY_MS = 10_000
/** The backoff begins at this step, so that the first pause before a retry is about 100 ms. */
const FIRST_STEP = 4
/** If a call fails this long after its deadline, this process was paused or blocked. */
const LATE_MS = 250

/**
 * Fetches the cluster map: first for `connect`, then whenever a node knows a newer map or is lost,
 * and every 10 seconds while calls are made. An outdated map makes no request fail; it only costs
 * some requests an extra hop.
 */
export class MapRefresher {
  /**
   * `askLatest` numbers its fetches. These are the last one begun and the last one that succeeded.
   * Such a fetch sees all map changes that were complete when it began, if the Raft voters answer.
   */
  latestBegun = 0
  latestDone = 0
  private isAskingLatest = false
  private isRefreshing = false
  private isClosed = false
  private retry: Timer | undefined
  private pollTimer: Timer | undefined

  constructor(
    private readonly dispatcher: Dispatcher,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'random'>,
    /** The client's `datacenter` and `failover` datacenters, if it has any. */
    private readonly datacenters: readonly string[] = [],
  ) {}

  /**
   * Fetches the first map. Asks again while the cluster has not formed, until the time is up. If
   * this process was paused beyond that time, the nodes get the whole time once more.
   * @throws CassioError as `CassioClient.connect` does.
   */
  async fetchFirst(timeoutMs: number, signal: AbortSignal, isRepeat = false): Promise<void> {
    const deadlineMs = this.ports.clock.monotonicMs() + timeoutMs
    let transient: CassioError | undefined
    for (let step = FIRST_STEP; ; step += 1) {
      const pauseMs = pauseLength(step, this.ports.random.unit())
      try {
        await this.fetch(Math.max(1, deadlineMs - this.ports.clock.monotonicMs()), signal)
        if (!this.isClosed) this.schedulePoll()
        return
      } catch (error) {
        if (!(error instanceof CassioError)) throw error
        const wasPaused = this.ports.clock.monotonicMs() > deadlineMs + LATE_MS
        if (wasPaused && !isRepeat && isOfKind(error.code, 'silent')) {
          return this.fetchFirst(timeoutMs, signal, true)
        }
        // If the last attempt timed out, report the error before it, which is more informative.
        if (error.code === 'CASSIO_TIMEOUT' && transient !== undefined) {
          throw notFormed(transient, timeoutMs)
        }
        // Do not retry if the node gave no answer: the dispatcher has already tried the other
        // nodes.
        const isForming = mayPass(error.code) && !isOfKind(error.code, 'silent')
        if (!isForming || error.userLimit !== undefined) throw error
        transient = error
        // The attempt may have taken all the time that was left.
        const leftMs = deadlineMs - this.ports.clock.monotonicMs()
        if (leftMs <= pauseMs) throw notFormed(error, timeoutMs)
      }
      await sleep(this.ports.timers, pauseMs)
    }
  }

  /** Fetches the map in the background, unless this is already happening. */
  refresh(): void {
    // After `close`, calls in flight may still wait for the keyspaces to be compared.
    if (this.isRefreshing || (this.isClosed && !this.dispatcher.doubtsKeyspaces)) return
    this.isRefreshing = true
    this.retry?.cancel()
    const done = (): void => {
      this.isRefreshing = false
      // Retry only if there is no map: requests then wait, and nothing else would trigger a
      // refresh. With an old map requests continue, and the next CASSIO_STALE_MAP triggers one.
      if (this.dispatcher.view === undefined || this.dispatcher.doubtsKeyspaces) this.refreshLater()
    }
    this.fetch(REFRESH_TIMEOUT_MS, undefined).then(done, done)
  }

  /** Starts `fetchLatest` unless it is running. On success, calls that await the map resume. */
  askLatest(): void {
    // This runs even after `close`, because the client lets its calls in flight finish.
    if (this.isAskingLatest) return
    this.isAskingLatest = true
    this.latestBegun += 1
    const end = (hasSucceeded: boolean) => (): void => {
      this.isAskingLatest = false
      if (!hasSucceeded) return
      this.latestDone = this.latestBegun
      this.dispatcher.onMapConfirmed()
    }
    this.fetchLatest(REFRESH_TIMEOUT_MS, undefined).then(end(true), end(false))
  }

  /** Fetches the map from a node, which first catches up with the Raft voters. */
  fetchLatest(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return this.fetch(timeoutMs, signal, true)
  }

  close(): void {
    this.isClosed = true
    this.retry?.cancel()
    this.pollTimer?.cancel()
  }

  private schedulePoll(): void {
    this.pollTimer = this.ports.timers.after(POLL_EVERY_MS, () => {
      this.schedulePoll()
      if (this.dispatcher.isUsed) this.refresh()
      this.dispatcher.isUsed = false
    })
  }

  private refreshLater(): void {
    if (this.isClosed) return
    const pauseMs = pauseLength(FIRST_STEP, this.ports.random.unit())
    this.retry = this.ports.timers.after(pauseMs, () => this.refresh())
  }

  /** Fetches the map that any one node has. */
  async fetch(
    timeoutMs: number,
    signal: AbortSignal | undefined,
    wantsLatest = false,
  ): Promise<void> {
    const { datacenters } = this
    const known = this.dispatcher.doubtsKeyspaces ? undefined : this.dispatcher.view?.epoch
    const params: MapParams = {
      knowsDatacenters: true,
      ...(known !== undefined && { epoch: known }),
      ...(datacenters.length > 0 && { datacenters }),
      ...(wantsLatest && { wantsLatest }),
    }
    const answer = await this.call('map', params, timeoutMs, signal)
    if (answer === null && known !== undefined) return
    const view = parseView(answer)
    if (this.dispatcher.view === undefined && featureLevelOf(view.map) < FEATURE_LEVEL_MIN) {
      throw lowLevelError(featureLevelOf(view.map), await this.levelBlockers(timeoutMs, signal))
    }
    const current = this.dispatcher.view
    if (current === undefined) view.checkDatacenters(datacenters)
    else if (view.map.clusterId !== current.map.clusterId) return
    const isNewer = view.epoch > (current?.epoch ?? 0)
    if (this.dispatcher.doubtsKeyspaces) this.dispatcher.compareKeyspaces(view, isNewer)
    else if (isNewer) this.dispatcher.install(view)
  }

  /** The members that hold the feature level back. Undefined if the login may not ask for them. */
  private async levelBlockers(
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<readonly LevelBlocker[] | undefined> {
    try {
      return (await this.call<NodeStatus>('status', null, timeoutMs, signal)).featureLevelBlockers
    } catch (error) {
      if ((error as CassioError).code === 'CASSIO_FORBIDDEN') return undefined
      throw error
    }
  }

  private call<Answer>(
    method: 'map' | 'status',
    params: MapParams | null,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Answer> {
    return this.dispatcher.submit<Answer>({
      body: { type: MessageType.CALL, method, params },
      hash: ANY_NODE,
      level: 0,
      shape: AnswerShape.result,
      timeoutMs,
      signal,
      target: undefined,
    })
  }
}

function parseView(answer: unknown): ClusterView {
  const bytes = (answer as Partial<FullMapAnswer> | null)?.map
  if (!(answer instanceof Uint8Array || bytes instanceof Uint8Array)) {
    throw protocolError('the answer is not a cluster map')
  }
  try {
    return ClusterView.fromAnswer(answer as Uint8Array | FullMapAnswer)
  } catch (cause) {
    throw protocolError('the cluster map cannot be read', cause)
  }
}

/** Whether `error` from `fetchFirst` is transient, so that waiting longer might have helped. */
export function isStillForming(error: unknown): boolean {
  return error instanceof CassioError && mayPass(error.code)
}

function notFormed(error: CassioError, timeoutMs: number): CassioError {
  const message = `the cluster did not answer within ${formatDuration(timeoutMs)}: ${error.message}`
  const { code, causes, advice } = error
  return new CassioError(code, message, { causes, advice }, { cause: error })
}
