import { shellWord } from '@cassiopeia/env'
import { CassioError, sharedHostWarning } from '@cassiopeia/protocol'
import {
  type Founding,
  findFoundings,
  forgetUnformed,
  hasNodeData,
} from '../../local-cluster/founding'
import { type Launched, launch } from '../../local-cluster/launcher'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import type { NodeProcess } from '../../local-cluster/node-process'
import {
  addressOf,
  describePorts,
  hasHostOf,
  hasOwnHost,
  nameOf,
  requireFreePorts,
  splitPort,
} from '../../local-cluster/ports'
import {
  type ClusterState,
  nodeDirectory,
  readState,
  restoreState,
  secretPath,
  statePath,
  writeState,
} from '../../local-cluster/state-file'
import { isNodeRunning, stopProcesses } from '../../local-cluster/stop-processes'
import { untilAlive } from '../../local-cluster/until-alive'
import { type Io, say } from '../../process/io'
import { openClient } from '../connect'
import { configError } from '../secret'
import { connectSettings } from './connect-settings'
import { type PlanFlags, planCluster } from './plan'
import type { RunningPlan } from './running-plan'
import { writeTlsFiles } from './tls-files'

export interface BringUpFlags extends PlanFlags {
  readonly detach?: boolean
}

export interface RunningCluster {
  readonly plan: ClusterPlan
  /** Undefined if all nodes that can run were running already. */
  readonly launched: Launched | undefined
  /** The ports of nodes that are not running. They have already been reported to the user. */
  readonly absentPorts: readonly number[]
}

/** Starts the nodes that are not running yet, and reports the nodes that cannot start. */
export async function bringUp(
  flags: BringUpFlags,
  io: Io,
  limits: { startTimeoutMs: number; signal: AbortSignal },
): Promise<RunningCluster> {
  const earlier = readState(flags.data)
  const running = earlier?.nodes.filter(isNodeRunning) ?? []
  const listed = earlier?.nodes.map(({ port }) => port) ?? []
  const foundings = await findFoundings(flags.data, listed)
  const plan = withSecretForTls(await planForSystem(flags, earlier, foundings, io), io)
  if (earlier !== undefined && running.length > 0) {
    requireSameCluster(plan, earlier, running.length)
    const hasOtherFile = (plan.secretFile ?? null) !== earlier.secretFile
    if (hasOtherFile || running.length < plan.ports.length) {
      await requireAcceptedSecret({ plan, state: earlier }, io)
    }
  }
  const founding = foundings.find(({ ports }) => ports.join() === plan.ports.join())
  const lostPorts = founding?.lostPorts ?? []
  if (lostPorts.length > 0) say(io, describeLoss(plan, lostPorts))
  const runningPorts = running.map((node) => node.port)
  const missing = plan.ports.filter((port) => ![...runningPorts, ...lostPorts].includes(port))
  if (missing.length === 0) {
    // Members may have left since the state file was written.
    if (running.length > 0) writeState(flags.data, stateOf(plan, earlier, []))
    return { plan, launched: undefined, absentPorts: lostPorts }
  }
  if (running.length > 0 && !flags.detach) {
    throw configError(
      `${running.length} of ${plan.ports.length} nodes in ${flags.data} run already`,
      `start the others with: cassio cluster start --detach --data ${shellWord(flags.data)}`,
    )
  }
  const hasFormed = founding?.hasFormed === true
  if (!hasFormed && listed.length > 0 && !listed.some((port) => hasNodeData(flags.data, port))) {
    throw allDataGone(flags.data, listed)
  }
  await requireFreePorts(missing, hasFormed)
  if (!hasFormed) forgetUnformed(flags.data, foundings)
  if (plan.tls) await writeTlsFiles(plan, flags, running.length > 0, io)
  warnOfOmissions(plan, earlier, io)
  const settings = running.length > 0 ? {} : { startedWith: settingsToRepeat(plan, io) }
  try {
    const launched = await launch(plan, missing, {
      ...limits,
      hasFormed,
      environment: io.environment,
      onStarted: (processes) =>
        writeState(flags.data, { ...stateOf(plan, earlier, processes), ...settings }),
      onProgress: (line) => say(io, line),
      askWhyLate: (port) => askWhyLate(plan, port, io),
    })
    for (const failure of launched.failures) say(io, failure)
    const startedPorts = launched.processes.map((each) => each.port)
    const absentPorts = plan.ports.filter(
      (port) => ![...runningPorts, ...startedPorts].includes(port),
    )
    await untilConnected(plan, absentPorts, io, limits.signal)
    if (limits.signal.aborted) {
      const identities = launched.processes.map((each) => each.identity)
      await stopProcesses(identities, () => say(io, 'killing nodes that do not stop'))
      throw new CassioError('CASSIO_ABORTED', 'the start was interrupted')
    }
    return { plan, launched, absentPorts }
  } catch (error) {
    restoreState(flags.data, earlier)
    throw error
  }
}

