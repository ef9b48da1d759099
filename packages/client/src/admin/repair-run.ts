import { backoffMs, type Ports } from '@cassiopeia/env'
import {
  CassioError,
  keyspaceNumber,
  partitionCountOf,
  type RepairParams,
  type RepairProgress,
} from '@cassiopeia/protocol'
import {
  checkNames,
  OptionNames,
  partitionsOf,
  progressOf,
  type RepairOptions,
  signalOf,
  timeoutOf,
} from '../call-options'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { abortedError } from '../failures'
import {
  failureOf,
  NO_PROGRESS,
  parseProgress,
  type RepairReport,
  type RepairShare,
  type RepairSummary,
  reportOf,
  summaryOf,
  unreportedFailures,
} from './repair-summary'

/** The pause between two polls of a node's progress starts here, and doubles up to the maximum. */
const POLL_MS_MIN = 50
const POLL_MS_MAX = 1_000
/** A node counts as lost after this many polls in a row without an answer. */
const POLL_ATTEMPTS_MAX = 3
/** How long to wait for a node to confirm that it has stopped repairing. */
const STOP_TIMEOUT_MS = 2_000

export interface RepairRunPorts {
  readonly timers: Ports['timers']
  readonly aborts: AbortListeners<() => void>
  /** Sends `repair` to the member at `address`. */
  ask(
    address: string,
    params: RepairParams,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<unknown>
  /** Whether the client was disconnected. */
  isClosed(): boolean
}

export interface RepairRunOptions {
  /** HOST:PORT of each member. */
  readonly addresses: readonly string[]
  /** The partitions to repair; undefined for all. */
  readonly partitions: readonly number[] | undefined
  /** The numbers of all keyspaces; undefined if the cluster has only keyspace 0. */
  readonly keyspaces?: readonly number[] | undefined
  /** How many partitions are to be repaired in all. */
  readonly wanted: number
  readonly full: boolean
  /** Tells this repair from those of other callers. */
  readonly run: number
  /** The time limit of each request to a node. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((report: RepairReport) => void) | undefined
}

interface NodeRun extends RepairShare {
  /** Whether the node is running this repair: it was told to start, and is not done. */
  isOurs: boolean
  /** Why the node did not finish. */
  error: CassioError | undefined
}

/**
 * Repairs the cluster: tells every member to start, then asks each for its progress until it is
 * done or lost. Each member repairs the partitions that it leads.
 */
class RepairRun {
  private readonly nodes: readonly NodeRun[]
  /** Aborts the requests in flight. */
  private readonly aborter = new AbortController()
  private readonly wakeUps = new Set<() => void>()
  private readonly stops: Promise<unknown>[] = []
  /** Set when the whole repair was ended early. */
  private failure: { readonly error: unknown } | undefined

  constructor(
    private readonly options: RepairRunOptions,
    private readonly ports: RepairRunPorts,
  ) {
    this.nodes = options.addresses.map((address) => ({
      address,
      progress: NO_PROGRESS,
      isOver: false,
      isWaiting: false,
      isOurs: false,
      failures: [],
      error: undefined,
    }))
  }

  /** @throws CassioError as `CassioClient.repair` does; whatever `onProgress` throws. */
  async run(): Promise<RepairSummary> {
    const { signal, wanted } = this.options
    if (signal?.aborted) throw abortedError('none', signal)
    const onAbort = () => this.stop(abortedError('none', signal!))
    if (signal !== undefined) this.ports.aborts.add(signal, onAbort)
    const following = this.nodes.map((node) => this.follow(node).catch((error) => this.stop(error)))
    await Promise.all(following)
    if (signal !== undefined) this.ports.aborts.remove(signal, onAbort)
    await Promise.all(this.stops)
    if (this.failure !== undefined) throw this.failure.error
    if (this.nodes.every(({ error, progress }) => error && progress === NO_PROGRESS)) {
      throw this.unreachableError()
    }
    return summaryOf(this.nodes, wanted)
  }

  /** Ends the repair, and tells the nodes to stop. These requests ignore the caller's signal. */
  private stop(error: unknown): void {
    if (this.failure !== undefined) return
    this.failure = { error }
    this.aborter.abort(error)
    const { run } = this.options
    const timeoutMs = Math.min(this.options.timeoutMs, STOP_TIMEOUT_MS)
    for (const node of this.nodes) {
      if (!node.isOurs) continue
      const stopped = this.ports.ask(node.address, { action: 'stop', run }, timeoutMs, undefined)
      this.stops.push(stopped.catch(() => {}))
    }
    for (const wakeUp of [...this.wakeUps]) wakeUp()
  }

  /**
   * Starts one node's run and polls it to its end. An error of only this node is recorded in
   * `node`. Any other error is thrown, and ends the whole repair.
   */
  private async follow(node: NodeRun): Promise<void> {
    try {
      node.progress = await this.start(node)
      await this.untilDone(node)
    } catch (error) {
      const isOfNode = error instanceof CassioError && this.failure === undefined
      if (!isOfNode || this.ports.isClosed()) throw error
      node.failures = [failureOf(node, error, node.progress !== NO_PROGRESS)]
      node.error = error
    }
    node.isOurs = false
    node.isWaiting = false
    node.isOver = true
    this.report()
  }

