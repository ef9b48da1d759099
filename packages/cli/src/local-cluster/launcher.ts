import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { NodeUsage } from '@cassiopeia/env'
import { CassioError, type NodeCause } from '@cassiopeia/protocol'
import { missingMallocSettings, type Total } from '../commands/node-memory'
import { renderLogLine } from '../output/log-line'
import { plainStyle } from '../output/style'
import { formatDuration, parseBytes } from '../output/units'
import { type ClusterPlan, nodeArguments, nodeEnvironment } from './node-arguments'
import { type Formed, type NodeExit, NodeProcess } from './node-process'
import { nodeLogPath } from './state-file'
import { stopProcesses } from './stop-processes'

/** The number of lines shown from a dead node's log. */
const LOG_TAIL_LINES = 8

export interface LaunchOptions {
  /**
   * Whether the nodes have formed a cluster before. If so, each node can start without the others,
   * and a node that fails to start does not stop the rest.
   */
  readonly hasFormed: boolean
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly startTimeoutMs: number
  /** Aborts the start. The nodes that were already started are then stopped. */
  readonly signal: AbortSignal
  /** Called once all processes are started, before the cluster has formed. */
  readonly onStarted: (processes: readonly NodeProcess[]) => void
  readonly onProgress: (line: string) => void
  /** Asks a node that is late for the reason. Undefined if the node gives none. */
  readonly askWhyLate?: (port: number) => Promise<CassioError | undefined>
}

export interface Launched {
  /** The processes that are still running. */
  readonly processes: readonly NodeProcess[]
  readonly formed: Formed
  /** A message for each node that died or did not join in time. */
  readonly failures: readonly string[]
}

/**
 * Starts the nodes of `plan` whose port is in `ports`, and waits until all report the same cluster.
 * If that fails, or no node becomes ready, the started nodes are stopped again.
 *
 * @throws CassioError the error of the first node that exited, with the others' errors as causes;
 * CASSIO_UNAVAILABLE naming the nodes that did not join in time; CASSIO_ABORTED if `signal` aborts.
 */
export async function launch(
  plan: ClusterPlan,
  ports: readonly number[],
  options: LaunchOptions,
): Promise<Launched> {
  const processes: NodeProcess[] = []
  try {
    // The nodes share the machine's memory. Tell them the node count, unless the user has set it.
    const environment = nodeEnvironment(options.environment)
    environment.CASSIO_NODES_ON_MACHINE ||= String(plan.ports.length)
    // A node with little memory needs these malloc settings. If they were missing, the node would
    // restart itself with them in a child process, which our signals do not reach.
    Object.assign(environment, missingMallocSettings(memoryLimitOf(plan, environment), environment))
    for (const port of ports) {
      const args = nodeArguments(plan, port)
      processes.push(await NodeProcess.start(plan.directory, port, args, environment))
    }
    options.onStarted(processes)
    const launched = await untilFormed(plan, processes, options)
    const shortage = processes.find((each) => each.memoryProblem)?.memoryProblem
    if (shortage !== undefined) {
      options.onProgress(
        `warning: ${shortage}\n  under load the system may kill nodes; run fewer of them, or give them more memory`,
      )
    }
    return launched
  } catch (error) {
    const identities = processes.map((each) => each.identity)
    await stopProcesses(identities, () => options.onProgress('killing nodes that do not stop'))
    throw error instanceof DeadNode ? await reasonOf(plan, error, processes) : error
  }
}

/** A node ended before the cluster had formed. */
class DeadNode extends Error {
  constructor(
    readonly process: NodeProcess,
    readonly exit: NodeExit,
  ) {
    super('a node ended')
  }
}

async function untilFormed(
  plan: ClusterPlan,
  processes: readonly NodeProcess[],
  { hasFormed, startTimeoutMs, signal, onProgress, askWhyLate }: LaunchOptions,
): Promise<Launched> {
  const formed = new Map<NodeProcess, Formed>()
  const dead = new Map<NodeProcess, DeadNode>()
  const allSettled = Promise.all(
    processes.map(async (each) => {
      const outcome = await Promise.race([each.formed, each.exited])
      if ('clusterId' in outcome) {
        formed.set(each, outcome)
        onProgress(`node ${each.address} is ready (pid ${each.identity.pid})`)
        return
      }
      dead.set(each, new DeadNode(each, outcome))
      // A new cluster cannot form without all of its founding members.
      if (!hasFormed) throw dead.get(each)
    }),
  )
  const finished = new AbortController()
  const timeUp = untilTimeUp(startTimeoutMs, AbortSignal.any([signal, finished.signal]))
  try {
    await Promise.race([allSettled, timeUp])
  } finally {
    finished.abort()
    // Both promises may still reject later, when nothing awaits them.
    allSettled.catch(() => {})
    timeUp.catch(() => {})
  }
  const late = processes.filter((each) => !formed.has(each) && !dead.has(each))
  if (formed.size === 0 || (late.length > 0 && !hasFormed)) {
    const [first] = dead.values()
    throw first ?? joinTimeoutError(plan, late, startTimeoutMs, await askWhyLate?.(late[0]!.port))
  }
  return {
    processes: processes.filter((each) => !dead.has(each)),
    formed: requireSameCluster(formed),
    failures: [
      ...[...dead.values()].map(({ process, exit }) => renderDeath(plan.directory, process, exit)),
      ...late.map(
        (each) => `${joinTimeoutError(plan, [each], startTimeoutMs).message}; it keeps trying`,
      ),
    ],
  }
}