/** Returns the error with which a running node refuses clients, such as for unmigrated data. */
async function askWhyLate(
  plan: ClusterPlan,
  port: number,
  io: Io,
): Promise<CassioError | undefined> {
  const { client, connected } = openClient(connectSettings({ ...plan, ports: [port] }, io))
  try {
    await connected
    return undefined
  } catch (error) {
    const { cause } = error as Error
    return cause instanceof CassioError && cause.code === 'CASSIO_UNAVAILABLE' ? cause : undefined
  } finally {
    await client.disconnect()
  }
}

/** Returns the names of the settings that apply only to the nodes that this command starts. */
function settingsToRepeat({ nodeFlags, secretFile }: ClusterPlan, io: Io): string[] {
  const flags = nodeFlags.filter((word) => word.startsWith('--') && word !== '--log-level')
  const hasVariable = secretFile === undefined && Boolean(io.environment.CASSIO_SECRET)
  return hasVariable ? [...flags, 'CASSIO_SECRET'] : flags
}

/** Warns of settings that were left out. That is not refused, as it is the way to turn them off. */
export function warnOfOmissions(
  plan: ClusterPlan,
  earlier: ClusterState | undefined,
  io: Io,
): void {
  const given = settingsToRepeat(plan, io)
  if (plan.secretFile !== undefined) given.push('CASSIO_SECRET')
  const omitted = earlier?.startedWith?.filter((name) => !given.includes(name)) ?? []
  if (omitted.length === 0) return
  say(
    io,
    `warning: the cluster was started with ${omitted.join(' and ')}, which this command lacks; ` +
      `the nodes that start now run without ${omitted.length === 1 ? 'it' : 'them'}`,
  )
}

/** Plans the cluster. A new one stays on 127.0.0.1 if the system lacks one of its addresses. */
async function planForSystem(
  flags: PlanFlags,
  earlier: ClusterState | undefined,
  foundings: readonly Founding[],
  io: Io,
): Promise<ClusterPlan> {
  const plan = planCluster(flags, earlier, foundings)
  if (plan.known !== undefined) return plan
  for (const port of plan.ports.filter(hasOwnHost)) {
    if (await hasHostOf(port)) continue
    say(io, `warning: ${sharedHostWarning(splitPort(port).host)}`)
    return planCluster(flags, earlier, foundings, false)
  }
  return plan
}

/** Adds a secret file if the plan has TLS but no secret, since certificates derive from one. */
function withSecretForTls(plan: ClusterPlan, io: Io): ClusterPlan {
  const hasSecret = (plan.secretFile ?? io.environment.CASSIO_SECRET) !== undefined
  return plan.tls && !hasSecret ? { ...plan, secretFile: secretPath(plan.directory) } : plan
}

/**
 * Tells the user that nodes have lost their data, and what to type. It does not suggest restoring
 * an old copy of the data, which would not be safe.
 */
function describeLoss(plan: ClusterPlan, lostPorts: readonly number[]): string {
  const data = shellWord(plan.directory)
  const directories = lostPorts.map((port) => nodeDirectory(plan.directory, port)).join(', ')
  const [node, it] = lostPorts.length === 1 ? ['node', 'it'] : ['nodes', 'them']
  const replacements = lostPorts
    .map(plan.cassandra ? addressOf : nameOf)
    .map((name) => `cassio cluster replace ${name} --data ${data}`)
  return [
    `warning: the data of the ${node} on ${describePorts(lostPorts)} is gone (${directories}); ` +
      `the cluster continues without ${it}`,
    `  if it was only moved: move it back, then cassio cluster start --detach --data ${data}`,
    `  if not: ${replacements.join(', then ')}`,
  ].join('\n')
}