  /**
   * Starts the node's run, which is its share of the repair. A node has only one run at a time, so
   * this first waits for any earlier run to end, whichever client began it.
   */
  private async start(node: NodeRun): Promise<RepairProgress> {
    const { partitions, keyspaces, full, run } = this.options
    const params: RepairParams = {
      action: 'start',
      ...(partitions && { partitions }),
      ...(keyspaces && { keyspaces }),
      ...(full && { full }),
    }
    for (;;) {
      let earlier = await this.ask(node, { action: 'progress' })
      while (earlier.running) {
        node.isWaiting = true
        this.report()
        await this.pause(POLL_MS_MAX)
        earlier = await this.poll(node)
      }
      node.isWaiting = false
      node.isOurs = true
      const begun = await this.ask(node, params)
      // Another client's run may have started first.
      if (begun.run === run) return begun
      node.isOurs = false
      await this.pause(POLL_MS_MAX)
    }
  }

  private async untilDone(node: NodeRun): Promise<void> {
    const { address } = node
    for (let polls = 0; node.progress.running; polls += 1) {
      this.report()
      await this.pause(backoffMs(polls, POLL_MS_MIN, POLL_MS_MAX))
      const progress = await this.poll(node)
      const { total, done, run } = node.progress
      if (progress.run !== run || progress.total !== total || progress.done < done) {
        const reason = 'its run was cut short: the node was restarted or told to begin another run'
        node.failures = [{ node: address, reason, partitions: total - done }]
        return
      }
      node.progress = progress
    }
    node.failures = unreportedFailures(node)
  }

  /** Asks for the node's progress, with retries: the node may be busy or briefly unreachable. */
  private async poll(node: NodeRun): Promise<RepairProgress> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await this.ask(node, { action: 'progress' })
      } catch (error) {
        if (attempt === POLL_ATTEMPTS_MAX || this.ports.isClosed()) throw error
      }
      await this.pause(POLL_MS_MAX)
    }
  }

  private async ask({ address }: NodeRun, params: RepairParams): Promise<RepairProgress> {
    const { timeoutMs, run } = this.options
    const { signal } = this.aborter
    return parseProgress(await this.ports.ask(address, { ...params, run }, timeoutMs, signal))
  }

  /** Sleeps for `delayMs`. Rejects if the repair is ended meanwhile. */
  private pause(delayMs: number): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure.error)
    return new Promise((resolve, reject) => {
      const wakeUp = (): void => {
        timer.cancel()
        this.wakeUps.delete(wakeUp)
        if (this.failure === undefined) resolve()
        else reject(this.failure.error)
      }
      const timer = this.ports.timers.after(delayMs, wakeUp)
      this.wakeUps.add(wakeUp)
    })
  }

  private report(): void {
    if (this.failure !== undefined) return
    try {
      this.options.onProgress?.(reportOf(this.nodes, this.options.wanted))
    } catch (error) {
      this.stop(error)
    }
  }

  private unreachableError(): CassioError {
    const first = this.nodes[0]!.error!
    const causes = this.nodes.map(({ address: node, error }) => {
      const { code, message } = error!
      return { node, code, message }
    })
    const message = `no node could be told to repair: ${first.message}`
    return new CassioError(first.code, message, { causes }, { cause: first })
  }
}

/**
 * Carries out `CassioClient.repair`.
 * @param defaultMs The timeout of each request if `options` has no `timeoutMs`.
 */
export async function repairCluster(
  caller: Caller,
  defaultMs: number,
  options: RepairOptions,
  mayRepeat = true,
): Promise<RepairSummary> {
  const { session } = caller
  checkNames(options, OptionNames.repair)
  const timeoutMs = timeoutOf(options, defaultMs)
  const signal = signalOf(options)
  const onProgress = progressOf(options)
  const { full = false } = options
  if (typeof full !== 'boolean') throw new TypeError('full must be true or false')
  session.dispatcher()
  await session.connecting
  // An idle client's map may lack keyspaces and members. If no node answers, the run reports that.
  const fetching = session.maps().fetch(timeoutMs, signal)
  await fetching.catch(() => {})
  const { map } = session.view()
  const { members, partitionBits } = map
  const partitions = partitionsOf(options, partitionCountOf(map))
  const keyspaces = map.keyspaces && [0, ...map.keyspaces.map(({ id }) => keyspaceNumber(id))]
  const wanted = partitions?.length ?? (keyspaces?.length ?? 1) * 2 ** partitionBits
  const addresses = members.map(({ address }) => address)
  const runOptions = {
    addresses,
    partitions,
    keyspaces,
    wanted,
    full,
    run: session.ports.random.u32() + 1,
    timeoutMs,
    signal,
    onProgress,
  }
  const run = new RepairRun(runOptions, {
    timers: session.ports.timers,
    aborts: session.aborts,
    ask: async (address, params, questionTimeoutMs, questionSignal) => {
      const question = { timeoutMs: questionTimeoutMs, signal: questionSignal }
      const target = session.nodeAt(address)
      return caller.call('repair', params, ANY_NODE, question, { target })
    },
    isClosed: () => session.isClosed,
  })
  const summary = await run.run()
  if (!mayRepeat || partitions || !keyspaces || summary.failures.length === 0) return summary
  // No node leads the partitions of a keyspace that was purged while the repair waited for its turn.
  const refetching = session.maps().fetch(timeoutMs, signal)
  await refetching.catch(() => {})
  const kept = session.view().map.keyspaces?.map(({ id }) => id)
  const isPurged = map.keyspaces!.some(({ id }) => !kept?.includes(id))
  return isPurged ? repairCluster(caller, defaultMs, options, false) : summary
}
