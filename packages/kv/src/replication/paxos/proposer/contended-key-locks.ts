import type { Timers } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { PeerLink } from '../../../base/transport/peer-link'
import { PeerInterface } from '../../../cluster/topology/peer-interface'
import {
  type ContendedLockAnswer,
  type ContendedLockPeer,
  ContendedLockQueue,
} from './contended-lock-queue'

/**
 * Advisory locks for contended keys whose Paxos replicas span several datacenters. There a round
 * takes long, and any later prepare during that time makes it fail. This hits transactions hardest,
 * because they need several rounds in a row. Even the rounds that unlock a transaction's keys fail.
 * So its locks stay, and the operations that wait for these locks make further rounds fail.
 *
 * An *advisory lock* (`ContendedKeyLock`) exists only in the memory of the node that grants it. It
 * is not a transaction's lock, which is stored in a cell.
 *
 * 1. A key is contended for `CONTENDED_MS` after a conflict, or after a wait for its advisory lock.
 * 2. A node takes an advisory lock before a transaction's attempt on such keys, and before any
 *    other round on such a key. The first live node of the key's home datacenters (those that run
 *    Paxos) grants the advisory locks, in order of arrival.
 * 3. The node releases the advisory lock after the attempt or the round. Rounds that unlock a
 *    transaction's keys take no advisory lock, because its holder may be waiting for those rounds.
 * 4. An attempt that finds further contended keys starts again, with one advisory lock for all.
 *
 * An attempt that began before the first conflict has no advisory lock. It does not wait for one,
 * but fails and starts again as in step 4. Otherwise it would keep a key locked while it waits
 * behind a node that needs that key.
 *
 * None of this affects safety: an advisory lock only delays rounds, and no replica knows of it. If
 * two nodes grant advisory locks, or no granting node can be reached, rounds collide and back off
 * as usual.
 *
 * Rejected:
 * - Letting an attempt that has no advisory lock go on. The first collision on a key then took
 *   about twice as long.
 * - A longer backoff. It also delays the unlocks.
 * - Forwarding everything to one node. Many transactions are closures, which cannot be sent.
 */

const CONTENDED_MS = 10_000
/** At most this many keys are known as contended. */
const CONTENDED_MAX = 4_096
/** Limits the keys of an advisory lock, which bounds the message and the queue's memory. */
const KEYS_MAX = 64
/** An advisory lock expires after this many round trips, like a wait for a transaction's lock. */
const HOLD_TRIPS = 16
const HOLD_MS_MIN = 1_000
/** Limits how long an advisory lock is awaited, and how long it is held. */
const TIME_MS_MAX = 60_000
/** The time allowed for a call's round trip. */
const ANSWER_MS = 1_000

const isId = (id: unknown) => typeof id === 'string' && id.length <= 64
const isTime = (ms: unknown) => typeof ms === 'number' && ms >= 0 && ms <= TIME_MS_MAX

const LOCK_PEERS = new PeerInterface<ContendedLockPeer>({
  take: {
    method: 'serial-turn',
    timeoutMs: ({ waitMs }) => waitMs + ANSWER_MS,
    isCall: ({ id, hashes, waitMs, holdMs }) =>
      isId(id) &&
      Array.isArray(hashes) &&
      hashes.length <= KEYS_MAX &&
      hashes.every(Number.isInteger) &&
      isTime(waitMs) &&
      isTime(holdMs),
  },
  end: { method: 'serial-turn-end', timeoutMs: ANSWER_MS, isCall: ({ id }) => isId(id) },
})

export interface ContendedKeyLocksParts {
  readonly isWide: (key: Buffer) => boolean
  /** Returns the node that grants the lock for these keys. Undefined if it is this node. */
  readonly giverFor: (keys: readonly Buffer[]) => PeerLink | undefined
  readonly isLive: (nodeId: string) => boolean
  readonly newId: () => string
  readonly tripMs: () => number
  readonly calls: Pick<PeerCalls, 'call'>
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
}

