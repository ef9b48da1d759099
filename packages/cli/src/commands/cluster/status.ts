import type { NodeStatus } from '@cassiopeia/protocol'
import { findFoundings, foundingOf } from '../../local-cluster/founding'
import { hintAtNearby } from '../../local-cluster/nearby'
import { addressOf } from '../../local-cluster/ports'
import { type ClusterState, nodeLogPath, readState } from '../../local-cluster/state-file'
import { isNodeRunning } from '../../local-cluster/stop-processes'
import { errorToJson, renderError } from '../../output/error'
import { renderStatus } from '../../output/status'
import type { Style } from '../../output/style'
import { renderTable } from '../../output/table'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say } from '../../process/io'
import { readSecret } from '../secret'

export interface StatusFlags {
  readonly data: string
  readonly secretFile?: string
  readonly json?: boolean
}

interface ProcessStatus {
  readonly address: string
  readonly pid: number | null
  readonly running: boolean
  readonly log: string
}

/** Limits the wait for the members' status. The process table is printed without waiting. */
const ASK_TIMEOUT_MS = 5_000

/** `cassio cluster status`. @returns `ExitCode.no` unless all nodes run. */
export async function status(flags: StatusFlags, io: Io): Promise<number> {
  const state = readState(flags.data)
  if (state === undefined) {
    const hint = hintAtNearby('status') || '; start one with: cassio cluster start'
    say(io, `no cluster has been started in ${flags.data}${hint}`)
    if (flags.json) print(io, JSON.stringify({ directory: flags.data, nodes: [], status: null }))
    return ExitCode.no
  }
  const processes = processesOf(flags.data, await withoutLeavers(flags.data, state))
  if (!flags.json) print(io, renderProcesses(processes, io.outputStyle))
  const found = await askMembers(processes, flags.secretFile ?? state.secretFile ?? undefined, io)
  if (flags.json) {
    const members = found.status ?? null
    const failure = found.error === undefined ? {} : JSON.parse(errorToJson(found.error))
    const answer = { directory: flags.data, nodes: processes, status: members, ...failure }
    print(io, JSON.stringify(answer))
  } else if (found.status !== undefined) {
    print(io, `\n${renderStatus(found.status, false, io.outputStyle)}`)
  } else if (found.error !== undefined) {
    say(io, renderError(found.error, io.errorStyle))
  }
  return processes.every((each) => each.running) ? ExitCode.ok : ExitCode.no
}

/** Omits nodes that have left the cluster, so that their exit is not shown as a death. */
async function withoutLeavers(directory: string, state: ClusterState): Promise<ClusterState> {
  const { nodes } = state
  if (nodes.every(isNodeRunning) || nodes.every((node) => node.process === null)) return state
  const ports = nodes.map(({ port }) => port)
  const founding = foundingOf(await findFoundings(directory, ports), ports)
  if (founding === undefined) return state
  return { ...state, nodes: nodes.filter(({ port }) => founding.ports.includes(port)) }
}

function processesOf(directory: string, state: ClusterState): ProcessStatus[] {
  return state.nodes.map((node) => ({
    address: addressOf(node.port),
    pid: node.process?.pid ?? null,
    running: isNodeRunning(node),
    log: nodeLogPath(directory, node.port),
  }))
}

function renderProcesses(processes: readonly ProcessStatus[], style: Style): string {
  const rows = processes.map(({ address, pid, running, log }) => {
    // Stopping a node removes its pid, so a recorded process that does not run has died.
    const state = running ? style.green('running') : pid === null ? 'stopped' : style.red('died')
    return [address, pid === null ? '-' : String(pid), state, log]
  })
  const columns = [
    { title: 'ADDRESS' },
    { title: 'PID', align: 'right' },
    { title: 'PROCESS' },
    { title: 'LOG' },
  ] as const
  return renderTable(columns, rows, style)
}

async function askMembers(
  processes: readonly ProcessStatus[],
  secretFile: string | undefined,
  io: Io,
): Promise<{ status?: NodeStatus; error?: unknown }> {
  const contactPoints = processes.filter((each) => each.running).map((each) => each.address)
  if (contactPoints.length === 0) return {}
  // Loaded lazily: the client is not needed when no node is running.
  const { openClient } = require('../connect') as typeof import('../connect')
  const secret = readSecret(secretFile, io.environment)
  const { client } = openClient({
    contactPoints,
    secret,
    consistency: undefined,
    timeoutMs: ASK_TIMEOUT_MS,
  })
  try {
    return { status: await client.status(undefined, { timeoutMs: ASK_TIMEOUT_MS }) }
  } catch (error) {
    return { error }
  } finally {
    await client.disconnect()
  }
}

function print(io: Io, text: string): void {
  io.output.write(`${text}\n`)
}
