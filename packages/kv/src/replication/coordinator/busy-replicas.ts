import { jitteredBackoffMs } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { Coordination } from './coordination'
import type { MutationOperation, WriteOperation } from './operation'
import type { RemoteWrites } from './remote-writes'

/** The shortest pause before a retry. A busy store frees space within a few milliseconds. */
const PAUSE_MIN_MS = 10
/** The longest pause. After a longer one, newer writes would have taken the freed space. */
const PAUSE_MAX_MS = 80

type Write = WriteOperation | MutationOperation

/**
 * Retries writes and mutations on busy replicas. A replica is busy if there was no space for the
 * write in its store or on the link to it. All coordinators, atomic operations, hints and repair
 * share that space, so limiting one node's requests cannot prevent busy replicas.
 *
 * A retried cell keeps its stamp, and is sent only before its deadline. So a retry is safe: to a
 * replica it looks like a first copy that the network has delayed.
 *
 * Rejected: a queue at the replica. A queue needs the memory that the replica lacks, while the
 * coordinator holds the cell anyway.
 */
export class BusyReplicas {
  constructor(
    private readonly shared: Coordination,
    private readonly remote: RemoteWrites,
  ) {}

  /**
   * Schedules a retry after a pause, if answers from the busy replicas could still complete the
   * write's consistency level in time.
   * @returns whether the write goes on waiting.
   */
  awaits(write: Write): boolean {
    const { core, deadlineMs } = write
    if (core.isOutdated || !core.mayReachLater) return false
    if (core.isPaused) return true
    const { time, random } = this.shared.ports
    const pauseMs = jitteredBackoffMs(core.pauses, PAUSE_MIN_MS, PAUSE_MAX_MS, random.unit())
    if (time.nowMs + 2 * pauseMs + write.distanceMs >= deadlineMs) {
      // No time is left for a retry. Go on waiting only if no replica holds the write so far: the
      // pending answers may then prove that the write was not applied.
      return core.holding === 0 && core.pending !== 0
    }
    core.pause()
    this.remote.watch(write, time.nowMs + pauseMs)
    return true
  }

  /**
   * Ends the pause, and resends the write to busy replicas in other datacenters.
   * @returns the busy replicas of this datacenter, as a bit mask. The caller resends to those.
   */
  resume(write: Write): number {
    invariant(!write.acknowledged, 'an acknowledged write leaves hints instead')
    const { core, remote, deadlineMs } = write
    const busy = core.resume()
    // The deadline may have passed, if the process was suspended during the pause.
    const replicas = this.shared.ports.time.nowMs < deadlineMs ? busy : 0
    if ((replicas & remote) !== 0) this.remote.sendAgain(write, replicas & remote)
    this.remote.watch(write, deadlineMs)
    return replicas & ~remote
  }
}
