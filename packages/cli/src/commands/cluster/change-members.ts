import { shellWord } from '@cassiopeia/env'
import type { ClusterMember, MembersRequest } from '@cassiopeia/protocol'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { addressOf } from '../../local-cluster/ports'
import { readState } from '../../local-cluster/state-file'
import { isNodeRunning } from '../../local-cluster/stop-processes'
import { askVoters } from '../../members/ask-voters'
import { beginChange } from '../../members/begin-change'
import { followMove } from '../../members/follow-move'
import { renderMoveProgress } from '../../output/members'
import { type Io, say } from '../../process/io'
import { ProgressLine } from '../../process/progress-line'
import type { VerbClient } from '../../verbs/client'
import { openClient } from '../connect'
import { connectSettings } from './connect-settings'

/** For requests that Ctrl-C must not cut short. A second Ctrl-C still ends the process. */
export const NEVER_ABORTED: AbortSignal = new AbortController().signal

/**
 * Changes the members of a local cluster, and waits until all data is in place. It does not ask for
 * confirmation: local clusters are for trying things out, and every change can be undone.
 *
 * @param onBegun Called once the cluster has accepted the change.
 * @returns the epoch of the map with the change.
 * @throws CassioError
 */
export async function changeMembers(
  plan: ClusterPlan,
  requestFor: (members: readonly ClusterMember[]) => MembersRequest,
  io: Io,
  signal: AbortSignal,
  onBegun: () => void = () => {},
): Promise<number> {
  const { client, connected } = openClient(connectSettings(plan, io))
  const progress = new ProgressLine(io.errors, () => performance.now())
  const sayMoveContinues = () => {
    progress.clear()
    const contact = plan.ports.map(addressOf).join(',')
    say(io, `the move continues; see its progress with: cassio members --contact ${contact}`)
  }
  const endWatch = watchForStop(plan.directory, (line) => {
    progress.clear()
    say(io, line)
  })
  try {
    await connected
    const begun = await begin(client, requestFor(client.clusterMap().members), signal)
    onBegun()
    const { epoch } = begun
    for (const note of begun.plan?.notes ?? []) say(io, note)
    if (signal.aborted) sayMoveContinues()
    signal.addEventListener('abort', sayMoveContinues, { once: true })
    await followMove(client, epoch, { signal }, (move) => progress.show(renderMoveProgress(move)))
    return epoch
  } finally {
    endWatch()
    signal.removeEventListener('abort', sayMoveContinues)
    progress.clear()
    await client.disconnect()
  }
}

const WATCH_EVERY_MS = 1_000

/**
 * Reports once that all nodes have ended. The command keeps waiting, so it outlasts a restart.
 * @returns a function that ends the watch.
 */
export function watchForStop(directory: string, report: (line: string) => void): () => void {
  const timer = setInterval(() => {
    try {
      if (readState(directory)?.nodes.some(isNodeRunning)) return
    } catch {
      // An unreadable state file says nothing about the nodes.
      return
    }
    clearInterval(timer)
    const start = `cassio cluster start --detach --data ${shellWord(directory)}`
    report(`no node runs in ${directory} any more; waiting up to a minute for: ${start}`)
  }, WATCH_EVERY_MS)
  return () => clearInterval(timer)
}

async function begin(client: VerbClient, requested: MembersRequest, signal: AbortSignal) {
  for (;;) {
    const planned = await askVoters(client, { action: 'plan', change: requested }, { signal })
    signal.throwIfAborted()
    // Without the answer, the command could not say whether the change has begun.
    const begun = await beginChange(client, requested, planned, { signal: NEVER_ABORTED })
    if (begun !== undefined) return begun
  }
}
