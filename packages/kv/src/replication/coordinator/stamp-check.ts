import { cellKey } from '@cassiopeia/protocol'
import type { Requester, WriteOperation } from './operation'
import type { ReadCoordinator } from './read-coordinator'

/**
 * While a replica is dead or slow, a write at QUORUM asks a quorum for the key's newest stamp before
 * it takes its own. That costs a round trip and a read on each replica, but no value is sent.
 *
 * Without this check, concurrent writes would end as unknown. If one replica accepts a write and
 * another has a newer version, only the missing replica can tell whether that version was
 * acknowledged before the write began (`write-core.ts`). After the check it cannot have been: the
 * quorum that was asked overlaps that of every earlier write. So a newer version is concurrent, and
 * the write counts as overwritten by it.
 *
 * Rejected: to check only keys that have had a conflict, since their first conflict would fail.
 * Also rejected: a Paxos round for each write, which takes two syncs.
 *
 * @see Attiya, Bar-Noy and Dolev, "Sharing memory robustly in message-passing systems", 1995.
 */

/** A replica is late with this much extra delay. A tied write waits twice as long for it. */
const LATE_MS = 50
/**
 * For `CONFLICT_MS` after any conflict of this node's writes, less delay is enough. Ties then lead to
 * Paxos rounds, and a few rounds with such a replica use up an attempt of the SDK.
 */
const CONTENDED_LATE_MS = 10
const CONFLICT_MS = 2_000
/**
 * Replicas of a busy cluster are often late for a moment, and checks would add to their load. So a
 * replica must have been late for this long, unless it is `LATE_MS` late while writes conflict.
 */
const LASTING_MS = 500
/** While writes conflict, a replica stays late for this long, since a slow disk has quick moments. */
const REMEMBERED_MS = 1_000

/** What writes have seen of a member's delay. */
interface Delay {
  /** Since when it has been at least `CONTENDED_LATE_MS`, and at least `LATE_MS`. */
  slowSinceMs: number
  lateSinceMs: number
  /** When it last was at least `LATE_MS`. */
  lastLateMs: number
}

/** Decides which writes need the check. */
export class LateReplicas {
  /** When a write last met a newer version. */
  conflictMs = Number.NEGATIVE_INFINITY
  /** The members that are late, or have been lately, by their index. */
  private readonly delays = new Map<number, Delay>()

  /** Whether a replica that could break a tie is unlikely to answer in time. */
  needCheck({ view, members, core, startedMs }: WriteOperation): boolean {
    if (!core.isLinearizable || members.length < 3) return false
    const isContended = startedMs - this.conflictMs < CONFLICT_MS
    // If most nodes lag, the cluster is overloaded. Checks add load, so only conflicts justify them.
    const isSpared = !isContended && view.own.peersLagMs >= LATE_MS
    for (let replica = 0; replica < members.length; replica += 1) {
      const member = members[replica]!
      const peer = view.peers[member]
      const lateMs = peer === undefined ? view.own.excessLagMs : peer.delayMs - peer.delay.usualMs
      const isLate = this.isLate(member, lateMs, isContended, startedMs) && !isSpared
      if ((isLate || !view.isLive(member)) && core.counts(replica)) return true
    }
    return false
  }

  private isLate(member: number, lateMs: number, isContended: boolean, nowMs: number): boolean {
    if (lateMs < CONTENDED_LATE_MS && !this.delays.has(member)) return false
    const known = this.delays.get(member) ?? {
      slowSinceMs: nowMs,
      lateSinceMs: nowMs,
      lastLateMs: Number.NEGATIVE_INFINITY,
    }
    this.delays.set(member, known)
    if (lateMs < CONTENDED_LATE_MS) known.slowSinceMs = nowMs
    if (lateMs < LATE_MS) known.lateSinceMs = nowMs
    else {
      known.lateSinceMs = Math.min(known.lateSinceMs, nowMs - lateMs)
      known.lastLateMs = nowMs
    }
    const wasLate = nowMs - known.lastLateMs < REMEMBERED_MS
    if (lateMs < CONTENDED_LATE_MS && !wasLate) this.delays.delete(member)
    if (!isContended) return nowMs - known.lateSinceMs >= LASTING_MS
    return wasLate || nowMs - known.slowSinceMs >= LASTING_MS
  }
}

/**
 * Asks a quorum for the stamps of the write's key, for at most half of the write's time.
 * @param onEnd Gets the newest stamp, or undefined if the check has failed.
 */
export function checkStamps(
  reads: Pick<ReadCoordinator, 'get'>,
  { cell, cellAt, level, startedMs, deadlineMs, partition, hash }: WriteOperation,
  onEnd: (newest: Buffer | undefined) => void,
): void {
  const onFailed = () => onEnd(undefined)
  const requester: Requester = {
    isBackground: true,
    onNewestStamp: onEnd,
    onWritten: onFailed,
    onFound: onFailed,
    onNotFound: onFailed,
    onFailed,
  }
  const key = cellKey(cell, cellAt)
  const untilMs = (startedMs + deadlineMs) / 2
  reads.get(requester, 0, level, untilMs, key, 0, key.length, partition, hash)
}
