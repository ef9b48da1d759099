import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { CassioError, sharedHostWarning } from '@cassiopeia/protocol'
import { launch } from '../../local-cluster/launcher'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import {
  addressOf,
  HOST_STEP,
  hasHostOf,
  portsFrom,
  splitPort,
  takenPorts,
} from '../../local-cluster/ports'
import { nodeDirectory, writeState } from '../../local-cluster/state-file'
import { adviseOnReplicas } from '../../output/members'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { withClusterSettings } from '../../settings/node-settings'
import { parseWholeNumber } from '../flags'
import { requireAcceptedSecret, stateOf, warnOfOmissions } from './bring-up'
import { changeMembers } from './change-members'
import { whileLocked } from './directory'
import { NODES_MAX, type PlanFlags } from './plan'
import { type RunningPlan, runningPlan } from './running-plan'
import { replicasRequest } from './sites'
import { withdraw } from './withdraw'

export interface AddFlags extends PlanFlags {
  readonly datacenter?: string
  readonly json?: boolean
  readonly startTimeoutMs: string
}

/**
 * `cassio cluster add`: starts nodes that join the cluster, and waits until they have their share
 * of the data.
 */
export async function add(countText: string | undefined, given: AddFlags, io: Io): Promise<number> {
  const count = parseWholeNumber('N', countText ?? '1', 1, NODES_MAX)
  const replicas = replicasRequest(given.rf)
  const startTimeoutMs = parseWholeNumber('--start-timeout-ms', given.startTimeoutMs, 1, 86_400_000)
  // Keep --rf (the replication factor) out of the new nodes' settings. As a setting it applies only
  // to a new cluster, whereas this command must change a running cluster.
  const { rf: _, ...flags } = await withClusterSettings(given, io.environment)
  const stop = new StopRequest(['SIGINT', 'SIGTERM', 'SIGHUP'])
  const { signal } = stop
  const limits = { startTimeoutMs, signal }
  try {
    const { plan, started } = await whileLocked(flags.data, async () => {
      const running = await runningPlan(flags)
      await requireAcceptedSecret(running, io)
      const ports = await freePortsAfter(running.plan, count, io)
      return startNodes(running, { ports, datacenter: flags.datacenter }, io, limits)
    })
    const addresses = started.map(addressOf)
    const requested = { add: addresses, ...replicas }
    const epoch = await changeMembers(plan, () => requested, io, signal).catch(async (error) => {
      if (error instanceof CassioError && error.code === 'CASSIO_REFUSED')
        await withdraw(plan, started, io)
      throw error
    })
    say(
      io,
      `${addresses.join(', ')} ${started.length === 1 ? 'has its' : 'have their'} share of the data`,
    )
    const factor = replicas.replicationFactor ?? plan.replicationFactor
    const advice = adviseOnReplicas(factor, plan.ports.length)
    if (advice !== undefined && plan.sites === undefined) say(io, advice)
    if (flags.json) {
      const answer = {
        directory: flags.data,
        addresses: plan.ports.map(addressOf),
        added: addresses,
      }
      io.output.write(`${JSON.stringify({ ...answer, epoch })}\n`)
    }
    return started.length === count ? ExitCode.ok : ExitCode.no
  } catch (error) {
    if (signal.aborted) return stop.exitCode(ExitCode.error)
    throw error
  } finally {
    stop.forget()
  }
}

interface NewNodes {
  readonly ports: readonly number[]
  /** Default: that of the cluster's first node. */
  readonly datacenter: string | undefined
  readonly rack?: string
}

/** Starts nodes that join the cluster without a share. The caller must hold the directory's lock. */
export async function startNodes(
  { plan, state }: RunningPlan,
  { ports: added, rack, datacenter = plan.sites?.get(plan.ports[0]!) }: NewNodes,
  io: Io,
  limits: { startTimeoutMs: number; signal: AbortSignal },
): Promise<{ plan: ClusterPlan; started: readonly number[] }> {
  warnOfOmissions(plan, state, io)
  const nodeFlags = [...plan.nodeFlags, ...(rack === undefined ? [] : ['--rack', rack])]
  const sites = datacenter && new Map(added.map((port) => [port, datacenter]))
  const grown = { ...plan, ...(sites && { sites }), ports: ascending(...plan.ports, ...added) }
  try {
    const { processes, failures } = await launch({ ...grown, nodeFlags }, added, {
      ...limits,
      hasFormed: true,
      environment: io.environment,
      onStarted: (started) => writeState(plan.directory, stateOf(grown, state, started)),
      onProgress: (line) => say(io, line),
    })
    for (const failure of failures) say(io, failure)
    await Promise.all(processes.map((each) => each.release()))
    const started = processes.map(({ port }) => port)
    const present = { ...grown, ports: ascending(...plan.ports, ...started) }
    writeState(plan.directory, stateOf(present, state, processes))
    return { plan: present, started }
  } catch (error) {
    writeState(plan.directory, state)
    throw error
  }
}

function ascending(...ports: number[]): number[] {
  return ports.sort((a, b) => a - b)
}

/** Finds free ports. Skips ports with a former member's data, as such a node cannot rejoin. */
export async function freePortsAfter(plan: ClusterPlan, count: number, io: Io): Promise<number[]> {
  const { directory, ports, cassandra } = plan
  const free: number[] = []
  const takeIfFree = async (port: number): Promise<void> => {
    const isUsed = existsSync(join(nodeDirectory(directory, port), 'cluster-map'))
    if (!isUsed && (await takenPorts([port])).length === 0) free.push(port)
  }
  // The search begins at 127.0.0.1, where programs look for Cassandra.
  for (let { port } = splitPort(ports[0]!); cassandra && free.length < count; port += HOST_STEP) {
    if (ports.includes(port)) continue
    if (!(await hasHostOf(port))) {
      say(io, `warning: ${sharedHostWarning(splitPort(port).host)}`)
      break
    }
    await takeIfFree(port)
  }
  const last = Math.max(...ports.map((port) => splitPort(port).port))
  for (let port = last + 1; free.length < count; port += 1) await takeIfFree(portsFrom(port, 1)[0]!)
  return free
}
