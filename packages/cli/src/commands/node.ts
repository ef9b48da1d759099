import { existsSync, type Stats, statSync } from 'node:fs'
import {
  collectIdleWorkers,
  type LogFields,
  type Logger,
  nodePortsWithHttp,
  onStopRequest,
} from '@cassiopeia/env'
import { CassioError, errorToWire, machineAddress } from '@cassiopeia/protocol'
import {
  NODE_OPTION_TABLE,
  type Node,
  type NodeOptions,
  parseNodeOptions,
  startNode,
} from '@cassiopeia/server'
import { readVersion } from '../installation'
import { isStay, type NodeMessage } from '../local-cluster/node-messages'
import { renderError, toCassioError } from '../output/error'
import { ExitCode } from '../process/exit-codes'
import { type Io, say } from '../process/io'
import { restartNode } from '../process/restart'
import { onStopSignal } from '../process/signals'
import { checkVariables } from '../settings/check-variables'
import { readSettings } from '../settings/read-settings'
import { CORES, nodeFlags, parseNodeFlags, SPREADS } from './node-flags'
import { type LogFlags, type NodeLog, oneOf, openNodeLog } from './node-log'
import { restartVariables, tuneMemory } from './node-memory'
import { type NodeSecrets, readNodeSecrets } from './secret'
import { startExitCode } from './start-exit-code'

export interface NodeFlags extends LogFlags, Readonly<Record<string, string | undefined>> {
  readonly secretFile?: string
}

/** How often the log says that a start or a stop is still in progress. */
const PROGRESS_LOG_EVERY_MS = 5_000

/**
 * Runs one node until a signal stops it. The log goes to standard error or to a file. Standard
 * output gets one line when the node listens, and one when the cluster has formed. A parent process
 * with an IPC channel also gets these two events as messages.
 *
 * The node is crash-only: an error that it cannot handle is logged and ends the process with
 * `ExitCode.fatal`, and the next start recovers.
 */
export async function runNode(given: NodeFlags, io: Io): Promise<number> {
  let log: NodeLog | undefined
  try {
    if (io.environment._CASSIO_LANE === undefined) {
      const checked =
        given.config === undefined ? undefined : await readSettings(given, io.environment)
      const flags = checked?.texts ?? given
      log = openNodeLog(flags, io)
      return await runMachine(flags, io, log, checked?.secrets)
    }
    const lane = require('../lanes/lane') as typeof import('../lanes/lane')
    const stopping = lane.laneStopRequested()
    const { options, logLevel } = await lane.meetSupervisor()
    log = { ...openNodeLog({ logLevel, logFormat: 'json' }, io), reopen() {} }
    guardProcess(log)
    const { logger } = log
    const ports = { ...nodePortsWithHttp({ logger }), network: lane.laneNetwork(logger) }
    return await serve({ ...options, ports }, io, log, stopping)
  } catch (error) {
    await reportFailedStart(error, io, log)
    return startExitCode(error)
  }
}

/** Runs the node in this process, in a restarted one, or in lanes. */
async function runMachine(
  flags: NodeFlags,
  io: Io,
  log: NodeLog,
  secrets?: NodeSecrets,
): Promise<number> {
  const { logger } = log
  guardProcess(log)
  logger.info('starting', { version: readVersion(), node: process.version, data: flags.data })
  for (const warning of checkVariables(io.environment)) logger.warn(warning)
  const stopping = stopRequested(logger)
  const options = readOptions(flags, io, logger, secrets)
  const { memory } = parseNodeOptions(options)
  const cores = oneOf(CORES, 'cores', flags.cores ?? '1')
  const isByAddress = oneOf(SPREADS, 'spread', flags.spread ?? 'addresses') === 'addresses'
  if (cores !== '1' || existsSync(`${options.dataDirectory}/lanes`)) {
    const lanes = require('../lanes/supervisor') as typeof import('../lanes/supervisor')
    const machine = await lanes.Machine.open(cores, options)
    if (machine !== undefined) {
      const code = await new lanes.Supervisor(machine, {
        log,
        isByAddress,
        stopping,
        announce: (message) => announce(io, log, message),
        reportFailure: (error) => reportFailedStart(error, io, log),
      }).run()
      if (code !== undefined) return code
      machine.warnOfLack()
    }
  }
  const variables = restartVariables(memory, flags, io, logger)
  if (variables !== undefined) {
    logger.info('starting again, with the settings of glibc for little memory', variables)
    return restartNode(variables, stopping)
  }
  return serve(options, io, log, stopping)
}

/** Returns a handler that logs an error as `event`, and ends the process. */
function dieWith(logger: Logger, event: string): (error: unknown) => void {
  return (error) => {
    logger.error(event, fieldsOf(error))
    void announceFailure(error)
    process.exit(ExitCode.fatal)
  }
}

