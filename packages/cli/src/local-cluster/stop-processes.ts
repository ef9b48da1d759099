import { setTimeout as pause } from 'node:timers/promises'
import { askToStop, isRunning, killProcess, type ProcessIdentity } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { type NodeState, readState, writeState } from './state-file'

/** How long a node may take to close cleanly before it is killed. */
const STOP_GRACE_MS = 10_000
/** The wait after SIGKILL. A process that is blocked on the disk does not exit immediately. */
const KILL_GRACE_MS = 5_000
const POLL_EVERY_MS = 20

/**
 * Asks processes to exit, kills those that still run after `graceMs`, and waits for them.
 *
 * @param warn Called with the processes that are about to be killed.
 * @returns the processes that have survived even the kill.
 */
export async function stopProcesses(
  identities: readonly ProcessIdentity[],
  warn: (stubborn: readonly ProcessIdentity[]) => void,
  graceMs = STOP_GRACE_MS,
): Promise<readonly ProcessIdentity[]> {
  const asked = new Set<ProcessIdentity>()
  const stubborn = await waitForEnd(identities, graceMs, (identity) => {
    if (!asked.has(identity) && askToStop(identity)) asked.add(identity)
  })
  if (stubborn.length === 0) return []
  warn(stubborn)
  for (const identity of stubborn) killProcess(identity)
  return waitForEnd(stubborn, KILL_GRACE_MS)
}

/** Polls until the processes have ended or `limitMs` is over. @returns those that still run. */
async function waitForEnd(
  identities: readonly ProcessIdentity[],
  limitMs: number,
  onStillRunning: (identity: ProcessIdentity) => void = () => {},
): Promise<readonly ProcessIdentity[]> {
  const deadlineMs = performance.now() + limitMs
  let left = identities.filter(isRunning)
  while (left.length > 0) {
    for (const identity of left) onStillRunning(identity)
    await pause(POLL_EVERY_MS)
    left = left.filter(isRunning)
    if (performance.now() >= deadlineMs) break
  }
  return left
}

export function isNodeRunning(node: NodeState): boolean {
  return node.process !== null && isRunning(node.process)
}

/**
 * Stops all nodes named in the state file of `directory` or in `also`, and updates that file.
 *
 * @returns the number of nodes that were running.
 * @throws CassioError CASSIO_INTERNAL when a process survives even SIGKILL.
 */
export async function stopCluster(
  directory: string,
  say: (line: string) => void,
  also: readonly ProcessIdentity[] = [],
): Promise<number> {
  const state = readState(directory)
  const recorded = state?.nodes.flatMap((node) => (node.process === null ? [] : [node.process]))
  const running = uniqueByPid([...(recorded ?? []), ...also]).filter(isRunning)
  const left = await stopProcesses(running, (stubborn) => {
    const pids = stubborn.map(({ pid }) => pid).join(', ')
    say(`warning: killing nodes that do not stop: pid ${pids}`)
  })
  if (left.length > 0) {
    const pids = left.map(({ pid }) => pid).join(', ')
    throw new CassioError('CASSIO_INTERNAL', `pid ${pids} cannot be stopped`)
  }
  // Read the file again, because another command may have started nodes during the wait.
  const latest = readState(directory)
  if (latest !== undefined) {
    const nodes = latest.nodes.map((node) =>
      isNodeRunning(node) ? node : { ...node, process: null },
    )
    writeState(directory, { ...latest, nodes })
  }
  return running.length
}

function uniqueByPid(identities: readonly ProcessIdentity[]): ProcessIdentity[] {
  return [...new Map(identities.map((each) => [each.pid, each])).values()]
}
