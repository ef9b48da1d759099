import { cellSize, invariant, WriteMode } from '@cassiopeia/protocol'
import { remoteReplicasOf, seatsAmong } from '../../cluster/topology/row-levels'
import { backlogOf, chooseReceiver, REMOTE_WRITE_MS, sendThrough } from '../replica/relay-channel'
import { cellBody, mutationBody, type WriteBody } from '../replica/replica-channel'
import type { Coordination } from './coordination'
import { MutationOperation, RemoteRoute, type WriteOperation } from './operation'
import { isIn } from './read-core'

/**
 * While more than this many bytes are queued for another datacenter, a write is sent there only if
 * the write's consistency level needs that datacenter. On a link that is too slow or cut, the write
 * would expire on the way, and be sent again as a hint.
 */
const BACKLOG_BYTES_MAX = 4 * 1024 * 1024
/**
 * A write lingers if it is acknowledged, but some replica has not answered yet. The number and the
 * bytes of lingering writes are limited. Above this share of a limit, a new write skips the
 * datacenters that it does not need. The rest is kept for writes that wait for replicas nearby.
 * Those replicas would otherwise get hints for writes that they are about to confirm.
 */
export const REMOTE_LINGERING_SHARE = 3 / 4
/** A write is resent by another route after this many round trips, plus `hedgeMaxMs`. */
const HEDGE_ROUND_TRIPS = 1.5

type Write = WriteOperation | MutationOperation

/**
 * Sends writes and mutations to other datacenters. Each datacenter gets one copy, which goes to one
 * of its replicas, the receiver. The receiver passes the write on to the other replicas there, and
 * passes their answers back (`WriteRelay`).
 *
 * - If the receiver is lost, or cannot reach a replica, the write is sent again by another route.
 * - If the level needs replicas behind a receiver and they are late, the write is also sent again,
 *   once (a hedge). A receiver that hangs is then no worse than any other replica that hangs.
 * - An acknowledged write waits `REMOTE_WRITE_MS` for replicas in other datacenters, and then
 *   leaves hints.
 *
 * The methods record what has happened in the write's `WriteCore`. The caller takes the next step.
 */
export class RemoteWrites {
  constructor(private readonly shared: Coordination) {}

  /**
   * Begins a send. Replicas that are skipped stay unsent in the core, and so get a hint.
   * @param isCrowded The lingering writes exceed `REMOTE_LINGERING_SHARE`.
   */
  send(write: Write, isCrowded: boolean): void {
    const { view, row, members, quorum, remote, core, partition } = write
    const route = routeOf(write)
    const { nowMs } = this.shared.ports.time
    const live = view.liveAmong(members)
    const needed = quorum.joint.isMet(live & ~remote) ? 0 : quorum.joint.replicas
    route.relayed = 0
    route.untilMs = Math.max(write.deadlineMs, nowMs + REMOTE_WRITE_MS)
    let slowestMs = -1
    for (const all of remoteReplicasOf(view, row).byDatacenter.values()) {
      const replicas = all & live
      if (replicas === 0) continue
      const peer = view.peers[chooseReceiver(seatsAmong(row, replicas), partition)]!
      const isNeeded = (replicas & needed) !== 0
      if (!isNeeded && (isCrowded || backlogOf(peer) > BACKLOG_BYTES_MAX)) continue
      if (!this.dispatch(write, replicas)) continue
      members.forEach((_, replica) => {
        if (isIn(replicas, replica)) core.sent(replica)
      })
      if (isNeeded) slowestMs = Math.max(slowestMs, peer.latencyMs)
    }
    write.distanceMs = Math.max(0, slowestMs)
    const delayMs = slowestMs * HEDGE_ROUND_TRIPS + this.shared.options.hedgeMaxMs
    route.hedgeMs = slowestMs < 0 ? Number.POSITIVE_INFINITY : nowMs + delayMs
    if (route.hedgeMs < write.deadlineMs) this.shared.watch(write, route.hedgeMs)
  }

  /** Sends a write to replicas that have refused it for lack of space. */
  sendAgain(write: Write, replicas: number): void {
    const { view, row, members, core } = write
    const live = replicas & view.liveAmong(members)
    for (const all of remoteReplicasOf(view, row).byDatacenter.values()) {
      if ((all & live) === 0 || !this.dispatch(write, all & live)) continue
      members.forEach((_, replica) => {
        if (isIn(all & live, replica)) core.sent(replica)
      })
    }
  }