function guardProcess(log: NodeLog): void {
  process.on('uncaughtException', dieWith(log.logger, 'uncaught exception: the node ends'))
  process.on('unhandledRejection', dieWith(log.logger, 'unhandled rejection: the node ends'))
  surviveOtherSignals(log)
}

async function serve(
  given: NodeOptions,
  io: Io,
  log: NodeLog,
  stopping: Promise<void>,
): Promise<number> {
  const { logger } = log
  const die = (event: string) => dieWith(logger, event)
  let removal = new RemovalNotice()
  const onFatal = (error: CassioError) => {
    // With CASSIO_CORRUPT, the other nodes have found that the data directory is an old copy.
    if (error.code === 'CASSIO_REFUSED' || error.code === 'CASSIO_CORRUPT') removal.leave(error)
    else die('the node cannot go on')(error)
  }
  const options = { ...given, onFatal }
  const { memory, cassandra, datacenter } = parseNodeOptions(options)
  warnOfWriters(options.dataDirectory, logger)
  // The start may already need a worker thread.
  collectIdleWorkers()
  let node: Node | undefined
  process.on('SIGHUP', () => void node?.reloadTls())
  const close = (running: Node) =>
    logWhileRunning('still stopping', logger, running.close()).catch(
      die('the node did not stop in order'),
    )
  for (let isFirst = true; ; isFirst = false) {
    node = await start(options, logger, stopping, removal)
    if (node === undefined) return ExitCode.ok
    const lane = node.context.settings.lane?.index
    const address = machineAddress({ address: node.address, lane })
    const shortage = memory.problem !== undefined && { memoryProblem: memory.problem }
    void announce(io, log, { type: 'listening', nodeId: node.nodeId, address, ...shortage })
    if (isFirst) tuneMemory(memory)
    // `formed` rejects if the node is closed before the cluster has formed.
    node.formed.then(
      ({ clusterId, epoch, members }) => {
        const others = new Set(members.map((member) => member.datacenter))
        others.delete(datacenter)
        if (cassandra && given.datacenter === undefined && others.size > 0) {
          logger.warn(
            `--cassandra does not move existing nodes to ${datacenter}; give drivers their datacenter`,
            { datacenters: [...others].join() },
          )
        }
        void announce(io, log, { type: 'formed', clusterId, epoch })
      },
      () => {},
    )
    const reason = await Promise.race([stopping, removal.reason])
    const isOldCopy = reason?.code === 'CASSIO_CORRUPT'
    // A removed node must store its last map, which decides whether its data may be deleted.
    await close(node)
    if (reason === undefined) return ExitCode.ok
    if (isOldCopy && !node.willRepair) die('the node cannot go on')(reason)
    // A lane rejoins in a new process, so that its supervisor sees that it has left.
    if (!isOldCopy && (!node.willRejoin || options.lane !== undefined)) {
      logger.info('the node has left the cluster and ends', { reason: reason.message })
      await announce(io, log, { type: 'left', reason: reason.message })
      return ExitCode.ok
    }
    logger.info(
      isOldCopy ? 'the node starts again' : 'the node has left the cluster and joins again',
      {},
    )
    node = undefined
    removal = new RemovalNotice()
  }
}

/** Starts the node. @returns undefined if a stop is requested before the start has finished. */
async function start(
  options: NodeOptions,
  logger: Logger,
  stopping: Promise<void>,
  removal: RemovalNotice,
): Promise<Node | undefined> {
  const starting = startNode(options)
  starting.catch(() => {})
  // Recovery can make a start slow, so a stop request interrupts the start. That loses no data.
  const ends = [stopping.then(() => undefined), ...(options.rejoin ? [] : [removal.asFailure])]
  return logWhileRunning('still starting', logger, Promise.race([starting, ...ends]))
}

/** Reports that the cluster has removed this node. A removed node stops by itself. */
class RemovalNotice {
  readonly reason: Promise<CassioError>
  /** Like `reason`, but rejects. It makes a start fail if the node is removed meanwhile. */
  readonly asFailure: Promise<never>
  /** Call this when the node has been removed. It resolves `reason`. */
  leave: (reason: CassioError) => void = () => {}

  constructor() {
    this.reason = new Promise((resolve) => {
      this.leave = resolve
    })
    this.asFailure = this.reason.then((reason) => {
      throw reason
    })
    this.asFailure.catch(() => {})
  }
}

function readOptions(
  flags: NodeFlags,
  io: Io,
  logger: Logger,
  secrets: NodeSecrets = readNodeSecrets(flags, io.environment),
): NodeOptions {
  return {
    ...parseNodeFlags(nodeFlags(NODE_OPTION_TABLE), flags),
    ...secrets,
    traces: readTraces(io, logger),
    ports: nodePortsWithHttp({ logger }),
  }
}

