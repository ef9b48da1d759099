import type { Timers } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import { PeerInterface } from '../../cluster/topology/peer-interface'
import { type TurnPeer, TurnQueue } from './turn-queue'

/**
 * Orders the nodes that contend for keys in a home of several datacenters. There, any later prepare
 * undoes a round for a whole long round trip, and a transaction needs several rounds in a row. Its
 * unlocks are refused too, so its locks stay, and the rounds of their waiters refuse further ones.
 *
 * 1. A key is contended for `CONTENDED_MS` after a conflict, or after a wait for its turn.
 * 2. A node asks for a turn before a transaction's attempt on such keys, and before any other round
 *    on one. The first live node of the home gives turns in the order of the requests.
 * 3. The node ends its turn after the attempt or the round. Rounds that unlock never wait for a
 *    turn, because the node that has the turn may be waiting for them.
 *
 * This cannot affect safety: a turn only delays rounds, and no replica knows of it. If two nodes
 * give turns, or none answers, rounds collide and back off as they do without turns.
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

const TURN_PEERS = new PeerInterface<TurnPeer>({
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

export interface TurnsParts {
  readonly isWide: (key: Buffer) => boolean
  /** Returns the node that gives the turns for these keys. Undefined if it is this one. */
  readonly giverFor: (keys: readonly Buffer[]) => PeerLink | undefined
  readonly newId: () => string
  readonly tripMs: () => number
  readonly calls: Pick<PeerCalls, 'call'>
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
}

/** A request of this node for a turn. */
export interface Turn {
  /** Resolves to whether the caller may go on. False: other nodes had the keys all the time. */
  readonly begun: Promise<boolean>
  /** Ends the turn, or withdraws the request. It must be called once in either case. */
  end(): void
}

/** See the top of this file. */
export class Turns {
  private readonly queue: TurnQueue
  /** Until when each key is contended, by its hash. The oldest is first. */
  private readonly untilMs = new Map<number, number>()

  constructor(private readonly parts: TurnsParts) {
    this.queue = new TurnQueue(parts.timers)
  }

  /** Serves another node's call. @returns undefined if the method is not about turns. */
  answer(method: string, params: unknown): Promise<unknown> | undefined {
    return TURN_PEERS.answer(this.queue, method, params)
  }

  close(): void {
    this.queue.close()
  }

  noteContended(key: Buffer): void {
    if (this.parts.isWide(key)) this.note(hashOf(key))
  }

  isContended(key: Buffer): boolean {
    if (this.untilMs.size === 0) return false
    return (this.untilMs.get(hashOf(key)) ?? 0) > this.parts.time.nowMs
  }

  /** Asks for a turn on the keys that are contended. @returns undefined if none is. */
  ask(keys: Iterable<Buffer>, waitMs: number): Turn | undefined {
    const { giverFor, newId, tripMs, calls, time } = this.parts
    const all = [...keys].filter((key) => this.isContended(key))
    if (all.length === 0) return undefined
    const contended = all.sort(Buffer.compare).slice(0, KEYS_MAX)
    const link = giverFor(contended)
    const giver = link === undefined ? this.queue : TURN_PEERS.remote(calls, link)
    const call = {
      id: newId(),
      hashes: contended.map(hashOf),
      waitMs: Math.min(TIME_MS_MAX, Math.max(1, waitMs)),
      holdMs: Math.max(HOLD_MS_MIN, HOLD_TRIPS * tripMs()),
    }
    time.refresh()
    const begun = giver.take(call).then(
      (answer) => {
        if (answer !== 'free') for (const hash of call.hashes) this.note(hash)
        return answer !== 'busy'
      },
      () => true,
    )
    return { begun, end: () => void giver.end({ id: call.id }).catch(() => {}) }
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