/** A request of this node for an advisory lock. */
export interface ContendedKeyLock {
  /** Resolves to true when the caller may go on; to false if the lock was not granted in time. */
  readonly begun: Promise<boolean>
  /** Releases the lock, or withdraws the request. It must be called once in either case. */
  end(): void
}

export class ContendedKeyLocks {
  private readonly queue: ContendedLockQueue
  /** Until when each key is contended, by its hash. The oldest is first. */
  private readonly untilMs = new Map<number, number>()

  constructor(private readonly parts: ContendedKeyLocksParts) {
    this.queue = new ContendedLockQueue(parts.timers)
  }

  /** Serves another node's call. @returns undefined if the method is not about advisory locks. */
  answer(from: string, method: string, params: unknown): Promise<unknown> | undefined {
    if (!LOCK_PEERS.has(method)) return undefined
    const own: ContendedLockPeer = {
      take: (call) => this.queue.take(call, () => !this.parts.isLive(from)),
      end: (call) => this.queue.end(call),
    }
    return LOCK_PEERS.answer(own, method, params)
  }

  close(): void {
    this.queue.close()
  }

  noteContended(key: Buffer): void {
    if (this.parts.isWide(key)) this.note(hashOf(key))
  }

  isContended(key: Buffer): boolean {
    if (this.untilMs.size === 0) return false
    const { time, isWide } = this.parts
    // Check again that the home has several datacenters. If it has shrunk to one, advisory locks
    // are needless, but each wait for one would mark the key as contended anew.
    return (this.untilMs.get(hashOf(key)) ?? 0) > time.nowMs && isWide(key)
  }

  /** Asks for an advisory lock on the keys that are contended. @returns undefined if none is. */
  ask(keys: Iterable<Buffer>, waitMs: number): ContendedKeyLock | undefined {
    const { giverFor, newId, tripMs, calls, time } = this.parts
    const all = [...keys].filter((key) => this.isContended(key))
    if (all.length === 0) return undefined
    const contended = all.sort(Buffer.compare).slice(0, KEYS_MAX)
    const id = newId()
    const hashes = contended.map(hashOf)
    const holdMs = Math.max(HOLD_MS_MIN, HOLD_TRIPS * tripMs())
    const untilMs = time.refresh() + waitMs
    let link = giverFor(contended)
    let isEnded = false
    const giver = () => (link === undefined ? this.queue : LOCK_PEERS.remote(calls, link))
    const take = () => {
      const leftMs = Math.min(TIME_MS_MAX, Math.max(1, untilMs - time.nowMs))
      return giver().take({ id, hashes, waitMs: leftMs, holdMs })
    }
    // If the node that grants the lock is lost, ask its successor. Otherwise all nodes that waited
    // would begin together, and collide.
    const takeFromNext = (error: Error) => {
      const next = giverFor(contended)
      if (isEnded || next === link || time.refresh() >= untilMs) throw error
      link = next
      return take()
    }
    const onAnswer = (answer: ContendedLockAnswer) => {
      if (answer !== 'free') for (const hash of hashes) this.note(hash)
      return answer !== 'busy'
    }
    const end = () => {
      isEnded = true
      const ended = giver().end({ id })
      ended.catch(() => {})
    }
    const answer = take().catch(takeFromNext)
    return { begun: answer.then(onAnswer, () => true), end }
  }

  private note(hash: number): void {
    const { nowMs } = this.parts.time
    this.untilMs.delete(hash)
    for (const [oldest, untilMs] of this.untilMs) {
      if (untilMs > nowMs && this.untilMs.size < CONTENDED_MAX) break
      this.untilMs.delete(oldest)
    }
    this.untilMs.set(hash, nowMs + CONTENDED_MS)
  }
}

function hashOf(key: Buffer): number {
  return keyHash(key, 0, key.length)
}
