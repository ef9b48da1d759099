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
 * Orders the nodes that contend for keys in a home of several datacenters. There, any later prepare
 * undoes a round for a whole long round trip, and a transaction needs several rounds in a row. Its
 * unlocks are refused too, so its locks stay, and the rounds of their waiters refuse further ones.
 *
 * The holder of a `ContendedKeyLock` has the *turn* on its keys. "Lock" alone means the lock of a
 * transaction, which is stored in a cell.
 *
 * 1. A key is contended for `CONTENDED_MS` after a conflict, or after a wait for its turn.
 * 2. A node asks for a turn before a transaction's attempt on such keys, and before any other round
 *    on one. The first live node of the home gives turns in the order of the requests.
 * 3. The node ends its turn after the attempt or the round. Rounds that unlock never wait for a
 *    turn, because the node that has the turn may be waiting for them.
 * 4. An attempt that finds further contended keys begins again, with one turn for all its keys.
 *
 * An attempt that began before the first conflict has no turn. Its locks fail instead of waiting
 * for one, and it begins again as in 4. Otherwise it would hold one lock while it waits behind a
 * node that needs that lock. To let such attempts lock without turns made first collisions take
 * about twice as long.
 *
 * This cannot affect safety: a turn only delays rounds, and no replica knows of it. If two nodes
 * give turns, or none can be reached, rounds collide and back off as they do without turns.
 *
 * Rejected: a longer backoff, which also delays the unlocks. To forward everything to the leader:
 * many transactions are functions of their node, and cannot travel.
 */

const CONTENDED_MS = 10_000
/** At most this many keys are known as contended. */
const CONTENDED_MAX = 4_096
/** A turn covers at most this many keys, which bounds the message and the queue's memory. */
const KEYS_MAX = 64
/** A turn lasts at most as long as other nodes wait for a transaction's lock. */
const HOLD_TRIPS = 16
const HOLD_MS_MIN = 1_000
/** The limit for a wait and for a turn. */
const TIME_MS_MAX = 60_000
/** The time for a call's way there and back. */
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
  /** Returns the node that gives the turns for these keys. Undefined if it is this one. */
  readonly giverFor: (keys: readonly Buffer[]) => PeerLink | undefined
  readonly isLive: (nodeId: string) => boolean
  readonly newId: () => string
  readonly tripMs: () => number
  readonly calls: Pick<PeerCalls, 'call'>
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
}

/** A request of this node for a turn. */
export interface ContendedKeyLock {
  /** Resolves to whether the caller may go on. False: other nodes had the keys all the time. */
  readonly begun: Promise<boolean>
  /** Ends the turn, or withdraws the request. It must be called once in either case. */
  end(): void
}

/** See the top of this file. */
export class ContendedKeyLocks {
  private readonly queue: ContendedLockQueue
  /** Until when each key is contended, by its hash. The oldest is first. */
  private readonly untilMs = new Map<number, number>()

  constructor(private readonly parts: ContendedKeyLocksParts) {
    this.queue = new ContendedLockQueue(parts.timers)
  }

  /** Serves another node's call. @returns undefined if the method is not about turns. */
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
    // The home may have shrunk, and waits for turns would keep its keys contended.
    return (this.untilMs.get(hashOf(key)) ?? 0) > time.nowMs && isWide(key)
  }

  /** Asks for a turn on the keys that are contended. @returns undefined if none is. */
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
    // Without this, all nodes that waited for a lost giver would begin together, and collide.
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
