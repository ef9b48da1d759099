import { rmSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { REMOVE_FOLDER } from '@cassiopeia/env'
import {
  CASSANDRA_PORT,
  CassioError,
  type ClusterMember,
  type MembersRequest,
} from '@cassiopeia/protocol'
import { findFoundings, foundingOf } from '../../local-cluster/founding'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { addressOf, hasOwnHost } from '../../local-cluster/ports'
import { nodeDirectory, nodeLogPath, readState, writeState } from '../../local-cluster/state-file'
import { isNodeRunning } from '../../local-cluster/stop-processes'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { configError } from '../secret'
import { changeMembers } from './change-members'
import { whileLocked } from './directory'
import type { PlanFlags } from './plan'
import { runningPlan } from './running-plan'
import { replicasRequest } from './sites'

export interface RemoveFlags extends PlanFlags {
  readonly json?: boolean
}

/**
 * `cassio cluster remove`. Running nodes hand their data over to the others and exit. Nodes that
 * are down are removed from the cluster, and their data is copied from the remaining replicas.
 */
export async function remove(
  names: readonly string[],
  { rf: rfText, ...flags }: RemoveFlags,
  io: Io,
): Promise<number> {
  const replicas = replicasRequest(rfText)
  const { plan, state } = await runningPlan(flags)
  const ports = [...new Set(names.map((name) => portNamed(name, plan)))]
  const isRunning = (port: number) =>
    state.nodes.some((each) => each.port === port && isNodeRunning(each))
  const [live, dead] = [ports.filter(isRunning), ports.filter((port) => !isRunning(port))]
  const stop = new StopRequest(['SIGINT', 'SIGTERM', 'SIGHUP'])
  try {
    const requestFor = (members: readonly ClusterMember[]): MembersRequest => {
      // A node that lost its data and joined again is listed more than once.
      const deadMembers = members.filter(({ address }) =>
        dead.some((port) => address === addressOf(port)),
      )
      return {
        ...(live.length === 0 ? {} : { drain: live.map(addressOf) }),
        ...(deadMembers.length === 0 ? {} : { remove: deadMembers.map(({ id }) => id) }),
        ...replicas,
      }
    }
    const staying = { ...plan, ports: plan.ports.filter((port) => !ports.includes(port)) }
    const epoch = await changeMembers(staying, requestFor, io, stop.signal)
    await forgetOnceLeft(flags.data, ports, live)
    const removed = ports.map(addressOf)
    say(io, `${removed.join(', ')} ${ports.length === 1 ? 'has' : 'have'} left the cluster`)
    warnIfDriversLost(staying, ports, io)
    if (flags.json) {
      const addresses = staying.ports.map(addressOf)
      io.output.write(`${JSON.stringify({ directory: flags.data, addresses, removed, epoch })}\n`)
    }
    return ExitCode.ok
  } catch (error) {
    if (stop.signal.aborted) return stop.exitCode(ExitCode.error)
    throw error
  } finally {
    stop.forget()
  }
}

/** Warns if a node has left at the address where Cassandra's drivers connect by default. */
export function warnIfDriversLost(staying: ClusterPlan, left: readonly number[], io: Io): void {
  if (!staying.cassandra || !left.includes(CASSANDRA_PORT)) return
  const [usual, other] = [CASSANDRA_PORT, staying.ports[0]!].map(addressOf)
  say(io, `warning: drivers look for ${usual} by default; give them ${other}`)
}

/** Returns the port of the node `name`, which is a port or an address. @throws CassioError */
export function portNamed(name: string, { directory, ports }: ClusterPlan): number {
  // If nodes share a TCP port, its number alone names none of them.
  const shortName: (port: number) => string = ports.some(hasOwnHost) ? addressOf : String
  const port = ports.find((each) => name === shortName(each) || name === addressOf(each))
  if (port !== undefined) return port
  throw configError(
    `no node of the cluster in ${directory} is called ${name}`,
    `Its nodes are ${ports.map(shortName).join(', ')}.`,
  )
}

/** Waits until the nodes on `ports` have left, and then forgets them. @throws CassioError */
export async function forgetOnceLeft(
  directory: string,
  ports: readonly number[],
  drained: readonly number[],
): Promise<void> {
  await untilLeft(directory, ports)
  await whileLocked(directory, async () => forget(directory, ports, drained))
}

const LEAVE_TIMEOUT_MS = 30_000
const POLL_EVERY_MS = 100

/**
 * Waits until the nodes have exited, which they do once the cluster has removed them.
 * @throws CassioError CASSIO_UNAVAILABLE if a node does not exit in time.
 */
async function untilLeft(directory: string, ports: readonly number[]): Promise<void> {
  const deadlineMs = performance.now() + LEAVE_TIMEOUT_MS
  for (;;) {
    const nodes = readState(directory)?.nodes ?? []
    const listed = nodes.map(({ port }) => port)
    const members = foundingOf(await findFoundings(directory, listed), listed)?.ports ?? ports
    const remaining = nodes.filter((node) => {
      return ports.includes(node.port) && (isNodeRunning(node) || members.includes(node.port))
    })
    if (remaining.length === 0) return
    if (performance.now() > deadlineMs) {
      const addresses = remaining.map(({ port }) => addressOf(port)).join(', ')
      const logs = remaining.map(({ port }) => nodeLogPath(directory, port)).join(', ')
      const message = `${addresses} handed over all data, but did not end; see ${logs}`
      throw new CassioError('CASSIO_UNAVAILABLE', message)
    }
    await pause(POLL_EVERY_MS)
  }
}

/**
 * Removes the nodes on `ports` from the state file, and deletes the data of the `drained` nodes.
 * They have handed their data over, and a new node on the same port must start empty.
 */
function forget(directory: string, ports: readonly number[], drained: readonly number[]): void {
  const state = readState(directory)
  if (state === undefined) return
  writeState(directory, {
    ...state,
    nodes: state.nodes.filter(({ port }) => !ports.includes(port)),
  })
  for (const port of drained) {
    rmSync(nodeDirectory(directory, port), REMOVE_FOLDER)
  }
}