/** Resolves after `timeoutMs`. @throws CassioError CASSIO_ABORTED if `signal` aborts first. */
async function untilTimeUp(timeoutMs: number, signal: AbortSignal): Promise<void> {
  try {
    await pause(timeoutMs, undefined, { signal })
  } catch {
    throw new CassioError('CASSIO_ABORTED', 'the start was interrupted')
  }
}

function joinTimeoutError(
  plan: ClusterPlan,
  late: readonly NodeProcess[],
  timeoutMs: number,
  reason?: CassioError,
): CassioError {
  const addresses = late.map((each) => each.address).join(', ')
  const logs = late.map((each) => nodeLogPath(plan.directory, each.port)).join(', ')
  const why = reason === undefined ? '' : ` (${reason.message})`
  return new CassioError(
    'CASSIO_UNAVAILABLE',
    `after ${formatDuration(timeoutMs)} ${addresses} had not joined the cluster${why}; see ${logs}`,
    reason && { advice: reason.advice },
  )
}

/**
 * Returns the nodes' report with the highest epoch (version of the cluster map). Epochs can differ,
 * as a node that was down may have an older map.
 * @throws CassioError if the nodes report different clusters.
 */
function requireSameCluster(formed: ReadonlyMap<NodeProcess, Formed>): Formed {
  const all = [...formed.values()]
  const newest = all.reduce((best, each) => (each.epoch > best.epoch ? each : best))
  if (all.every(({ clusterId }) => clusterId === newest.clusterId)) return newest
  const maps = [...formed].map(([{ address }, map]) => `${address}: ${map.clusterId}`)
  throw new CassioError('CASSIO_INTERNAL', `the nodes report different maps: ${maps.join(', ')}`)
}

/** Returns the error of the first node to exit, with the other nodes' errors as causes. */
async function reasonOf(
  plan: ClusterPlan,
  { process, exit }: DeadNode,
  processes: readonly NodeProcess[],
): Promise<CassioError> {
  const others = processes.filter((each) => each !== process)
  const exits = await Promise.all(others.map((each) => each.exited))
  const causes: NodeCause[] = exits.flatMap(({ error }, i) => {
    if (error === undefined) return []
    return [{ node: others[i]!.address, code: error.code, message: error.message }]
  })
  const { error } = exit
  if (error !== undefined) {
    return new CassioError(error.code, `node ${process.address}: ${error.message}`, { causes })
  }
  return new CassioError('CASSIO_INTERNAL', renderDeath(plan.directory, process, exit), { causes })
}

/** Says which node ended and how, with the last lines of its log. */
export function renderDeath(directory: string, process: NodeProcess, exit: NodeExit): string {
  const path = nodeLogPath(directory, process.port)
  const how = exit.signal === null ? `exit code ${exit.code}` : `signal ${exit.signal}`
  const why = exit.error === undefined ? '' : ` (${exit.error.code}: ${exit.error.message})`
  const lines = logTail(path, LOG_TAIL_LINES, process.logFrom)
  const tail = lines.map((line) => `  ${renderLogLine(line, plainStyle)}`)
  return [
    `node ${process.address} (pid ${process.identity.pid}) ended with ${how}${why}`,
    ...(tail.length === 0
      ? [`it wrote nothing to its log, ${path}`]
      : [`the end of its log, ${path}:`]),
    ...tail,
  ].join('\n')
}

/** Returns the memory limit of each node. A limit in a settings file is not considered. */
function memoryLimitOf({ nodeFlags }: ClusterPlan, environment: NodeJS.ProcessEnv): Total {
  const flag = [...nodeFlags.join(' ').matchAll(/--total-memory-bytes[ =](\S+)/g)].at(-1)
  const given = flag?.[1] ?? environment.CASSIO_TOTAL_MEMORY_BYTES
  try {
    if (given) return { totalBytes: parseBytes(given) || Infinity, source: 'option' }
  } catch {
    // The nodes will report the invalid value.
  }
  const { bytes, source } = new NodeUsage().memoryLimit()
  return { totalBytes: bytes / Number(environment.CASSIO_NODES_ON_MACHINE), source }
}

const TAIL_BYTES_MAX = 16 * 1024

/** Reads the last lines of a log after the offset `from`. Returns none if there is no log. */
export function logTail(path: string, lineCount: number, from = 0): string[] {
  let descriptor: number
  try {
    descriptor = openSync(path, 'r')
  } catch {
    return []
  }
  try {
    const { size } = fstatSync(descriptor)
    // If the file is shorter than `from`, it has been rotated, and all of it is new.
    const length = Math.min(size < from ? size : size - from, TAIL_BYTES_MAX)
    const bytes = Buffer.alloc(length)
    const read = readSync(descriptor, bytes, 0, length, size - length)
    const text = bytes.toString('utf8', 0, read).trimEnd()
    return text === '' ? [] : text.split('\n').slice(-lineCount)
  } finally {
    closeSync(descriptor)
  }
}