function readTraces({ environment }: Io, logger: Logger): NodeOptions['traces'] {
  const { OTEL_EXPORTER_OTLP_ENDPOINT: base, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: own } = environment
  if (base === undefined && own === undefined) return undefined
  const { readTraceOptions } = require('./node-traces') as typeof import('./node-traces')
  return readTraceOptions(environment, logger)
}

/** @param log Undefined if the log could not be opened. */
async function reportFailedStart(error: unknown, io: Io, log: NodeLog | undefined): Promise<void> {
  await announceFailure(error)
  const isLogged = log !== undefined && !log.isWatched
  if (isLogged) log.logger.error('the node did not start', fieldsOf(error))
  // If the log is a file, print the error too, for a user who started the node by hand.
  if (!isLogged || log.isElsewhere) say(io, renderError(error, io.errorStyle))
}

/** Returns the fields to log for an error. Only unexpected errors are logged with their stack. */
function fieldsOf(error: unknown): LogFields {
  if (!(error instanceof CassioError) || error.code === 'CASSIO_INTERNAL') return { error }
  const { code, message, advice, causes } = error
  return { code, message, advice, ...(causes.length === 0 ? {} : { causes }) }
}

/** Logs every few seconds that long work is still in progress, so that it does not look stuck. */
async function logWhileRunning<Result>(
  event: string,
  logger: Logger,
  work: Promise<Result>,
): Promise<Result> {
  const startMs = performance.now()
  const timer = setInterval(() => {
    logger.info(event, { seconds: Math.round((performance.now() - startMs) / 1_000) })
  }, PROGRESS_LOG_EVERY_MS)
  try {
    return await work
  } finally {
    clearInterval(timer)
  }
}

/**
 * Keeps the node running when its terminal closes, and on signals that have a meaning for other
 * servers. By default SIGUSR1 opens a debugger's port, and SIGUSR2 ends the process.
 */
function surviveOtherSignals({ logger, reopen }: NodeLog): void {
  process.on('SIGHUP', reopen)
  for (const signal of ['SIGUSR1', 'SIGUSR2'] as const) {
    process.on(signal, () => logger.info('signal ignored', { signal }))
  }
}

/** Resolves on a stop request, or when the parent process ends without having detached the node. */
function stopRequested(logger: Logger): Promise<void> {
  return new Promise((resolve) => {
    const stop = (reason: string) => {
      logger.info('asked to stop', { reason })
      resolve()
    }
    onStopSignal(['SIGINT', 'SIGTERM'], stop)
    onStopRequest(() => stop('cassio cluster stop'))
    if (process.send === undefined) return
    let stays = false
    process.on('message', (message) => {
      if (isStay(message)) stays = true
    })
    process.on('disconnect', () => {
      if (!stays) stop('the process that started the node has ended')
    })
  })
}

/** Reports an event on standard output (as JSON or as a sentence) and to the parent process. */
function announce(io: Io, { announcements }: NodeLog, message: NodeMessage): Promise<void> {
  if (announcements === 'json') io.output.write(`${JSON.stringify(message)}\n`)
  if (announcements === 'sentences') io.output.write(`${sentenceOf(message)}\n`)
  return sendToParent(message)
}

function sentenceOf(message: NodeMessage): string {
  if (message.type === 'listening') return `node ${message.address} is listening`
  if (message.type === 'left')
    return `the node has left the cluster and is stopping: ${message.reason}`
  return 'the cluster has formed'
}

function announceFailure(error: unknown): Promise<void> {
  return sendToParent({ type: 'failed', error: errorToWire(toCassioError(error)) })
}

/** Resolves when the message has been sent, or if there is no parent to receive it. */
function sendToParent(message: NodeMessage): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined || !process.connected) resolve()
    else process.send(message, () => resolve())
  })
}

/**
 * Warns if other users can write to the data directory, as they could replace the node's data. The
 * node starts anyway.
 */
function warnOfWriters(directory: string, logger: Logger): void {
  const found = statSync(directory, { throwIfNoEntry: false })
  if (found === undefined || !othersMayWrite(found)) return
  logger.warn('others can write to the data directory; close it with: chmod go-w', {
    directory,
    mode: (found.mode & 0o777).toString(8),
  })
}

/** Whether other users may write. Our own groups are trusted, as container volumes need them. */
function othersMayWrite({ mode, gid }: Stats): boolean {
  // Windows has other permissions, which `mode` does not show.
  if (process.getgroups === undefined) return false
  const groups = [process.getgid?.(), ...process.getgroups()]
  return (mode & 0o002) !== 0 || ((mode & 0o020) !== 0 && !groups.includes(gid))
}
