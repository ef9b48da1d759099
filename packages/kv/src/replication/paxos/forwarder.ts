import { type Ports, sleep, within } from '@cassiopeia/env'
import {
  asUnknown,
  CassioError,
  errorOfRepeat,
  isHomeIn,
  isUnanswered,
  mayHaveApplied,
  type Scheme,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../base/clock/stamper'
import { usesShortcut } from '../../base/common/shortcuts'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { Home, HomeRequest, HomeScope } from './home/home'
import { type CarriedCells, changedIn, type ForwardedMethod } from './home/home-call'
import { isLateAndUndone } from './proposer/round-work'

/** A client's call that another node may carry out. */
export interface ForwardedCall {
  readonly method: ForwardedMethod | 'lease-at-home'
  readonly params: object
  readonly homeRequest: HomeRequest<unknown>
  /** Roughly the size of the values in `params`. */
  readonly bytes: number
  /** Set if the call comes from outside the key's home (the datacenters that run Paxos). */
  readonly carried?: CarriedCells
  readonly isRead?: boolean
  /** The call is a plain write. */
  readonly isPlain?: boolean
  /**
   * The caller tries again elsewhere after the deadline, as the SDK does. So the other node gets all
   * the time (but see `SHORT_CALL_MS`). Otherwise it gets half, and this node needs the rest if the
   * other one is lost.
   */
  readonly isOneAttempt?: boolean
  /** The caller can find out the outcome (`receipts.ts`), so it does not wait for a lost node. */
  readonly hasReceipt?: boolean
}

/** What has become of a forwarded call. */
export type Outcome =
  | { readonly is: 'done'; readonly answer: unknown }
  | {
      readonly is: 'not-done' | 'unknown'
      readonly error: CassioError
      /** Whether this node may now run the call itself, with a chance to succeed. */
      readonly mayRunHere: boolean
    }

/** The other node has changed nothing, so this node may run the call itself. */
export class NotForwarded extends Error {
  /**
   * @param restartsTime The other node was lost, and the call gets its whole time limit again. With
   *   only the rest, it could time out during its commit, and end as unknown after all.
   */
  constructor(readonly restartsTime = false) {
    super()
  }
}

export interface ForwarderParts {
  readonly view: () => ClusterView | undefined
  readonly home: () => Home | undefined
  readonly partitionOf: (key: Buffer) => number
  readonly hasLeaders: boolean
  readonly isContended: (key: Buffer) => boolean
  readonly stamper: Pick<Stamper, 'servingRefusal' | 'hasWrongClock'>
  readonly calls: Pick<PeerCalls, 'call'>
  readonly time: Pick<LoopTime, 'nowMs' | 'refresh'>
  readonly ports: Pick<Ports, 'timers' | 'random' | 'tuning'>
}

/** Extra time to wait before a retry, because the other node's timers may fire late. */
const GRACE_MS = 20
/** A call with less time left than this is not retried at the node that it was forwarded to. */
const ASKED_MS_MIN = 100
/** The SDK gives an atomic write less time than this only if it can hardly make another attempt. */
const SHORT_CALL_MS = 500
/** With several home datacenters, a change of leaders costs more than a lag below this. */
const WIDE_LAG_MS_MAX = 500
/** A read is not forwarded for longer than this, since the leader may hang. */
const FORWARDED_READ_MS = 200
/** A call with a receipt is given up if it is overdue, and its node has been silent this long. */
const SILENT_MS = 500
/** Across datacenters, such a call is overdue only after the round trips of two commits. */
const OVERDUE_TRIPS = 16

/**
 * Forwards a client's call to another node, so that the Paxos rounds of several nodes do not
 * collide, and do not cross datacenters. That node is usually the key's leader: its first live
 * replica in the home (the datacenters that run Paxos). The leader is not elected. It is only an
 * optimisation: any node may coordinate.
 *
 * Some calls have a name, which is a unique token that stays the same in each attempt. Three rules
 * hold once the outcome of an attempt is unknown:
 *
 * 1. Transactions and Redis commands have no name, so they are never run again, unless a receipt
 *    shows that they have not taken effect (`receipts.ts`).
 * 2. Atomic calls and the calls of leases have a name, by which a retry finds the earlier attempt
 *    in the key's record of recent operations. The retry waits until the first attempt's time limit
 *    has passed. Otherwise the first attempt could run late, when the record no longer lists the
 *    retry, and apply the change a second time.
 * 3. If the retry fails too, the outcome stays unknown.
 */
export class Forwarder {
  /** The number of atomic calls that wait for their leader. */
  inFlight = 0
  private readonly passesOn: boolean

  constructor(private readonly parts: ForwarderParts) {
    this.passesOn = usesShortcut(parts.ports, 'transactions.pass-on')
  }

  /**
   * Chooses the node for a call, and asks that node. The promise never rejects.
   * @returns undefined if this node should carry the call out. Nothing was sent then.
   */
  forward(call: ForwardedCall): Promise<Outcome> | undefined {
    const { method, params, homeRequest, bytes, carried } = call
    if (method === 'lease-at-home') {
      const replica = this.homeReplicaOf(homeRequest.keys[0]!)
      return replica && this.askNamed(replica, call)
    }
    if (method === 'serial') {
      const leader = this.leaderOf(homeRequest.keys[0]!)
      // With `carried`, the call goes through `Home.send`, which has its own limit on bytes.
      const fits = carried !== undefined || bytes === 0 || leader?.hasBudgetFor(bytes) === true
      if (leader === undefined || !fits) return undefined
      // A plain write is retried soon after its leader has hung, before gossip notices that.
      const isRetry = call.isPlain === true && (params as { isRepeat?: boolean }).isRepeat === true
      const silentMs = this.parts.time.nowMs - (leader.link?.lastReceivedMs ?? 0)
      return isRetry && silentMs > ASKED_MS_MIN ? undefined : this.askLeader(leader, call)
    }
    const leader = this.parts.home()?.leaderFor(homeRequest.keys)
    const node = this.passesOn ? (leader ?? this.meetingNodeFor(homeRequest)) : undefined
    if (node === undefined) return undefined
    if (!node.hasBudgetFor(bytes) || this.leftMs(call) < 1) return undefined
    return this.askOnce(node, call, leader !== undefined)
  }

  /** Like `forward`, for a `serial` call that only reads. This node may run it after any failure. */
  forwardRead(key: Buffer, params: object, deadlineMs: number): Promise<Outcome> | undefined {
    const { nowMs } = this.parts.time
    const untilMs = nowMs + Math.min(FORWARDED_READ_MS, (deadlineMs - nowMs) / 2)
    const homeRequest = { keys: [key], deadlineMs: untilMs }
    const terms = { bytes: 0, isRead: true, isOneAttempt: true }
    return this.forward({ method: 'serial', params, homeRequest, ...terms })
  }

  /**
   * Runs a call that has a name: on another node if possible, and otherwise on this node.
   * @param runHere Its `isRepeat` is true if the other node may have carried the call out.
   */
  runNamed<Answer>(
    call: ForwardedCall,
    runHere: (isRepeat: boolean) => Promise<Answer>,
  ): Promise<Answer> {
    const forwarded = this.forward(call)?.then((outcome) => {
      if (outcome.is === 'done') return outcome.answer as Answer
      const { error } = outcome
      if (!outcome.mayRunHere) throw error
      return runHere(true).catch((again) => {
        // A lease's call checks its session before it looks for the earlier attempt. So the retry's
        // error does not show that the earlier attempt has failed.
        if (call.method === 'lease-at-home' && outcome.is === 'unknown') throw asUnknown(again)
        throw call.isRead === true ? again : errorOfRepeat(again)
      })
    })
    return forwarded ?? runHere(false)
  }

  /**
   * Forwards a transaction or Redis commands.
   * @returns undefined if this node should run the call. The promise rejects with `NotForwarded` if
   * nothing was changed, and otherwise with an error whose outcome is unknown.
   */
  runOnce(call: ForwardedCall): Promise<unknown> | undefined {
    return this.forward(call)?.then((outcome) => {
      if (outcome.is === 'done') return outcome.answer
      throw outcome.is === 'not-done' ? new NotForwarded() : outcome.error
    })
  }

  /**
   * Returns the key's leader, which should coordinate its atomic operations. Usually all nodes
   * choose the same one, so that no rounds conflict. Slow replicas are passed over.
   * @returns undefined if this node should coordinate them.
   */
  leaderOf(key: Buffer): PeerLink | undefined {
    const { view } = this
    if (view === undefined || !this.parts.hasLeaders) return undefined
    const { holders, scheme } = view.rowOf(this.parts.partitionOf(key))
    const serves = (seat: number) =>
      isHomeIn(scheme, view.datacenterOf(seat)) &&
      view.isLive(seat) &&
      this.hasRightClock(view.peers[seat])
    const isQuick = (seat: number) => !this.isPassedOver(view, seat, scheme, key)
    const seat = holders.find((each) => serves(each) && isQuick(each)) ?? holders.find(serves)
    const leader = view.peers[seat ?? view.ownIndex]
    return leader?.isUsable === true ? leader : undefined
  }

  /**
   * Returns the one node to which all nodes send their changes of contended keys. That is the first
   * live node in the home of the lowest key in `scope`. Returns undefined if it is this node.
   */
  meetingNodeFor(scope: HomeScope): PeerLink | undefined {
    const { view } = this
    if (view === undefined) return undefined
    const scheme = this.parts.home()?.schemeOf(scope)
    const first = view.peers.findIndex(
      (peer, seat) =>
        isHomeIn(scheme, view.datacenterOf(seat)) &&
        !this.isPassedOver(view, seat, scheme) &&
        (seat === view.ownIndex ||
          (view.isLive(seat) && peer?.nodeId !== undefined && this.hasRightClock(peer))),
    )
    return first < 0 || first === view.ownIndex ? undefined : view.peers[first]
  }

  /**
   * Whether a node is too slow to lead. Nodes may differ on that, and their rounds then conflict. So
   * for a contended key only lag and silence count, which all nodes see alike.
   * @param key Undefined stands for contended keys.
   */
  private isPassedOver(view: ClusterView, seat: number, scheme?: Scheme, key?: Buffer): boolean {
    if (!view.isSlow(seat)) return false
    const peer = view.peers[seat]
    const isWide = scheme !== undefined && scheme.filter(({ isHome }) => isHome).length > 1
    if (isWide) return (peer?.delay ?? view.own).excessLagMs >= WIDE_LAG_MS_MAX
    if (view.isLagging(seat) || peer!.answerMs >= peer!.delay.usualMs + ASKED_MS_MIN) return true
    return key !== undefined && !this.parts.isContended(key)
  }

  /** Returns any live replica in a key's home. Undefined if this node is in the home itself. */
  private homeReplicaOf(key: Buffer): PeerLink | undefined {
    const { view } = this
    if (view?.hasDatacenters !== true) return undefined
    const { holders, scheme } = view.rowOf(this.parts.partitionOf(key))
    if (isHomeIn(scheme, view.ownDatacenter)) return undefined
    const live = holders.filter(
      (seat) => isHomeIn(scheme, view.datacenterOf(seat)) && view.isLive(seat),
    )
    const seat = live[Math.floor(this.parts.ports.random.unit() * live.length)]
    return seat === undefined ? undefined : view.peers[seat]
  }

  private async askLeader(leader: PeerLink, call: ForwardedCall): Promise<Outcome> {
    this.inFlight += 1
    try {
      return await this.askNamed(leader, call)
    } finally {
      this.inFlight -= 1
    }
  }

  /** Sends a call that has a name. See `ForwardedCall.isOneAttempt` for its time limit. */
  private async askNamed(node: PeerLink, call: ForwardedCall): Promise<Outcome> {
    const { calls, time, ports } = this.parts
    const { method, params, carried, bytes, isOneAttempt = false } = call
    const leftMs = call.homeRequest.deadlineMs - time.nowMs
    const getsAll = isOneAttempt && (leftMs >= SHORT_CALL_MS || call.isPlain || call.isRead)
    const givenMs = Math.max(1, leftMs / 2, getsAll ? leftMs - GRACE_MS : 0)
    const endMs = time.nowMs + givenMs
    try {
      const answer = await (carried === undefined
        ? calls.call(node, method, params, givenMs, GRACE_MS)
        : this.parts.home()!.send(node, { ...carried, method: 'serial', params }, bytes, endMs))
      return { is: 'done', answer }
    } catch (thrown) {
      const error = thrown as CassioError
      // The next attempt need not be a repeat, which fails if the key has forgotten its past.
      if (call.isPlain === true && isLateAndUndone(error)) {
        if (this.leftMs(call) >= ASKED_MS_MIN) return this.askNamed(node, call)
        return { is: 'not-done', error, mayRunHere: false }
      }
      const isLost = isUnanswered(error.code) && !error.isFinal
      if (isLost && call.isRead !== true) {
        await sleep(ports.timers, Math.max(0, endMs + GRACE_MS - time.refresh()))
        if (this.leftMs(call) < GRACE_MS) {
          const late = new CassioError('CASSIO_TIMEOUT', error.message, { applied: 'unknown' })
          return { is: 'unknown', error: late, mayRunHere: false }
        }
      }
      // CASSIO_STAMP_AHEAD may mean that the other node's clock is wrong. For an atomic call, it
      // may instead mean that the call's name (a stamp) is ahead, so check the node's clock again.
      // If the link was idle, a wrong clock has only come to light with this call's handshake.
      const hasWrongClock =
        error.code === 'CASSIO_STAMP_AHEAD' && (method !== 'serial' || !this.hasRightClock(node))
      const mayRunHere = isLost || hasWrongClock || error.code === 'CASSIO_UNAVAILABLE'
      return call.isRead !== true && mayHaveApplied(error)
        ? { is: 'unknown', error: asUnknown(error), mayRunHere }
        : { is: 'not-done', error, mayRunHere }
    }
  }

  /** Gives a node all of the remaining time, because the call cannot be retried. */
  private async askOnce(node: PeerLink, call: ForwardedCall, isLeader: boolean): Promise<Outcome> {
    const { params, homeRequest, bytes, hasReceipt = false } = call
    const method = call.method as ForwardedMethod
    const home = this.parts.home()
    const send = () => this.parts.calls.call(node, method, params, Math.max(1, this.leftMs(call)))
    try {
      // Even if this node is in the home of all known keys, a script may change other keys.
      const asked =
        home !== undefined && (isLeader || home.isAnyAway(homeRequest))
          ? home.runFromOutside(homeRequest, (carried) =>
              home.send(node, { ...carried, method, params }, bytes, homeRequest.deadlineMs),
            )
          : (home?.run({ ...homeRequest, changedBy: changedIn, mayRunElsewhere: true }, send) ??
            send())
      if (hasReceipt) await this.checkAlive(node, asked)
      return { is: 'done', answer: await asked }
    } catch (thrown) {
      const error = thrown as CassioError
      if (!mayHaveApplied(error)) return { is: 'not-done', error, mayRunHere: true }
      // The other node may still begin the change until the deadline. Wait until then, or the next
      // command of the client's connection could overtake this one.
      if (method === 'resp' && error.code === 'CASSIO_CONNECTION' && !hasReceipt) {
        await sleep(this.parts.ports.timers, Math.max(0, this.leftMs(call)))
      }
      return { is: 'unknown', error: asUnknown(error), mayRunHere: false }
    }
  }

  /** Waits for a node's answer. @throws its error, or CASSIO_TIMEOUT if the node seems to hang. */
  private async checkAlive(node: PeerLink, asked: Promise<unknown>): Promise<void> {
    const { ports, time } = this.parts
    const tripMs = this.parts.home()?.trips.longestMs(this.parts.view()!) ?? 0
    const answered = asked.then(() => true)
    let waitMs = SILENT_MS + OVERDUE_TRIPS * tripMs
    while ((await within(ports.timers, waitMs, answered)) === undefined) {
      if (time.refresh() - (node.link?.lastReceivedMs ?? 0) >= SILENT_MS + tripMs) {
        throw new CassioError('CASSIO_TIMEOUT', `${node.name}: no answer`, { applied: 'unknown' })
      }
      waitMs = ASKED_MS_MIN
    }
  }

  private leftMs({ homeRequest }: ForwardedCall): number {
    return homeRequest.deadlineMs - this.parts.time.refresh()
  }

  /**
   * The cluster view. It is undefined while this node's clock is wrong, so that nothing is
   * forwarded. The local coordinator then refuses each operation, and knows whether an earlier
   * attempt may have been applied.
   */
  private get view(): ClusterView | undefined {
    return this.parts.stamper.servingRefusal === undefined ? this.parts.view() : undefined
  }

  /** A node whose clock is wrong carries out no operations, not even for other nodes. */
  private hasRightClock(peer: PeerLink | undefined): boolean {
    return peer === undefined || !this.parts.stamper.hasWrongClock(peer.name)
  }
}