/** A new cluster in the place of a lost one would look as if all keys had been deleted. */
function allDataGone(directory: string, ports: readonly number[]): CassioError {
  const folders = ports.map((port) => nodeDirectory(directory, port)).join(', ')
  return configError(
    `a cluster has run in ${directory}, but the data of all its nodes is gone (${folders})`,
    `if it was only moved, move it back; for a new, empty cluster, delete ${shellWord(statePath(directory))}`,
  )
}

/** The longest that the start waits for the nodes to reach each other. */
const CONNECTING_MS_MAX = 5_000

/**
 * Waits until the nodes have reached each other, so that the cluster can be used as soon as it is
 * reported ready.
 */
async function untilConnected(
  plan: ClusterPlan,
  absentPorts: readonly number[],
  io: Io,
  signal: AbortSignal,
): Promise<void> {
  const addresses = plan.ports.filter((port) => !absentPorts.includes(port)).map(addressOf)
  const { client } = openClient(connectSettings(plan, io))
  try {
    if (await untilAlive(client, addresses, CONNECTING_MS_MAX, signal)) return
    if (!signal.aborted) say(io, 'warning: not all nodes have reached each other yet')
  } finally {
    await client.disconnect()
  }
}

function requireSameCluster(plan: ClusterPlan, earlier: ClusterState, running: number): void {
  const ports = earlier.nodes.map((node) => node.port)
  // A cluster that has formed keeps its own number of replicas, whatever the flags say.
  const isSame =
    plan.known !== undefined ||
    (ports.join() === plan.ports.join() && earlier.replicationFactor === plan.replicationFactor)
  const lacksTls = plan.tls === true && earlier.tls !== true
  const latencyMs = earlier.latencyMs ?? 0
  if (isSame && !lacksTls && latencyMs === (plan.latencyMs ?? 0)) return
  const latency = latencyMs + (plan.latencyMs ?? 0) > 0 ? `, --latency ${latencyMs}ms` : ''
  throw configError(
    `${running} of ${ports.length} nodes run in ${plan.directory} with other settings (ports ` +
      `${ports.map(nameOf).join(', ')}, RF ${earlier.replicationFactor}${lacksTls ? ', no --tls' : ''}${latency})`,
    `stop them with: cassio cluster stop --data ${shellWord(plan.directory)}`,
  )
}

/** Refuses a secret that the running nodes do not accept: new nodes and commands would use it. */
export async function requireAcceptedSecret({ plan, state }: RunningPlan, io: Io): Promise<void> {
  // With a dead node among the contact points, the error would be one of the connection.
  const ports = state.nodes.filter(isNodeRunning).map(({ port }) => port)
  if (ports.length === 0) return
  const { client, connected } = openClient(connectSettings({ ...plan, ports }, io))
  try {
    await connected
  } catch (error) {
    if (!(error instanceof CassioError) || error.code !== 'CASSIO_UNAUTHORIZED') return
    if (plan.secretFile === undefined) {
      throw configError(
        `the nodes that run in ${plan.directory} have a secret that this command lacks`,
        'set CASSIO_SECRET as it was when they were started',
      )
    }
    throw configError(
      `the nodes that run in ${plan.directory} do not have the secret in ${plan.secretFile}`,
      `stop them with: cassio cluster stop --data ${shellWord(plan.directory)}`,
    )
  } finally {
    await client.disconnect()
  }
}

/** Returns the contents of the cluster's state file, with the newly `started` processes. */
export function stateOf(
  plan: ClusterPlan,
  earlier: ClusterState | undefined,
  started: readonly NodeProcess[],
): ClusterState {
  return {
    version: 1,
    replicationFactor: plan.replicationFactor,
    secretFile: plan.secretFile ?? null,
    ...(plan.tls
      ? { tls: true, hasOwnSecret: plan.secretFile === secretPath(plan.directory) }
      : {}),
    ...(plan.cassandra ? { cassandra: true } : {}),
    ...(plan.latencyMs ? { latencyMs: plan.latencyMs } : {}),
    ...(earlier?.startedWith && { startedWith: earlier.startedWith }),
    nodes: plan.ports.map((port) => {
      const identity = started.find((each) => each.port === port)?.identity
      const before = earlier?.nodes.find((node) => node.port === port)?.process
      return { port, process: identity ?? before ?? null }
    }),
  }
}
