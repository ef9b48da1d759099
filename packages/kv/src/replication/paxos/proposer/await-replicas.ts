import { backoffMs, sleep, type Timers, within } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { askReplica, Step, StepKind } from '../steps/step'
import type { AcceptorSet } from './acceptor-set'
import { askQuorum } from './phase'

/** The pause between two polls begins at the first value, and doubles up to the second. */
const REST_MS_MIN = 2
const REST_MS_MAX = 64

export interface AwaitReplicasParts {
  /** Returns the key's current replicas, with the quorum to wait for. @throws CassioError. */
  readonly acceptors: () => AcceptorSet
  /** Records for each replica that was asked whether it has had such a cell. */
  readonly confirmed?: Map<string, boolean> | undefined
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly isClosed: () => boolean
}

/**
 * Polls until the required replicas have a cell that is new enough. A Paxos round sends its cell to
 * all replicas but waits only for a majority, which is too few for a write at ALL.
 *
 * The round does not wait for more replicas itself: a slow one would delay all work on the key.
 *
 * @returns false if too few replicas have the cell at the deadline, or when the node stops.
 */
export async function awaitReplicas(
  key: Buffer,
  isNewEnough: (cell: Buffer | undefined) => boolean,
  deadlineMs: number,
  parts: AwaitReplicasParts,
): Promise<boolean> {
  const { timers, time } = parts
  const leftMs = () => deadlineMs - time.refresh()
  for (let polls = 0; leftMs() > 0; polls += 1) {
    if (parts.isClosed()) return false
    const poll = haveEnough(key, isNewEnough, deadlineMs, parts).catch(() => false)
    if (await within(timers, Math.max(0, leftMs()), poll)) return true
    const restMs = backoffMs(polls, REST_MS_MIN, REST_MS_MAX)
    await sleep(timers, Math.max(0, Math.min(restMs, leftMs())))
  }
  return false
}

async function haveEnough(
  key: Buffer,
  isNewEnough: (cell: Buffer | undefined) => boolean,
  deadlineMs: number,
  parts: AwaitReplicasParts,
) {
  const acceptors = parts.acceptors()
  const look = new Step(StepKind.look, acceptors.epoch, acceptors.partition, key)
  look.deadlineMs = deadlineMs
  const { isReached } = await askQuorum(acceptors, async (replica) => {
    if (parts.confirmed?.has(replica.name) === false) parts.confirmed.set(replica.name, false)
    const { cell } = await askReplica(replica, look)
    if (!isNewEnough(cell)) throw new CassioError('CASSIO_FAILED', 'the replica has an older cell')
    parts.confirmed?.set(replica.name, true)
  })
  return isReached
}
