/**
 * The supervisor of `cassio node --cores N`. It runs the lanes as processes, and owns the machine's
 * port and its log. Its parts:
 *
 * - `machine.ts` reads the directories, and says which lanes run.
 * - `lane-options.ts` divides the machine's limits.
 * - `lane-process.ts` and `lane.ts` are the two ends of the channel to a lane.
 * - `spread.ts` chooses a lane for each connection, and `after-exit.ts` judges a lane's end.
 * - `hang-watch.ts` decides whether a silent lane hangs.
 * - `orphan-guard.ts` kills the lanes if the supervisor is killed.
 */
import {
  backoffMs,
  type Listener,
  loadPassedSockets,
  messageOf,
  NodeTimers,
  Sleeper,
  systemCode,
  type UnreadSocket,
} from '@cassiopeia/env'
import { CassioError, machineAddress, parseAddress } from '@cassiopeia/protocol'
import { type NodeOptions, parseNodeOptions } from '@cassiopeia/server'
import type { NodeLog } from '../commands/node-log'
import { missingMallocSettings } from '../commands/node-memory'
import { startExitCode } from '../commands/start-exit-code'
import type { NodeMessage } from '../local-cluster/node-messages'
import { ExitCode } from '../process/exit-codes'
import { afterExit } from './after-exit'
import { type LaneOwner, LaneProcess } from './lane-process'
import type { Addresses, Machine } from './machine'
import { OrphanGuard } from './orphan-guard'
import { Spread } from './spread'

export { Machine } from './machine'

/** How often the directories are read during the start, and while a lane is about to be erased. */
const POLL_MS = 1_000
/** At other times, this finds a directory that an operator has moved away. */
const IDLE_MS = 60_000
const RESTART_MS_MIN = 500
/** The longest pause before a restart. A lane that has run for this long has not failed in a row. */
const RESTART_MS_MAX = 30_000
/**
 * The port opens when all lanes serve, or the first one would become the home of all clients. It
 * waits at most this long for the slower lanes.
 */
const SETTLE_MS_MAX = 5_000
/** A lane is killed if its stop takes longer. The unit of systemd allows 60 s. */
const STOP_MS_MAX = 50_000
/** With fewer threads, a lane's reads would wait for its own syncs. */
const THREADS_MIN = 8

export interface Surroundings {
  readonly log: NodeLog
  readonly isByAddress: boolean
  readonly stopping: Promise<void>
  announce(message: NodeMessage): Promise<void>
  /** Reports the error of a lane that ends the node. */
  reportFailure(error: unknown): Promise<void>
}

export class Supervisor implements LaneOwner {
  private readonly running = new Map<number, LaneProcess>()
  /** The lanes that the cluster has removed, and whose directories do not show that yet. */
  private readonly departed = new Map<number, LaneProcess>()
  private readonly retries = new Map<number, { failures: number; atMs: number }>()
  private readonly failedStarts = new Map<number, number>()
  private readonly guard = new OrphanGuard()
  private readonly rest = new Sleeper(new NodeTimers())
  private readonly spread: Spread
  private listener: Listener | undefined
  private settleAtMs: number | undefined
  private isSettled = false
  private hasChanged = false
  private end: { readonly code?: number; readonly error?: unknown } | undefined

  constructor(
    private readonly machine: Machine,
    private readonly around: Surroundings,
  ) {
    this.spread = new Spread(around.isByAddress)
  }

  /**
   * Runs until a stop.
   * @returns the exit code; undefined if the node has joined a cluster that allows no lanes yet.
   * @throws CassioError if it cannot listen.
   */
  async run(): Promise<number | undefined> {
    const { stopping, announce, reportFailure } = this.around
    void stopping.then(() => {
      this.end ??= { code: ExitCode.ok }
      this.onProgress()
    })
    process.on('SIGHUP', () => {
      // A lane that is still starting reads the new certificates anyway.
      for (const lane of this.running.values()) if (lane.listening) lane.child.kill('SIGHUP')
    })
    let isOrderly: boolean
    try {
      while (this.end === undefined) {
        this.hasChanged = false
        const pauseMs = await this.step()
        if (this.hasChanged || this.end !== undefined) continue
        await this.rest.sleep(pauseMs)
      }
    } finally {
      this.end ??= { code: ExitCode.fatal }
      isOrderly = await this.stopLanes()
      await this.guard.close()
    }
    if (this.end.code === undefined) return undefined
    const { left } = this.departed.get(0) ?? {}
    if (left !== undefined) await announce(left)
    if (this.end.error !== undefined) await reportFailure(this.end.error)
    return this.end.code || (isOrderly ? ExitCode.ok : ExitCode.fatal)
  }