  /** Schedules `onDue` for an unacknowledged write: at `dueMs`, or earlier for its hedge. */
  watch(write: Write, dueMs: number): void {
    const hasHedge = (write.core.pending & write.remote) !== 0
    this.shared.watch(write, hasHedge ? Math.min(dueMs, routeOf(write).hedgeMs) : dueMs)
  }

  /** If the hedge is due, resends the write, bypassing the receivers, and returns true. */
  hedge(write: Write): boolean {
    if ((write.core.pending & write.remote) === 0) return false
    const { view, row, quorum, core } = write
    const route = routeOf(write)
    if (this.shared.ports.time.nowMs < route.hedgeMs) return false
    route.hedgeMs = Number.POSITIVE_INFINITY
    const late = core.pending & route.relayed & quorum.joint.lacking(core.holding)
    for (const replicas of remoteReplicasOf(view, row).byDatacenter.values()) {
      if ((replicas & late) === 0) continue
      this.shared.counters.hedges += 1
      this.resend(write, replicas & late)
    }
    return true
  }

  /**
   * Call it for an acknowledged write whose deadline has passed. If the write may still wait for
   * other datacenters, this counts the silent replicas nearby as lost and schedules the next check.
   * @returns whether the write goes on waiting for other datacenters.
   */
  lingers(write: Write): boolean {
    const { core, remote } = write
    if ((core.pending & remote) === 0) return false
    const { untilMs } = routeOf(write)
    if (this.shared.ports.time.nowMs >= untilMs) return false
    lose(write, ~remote)
    this.shared.watch(write, untilMs)
    return true
  }

  /**
   * The connection to `member` is lost, and with it the answers that this member would relay.
   * @returns whether the write was waiting for any answer over that connection.
   */
  onPeerLost(write: Write, member: number): boolean {
    const { relayed } = routeOf(write)
    const own = (1 << write.replicaOf(member)) & write.core.pending & ~(relayed & write.remote)
    lose(write, own)
    return this.bypass(write, member, relayed) || own !== 0
  }

  /**
   * `receiver` will relay no answers from `replicas`, so the write is sent to them by another
   * route.
   * @returns whether the write was waiting for any of these answers.
   */
  bypass(write: Write, receiver: number, replicas: number): boolean {
    const { core, members } = write
    const route = routeOf(write)
    let cutOff = replicas & route.relayed & core.pending & write.remote
    members.forEach((_, replica) => {
      if (route.receivers[replica] !== receiver) cutOff &= ~(1 << replica)
    })
    if (cutOff !== 0) lose(write, cutOff & ~this.resend(write, cutOff))
    return cutOff !== 0
  }

  /** @returns the replicas to which the write was sent again. */
  private resend(write: Write, replicas: number): number {
    const live = replicas & write.view.liveAmong(write.members)
    // A replica may apply one copy and refuse the other, and only its first answer is seen.
    write.isSpread = true
    return live !== 0 && this.dispatch(write, live) ? live : 0
  }

  /** Sends one copy of the write for `replicas`, all of one datacenter. False if it cannot. */
  private dispatch(write: Write, replicas: number): boolean {
    const { view, row, members, slot, sequence } = write
    const route = routeOf(write)
    invariant((replicas & ~write.remote) === 0, 'only writes to other datacenters are relayed')
    const seats = seatsAmong(row, replicas)
    const receiver = chooseReceiver(seats, write.partition)
    const call = { slot, sequence, row, deadlineMs: route.untilMs }
    const body = bodyOf(write, view.peers[receiver]!.open)
    if (!sendThrough(view, receiver, seats, call, body)) return false
    members.forEach((_, replica) => {
      if (isIn(replicas, replica)) route.receivers[replica] = receiver
    })
    route.relayed = (route.relayed | replicas) & ~(1 << members.indexOf(receiver))
    return true
  }
}

function routeOf(write: Write): RemoteRoute {
  write.route ??= new RemoteRoute()
  return write.route
}

function lose({ core, members }: Write, replicas: number): void {
  members.forEach((_, replica) => {
    if (isIn(replicas, replica)) core.onLost(replica)
  })
}

/**
 * @param isOpen Whether the link is open. If not, it queues the message while the operation's
 * buffer is reused, so the cell must be copied.
 */
function bodyOf(write: Write, isOpen: boolean): WriteBody {
  if (write instanceof MutationOperation) {
    return mutationBody(WriteMode.write, write.partition, write.cells)
  }
  const { cell, cellAt } = write
  const view = cell.subarray(cellAt, cellAt + cellSize(cell, cellAt))
  return cellBody(WriteMode.write, isOpen ? view : Buffer.from(view))
}
