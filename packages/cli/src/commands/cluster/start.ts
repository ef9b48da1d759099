import { shellWord } from '@cassiopeia/env'
import { CassioError, whitespaceIn } from '@cassiopeia/protocol'
import { DeathWatch } from '../../local-cluster/death-watch'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { addressOf } from '../../local-cluster/ports'
import { caPath } from '../../local-cluster/state-file'
import { stopCluster } from '../../local-cluster/stop-processes'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { withClusterSettings } from '../../settings/node-settings'
import { Notices } from '../../shell/notices'
import { parseWholeNumber } from '../flags'
import { configError } from '../secret'
import { openShell } from '../shell'
import { bringUp, type RunningCluster } from './bring-up'
import { connectSettings } from './connect-settings'
import { whileLocked } from './directory'
import type { PlanFlags } from './plan'
import { describeClients } from './tls-files'

export interface StartFlags extends PlanFlags {
  readonly detach?: boolean
  readonly shell?: boolean
  readonly json?: boolean
  readonly startTimeoutMs: string
}

/**
 * `cassio cluster start`. Each node is a process of its own. This process starts them and waits
 * until they have formed a cluster. Then it ends (--detach), opens a shell (--shell), or stays
 * until it is stopped.
 */
export async function start(given: StartFlags, io: Io): Promise<number> {
  const flags = await withClusterSettings(given, io.environment)
  if (flags.detach && flags.shell) throw configError('--detach and --shell cannot be used together')
  const stop = new StopRequest(['SIGINT', 'SIGTERM', 'SIGHUP'])
  const startTimeoutMs = parseWholeNumber('--start-timeout-ms', flags.startTimeoutMs, 1, 86_400_000)
  try {
    const options = { startTimeoutMs, signal: stop.signal }
    const cluster = await whileLocked(flags.data, () => bringUp(flags, io, options))
    announce(cluster, flags, io)
    const code = await keepRunning(cluster, flags, io, stop.signal)
    // With --shell, a signal may cut a script short, so it counts as a failure. Without --shell, a
    // signal is the normal way to stop the cluster.
    return flags.shell ? stop.exitCode(code) : code
  } catch (error) {
    if (!stop.signal.aborted || !isAborted(error)) throw error
    say(io, 'interrupted; the nodes that had been started were stopped')
    return stop.exitCode(ExitCode.error)
  } finally {
    stop.forget()
  }
}

function announce(cluster: RunningCluster, flags: StartFlags, io: Io): void {
  const { plan, launched, absentPorts } = cluster
  const addresses = plan.ports.map(addressOf)
  const serving = plan.ports.filter((port) => !absentPorts.includes(port)).map(addressOf)
  const count = `${addresses.length} ${addresses.length === 1 ? 'node' : 'nodes'}`
  const how = launched === undefined ? 'is already running' : 'is ready'
  const part = absentPorts.length === 0 ? '' : `, with ${serving.length} of them running`
  say(io, `the cluster of ${count} in ${flags.data} ${how}${part}: ${serving.join(', ')}`)
  for (const name of new Set(plan.sites?.values())) {
    const own = plan.ports.filter((port) => plan.sites!.get(port) === name)
    say(io, `datacenter ${name}: ${own.map(addressOf).join(', ')}`)
  }
  if (plan.latencyMs) say(io, `messages between datacenters take ${plan.latencyMs}ms each way`)
  const [first] = serving
  if (first !== undefined) {
    say(io, `its console, for a browser: ${plan.tls ? 'https' : 'http'}://${first}/`)
    if (plan.cassandra) say(io, `for CQL: cassio cql, or any Cassandra driver at ${first}`)
    if (plan.tls) say(io, describeClients(plan, first))
  }
  const space = whitespaceIn(connectSettings(plan, io).secret ?? '')
  if (space !== undefined) say(io, `note: the secret ${space}, which counts as part of it`)
  if (!flags.json) return
  const started = launched?.processes.length ?? 0
  const absent = absentPorts.map(addressOf)
  const datacenters = plan.sites && plan.ports.map((port) => plan.sites!.get(port))
  const answer = { directory: flags.data, addresses, datacenters, started, absent }
  const files = plan.tls ? { secretFile: plan.secretFile, caFile: caPath(flags.data) } : {}
  io.output.write(`${JSON.stringify({ ...answer, ...files, ...launched?.formed })}\n`)
}

/** Keeps the command running after the start: as a shell, or until it is stopped. */
async function keepRunning(
  { plan, launched, absentPorts }: RunningCluster,
  flags: StartFlags,
  io: Io,
  signal: AbortSignal,
): Promise<number> {
  const startCode = absentPorts.length === 0 ? ExitCode.ok : ExitCode.no
  if (launched === undefined) return flags.shell ? openClusterShell(plan, io, signal) : startCode
  const { processes } = launched
  if (flags.detach) {
    await Promise.all(processes.map((each) => each.release()))
    say(io, `stop it with: cassio cluster stop --data ${shellWord(flags.data)}`)
    return startCode
  }
  const notices = new Notices((text) => say(io, text))
  const watch = new DeathWatch(plan, processes, notices)
  try {
    if (flags.shell) return await openClusterShell(plan, io, signal, notices)
    say(io, 'press Ctrl-C to stop it')
    return await watch.untilOver(signal)
  } finally {
    watch.end()
    const identities = processes.map((each) => each.identity)
    // A shell can outlast its cluster, and must not stop one that was started afterwards.
    const stopped =
      flags.shell && watch.isOver
        ? 0
        : await stopCluster(flags.data, (line) => say(io, line), identities)
    if (stopped > 0) say(io, `stopped ${stopped} ${stopped === 1 ? 'node' : 'nodes'}`)
  }
}

function openClusterShell(
  plan: ClusterPlan,
  io: Io,
  signal: AbortSignal,
  notices?: Notices,
): Promise<number> {
  const settings = connectSettings(plan, io)
  return openShell(settings, io, signal, notices)
}

function isAborted(error: unknown): boolean {
  return error instanceof CassioError && error.code === 'CASSIO_ABORTED'
}