  onProgress(): void {
    this.hasChanged = true
    this.rest.wake()
  }

  route(socket: UnreadSocket): void {
    // Founders call each other at this port, so lane 0 takes connections before it has formed.
    let lanes = this.lanes.filter((lane) => (lane.index === 0 ? lane.listening : lane.formed))
    const preferences: ((lane: LaneProcess) => unknown)[] = [
      ({ isSilent }) => !isSilent,
      ({ formed }) => formed,
      // The others are about to be drained, which would end their connections.
      ({ index }) => index < this.machine.cores,
    ]
    for (const prefers of preferences) if (lanes.some(prefers)) lanes = lanes.filter(prefers)
    if (lanes.length === 0 || this.end !== undefined) socket.close()
    else this.spread.choose(socket.host, lanes).pass(socket)
  }

  private get lanes(): LaneProcess[] {
    return [...this.running.values()].sort((a, b) => a.index - b.index)
  }

  /** Starts the missing lanes, and opens the port. @returns the pause before the next step. */
  private async step(): Promise<number> {
    const { machine, running, departed } = this
    // Only directories that are read after lane 0 has formed show its map.
    const first = running.get(0)?.formed && running.get(0)
    await machine
      .refresh((lane) => running.has(lane))
      .catch((error) => {
        this.around.log.logger.warn('the directories of the lanes cannot be read', { error })
      })
    if (machine.lack !== undefined && !this.isSettled) this.end ??= {}
    if (this.end !== undefined) return 0
    const { start, join, erase } = machine.plan
    for (const index of departed.keys()) if (!start.includes(index)) departed.delete(index)
    const members = start.filter((index) => !departed.has(index))
    if (members.length === 0) this.end = { code: ExitCode.ok }
    const wanted = first === undefined ? members : [...members, ...join]
    for (const index of wanted) {
      if (running.has(index) || performance.now() < (this.retries.get(index)?.atMs ?? 0)) continue
      if (index === 0) this.startLane(0, machine.firstOptions())
      else this.startLane(index, machine.otherOptions(index, first ? addressesOf(first) : {}))
    }
    const areFormed = first !== undefined && wanted.every((index) => running.get(index)?.formed)
    if (!this.isSettled) await this.settle(areFormed)
    if (!this.isSettled || departed.size + erase.length > 0) return POLL_MS
    const missing = wanted.filter((index) => !running.has(index))
    const dueMs = Math.min(...missing.map((index) => this.retries.get(index)?.atMs ?? 0))
    return Math.max(1, Math.min(IDLE_MS, Math.ceil(dueMs - performance.now())))
  }

  private async settle(areFormed: boolean): Promise<void> {
    const serving = this.lanes.find(({ formed }) => formed)
    if (serving !== undefined) this.settleAtMs ??= performance.now() + SETTLE_MS_MAX
    const first = this.running.get(0)
    if (serving !== undefined && (areFormed || performance.now() >= this.settleAtMs!)) {
      this.isSettled = true
      this.spread.forgetHomes()
      await this.listen(serving)
      await this.around.announce(serving.formed!)
    } else if (first?.listening && (!this.machine.isMember || this.machine.awaitsMigration)) {
      // No lane serves before it has met other machines, which may know only this port. Callers
      // learn there what the machine waits for.
      await this.listen(first)
    }
  }

  private async listen(lane: LaneProcess): Promise<void> {
    if (this.listener !== undefined) return
    const { listen, advertise } = addressesOf(lane)
    const { log, announce } = this.around
    const { listenUnread } = loadPassedSockets()
    try {
      this.listener = await listenUnread(parseAddress(listen!), log.logger, (it) => this.route(it))
    } catch (cause) {
      const code = systemCode(cause) === 'EADDRINUSE' ? 'CASSIO_ADDRESS_IN_USE' : 'CASSIO_CONFIG'
      throw new CassioError(code, `cannot listen on ${listen}: ${messageOf(cause)}`, {}, { cause })
    }
    log.logger.info('listening', { address: advertise, cores: this.machine.cores })
    await announce(lane.listening!)
  }

  private startLane(index: number, options: NodeOptions): void {
    const { log } = this.around
    const threads = Number(process.env.UV_THREADPOOL_SIZE) || THREADS_MIN
    const share = Math.max(Math.min(threads, THREADS_MIN), Math.floor(threads / this.machine.count))
    const environment = {
      ...process.env,
      ...missingMallocSettings(parseNodeOptions(options).memory, process.env),
      UV_THREADPOOL_SIZE: String(share),
    }
    const start = { type: 'start', options, logLevel: log.logger.levelControl!.usual } as const
    const lane = new LaneProcess(index, start, environment, log, this)
    const startedMs = performance.now()
    this.guard.watch(lane.child)
    this.running.set(index, lane)
    void lane.exited.then((code) => this.onExit(lane, code, performance.now() - startedMs))
  }

  private onExit(lane: LaneProcess, code: number, ranMs: number): void {
    const { index, error } = lane
    this.running.delete(index)
    lane.giveBack()
    this.onProgress()
    if (this.end !== undefined) return
    const failures = ranMs > RESTART_MS_MAX ? 0 : (this.retries.get(index)?.failures ?? 0)
    // An earlier error has its own exit code, which also weighs the system's cause.
    const isPermanent = lane.listening !== undefined && startExitCode(error) === ExitCode.error
    const isRefused = lane.left !== undefined || systemCode(error) === 'CASSIO_REFUSED'
    const failedStarts = lane.formed || isRefused ? 0 : (this.failedStarts.get(index) ?? 0) + 1
    this.failedStarts.set(index, failedStarts)
    const action = afterExit({
      index,
      code,
      failures,
      failedStarts,
      isRefused,
      rejoins: this.machine.given.rejoin === true,
      isServing: this.listener !== undefined,
      needsOperator: isPermanent || systemCode(error) === 'CASSIO_ADDRESS_IN_USE',
    })
    const pauseMs = backoffMs(failures, RESTART_MS_MIN, RESTART_MS_MAX)
    this.retries.set(index, { failures: failures + 1, atMs: performance.now() + pauseMs })
    const { logger } = this.around.log
    const fields = { lane: index, exitCode: code, reason: error?.message ?? lane.left?.reason }
    if (action === 'depart') {
      this.departed.set(index, lane)
      if (lane.formed === undefined) logger.warn('the cluster has refused a lane', fields)
    } else if (action === 'restart') logger.warn('a lane has ended, and starts again', fields)
    else {
      logger.error('a lane cannot start: the node ends', fields)
      this.end = {
        code: code === ExitCode.error || isPermanent ? ExitCode.error : ExitCode.fatal,
        error: this.machine.withLaneAdvice(error, index),
      }
    }
  }

  /** @returns whether all lanes that were serving have stopped in order. */
  private async stopLanes(): Promise<boolean> {
    await this.listener?.close()
    const stops = this.lanes.map(async ({ child, exited, listening }) => {
      child.kill('SIGTERM')
      child.kill('SIGCONT')
      const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS_MAX)
      const code = await exited.finally(() => clearTimeout(timer))
      return code === ExitCode.ok || listening === undefined
    })
    return (await Promise.all(stops)).every(Boolean)
  }
}

/** The machine's addresses, by those of a lane that listens. */
function addressesOf({ index: lane, bound, listening }: LaneProcess): Addresses {
  return {
    listen: machineAddress({ address: bound, lane }),
    advertise: listening!.address,
  }
}
