import {
  ConsistencyLevel,
  cellSize,
  hasGivenStamp,
  invariant,
  momentOf,
  newNodeName,
  replicaBits,
  type StampText,
  stampMs,
  stampText,
  stampTextMs,
} from '@cassiopeia/protocol'
import { quorumOf } from '../../cluster/topology/cluster-view'
import { avoidsHome } from '../../cluster/topology/row-levels'
import { isLater } from '../replica/promises'
import type { ConflictedKeys } from './conflicted-keys'
import type { Coordination } from './coordination'
import type { WriteOperation } from './operation'
import { type PlainWrite, settleStampedWrite, writeAsSerial } from './plain-operations'
import { CELL_WAIT_MS_MIN, type SupersededWrites } from './superseded-writes'
import type { WriteFailures } from './write-failures'

/**
 * If replicas refuse a write with a client's stamp because they have promised a Paxos round, the
 * write waits for that round's cell. It waits until the round's ballot is this old.
 */
const PROMISED_ROUND_MS = 500

/**
 * Hands a plain write over to Paxos when the replicas' answers cannot decide it. That happens if
 * the write meets an atomic operation or a concurrent write on its key, or if this node cannot
 * stamp it.
 *
 * - If the node stamps the write, it is repeated as an atomic operation (`finishAsSerial`). The
 * operation lists the stamps that were already sent, so that the write takes effect only once.
 * - A stamp from the client must not change. Such a write waits for the round that has kept it out,
 * and learns from the result whether it is superseded (`settleStamped`).
 */
export class WriteConflicts {
  constructor(
    private readonly shared: Coordination,
    private readonly conflicted: ConflictedKeys,
    private readonly failures: WriteFailures,
    private readonly superseded: SupersededWrites,
  ) {}

  resolve(write: WriteOperation): void {
    // An overdue write (one past its deadline) stops here: the client may have retried it.
    if (write.isOverdue || write.requester.hasGivenUp === true) this.failures.timeOut(write)
    else if (hasGivenStamp(write.cell, write.cellAt)) this.settleStamped(write)
    else {
      if (write.core.metSerial) this.conflicted.add(write.hash, this.shared.ports.time.nowMs)
      this.finishAsSerial(write)
    }
  }

  /**
   * Whether the other replicas can do the write by a Paxos round, without this node. A node
   * reserves time on its disk before it issues stamps, so it has no stamps while its disk stalls.
   *
   * Rejected: to reserve more time. That outlasts only short stalls, and after each crash all
   * stamps would run that far ahead.
   */
  mayHandOver({ view, row, level, members, restamps }: WriteOperation): boolean {
    if (restamps > 0 || this.shared.serial === undefined) return false
    const isQuick = (seat: number) =>
      seat !== view.ownIndex && view.isLive(seat) && !view.isSlow(seat)
    const majority = quorumOf(row, ConsistencyLevel.QUORUM).joint
    return !avoidsHome(row, level) && majority.isMet(replicaBits(members, isQuick))
  }

  /**
   * Ends the plain write, and starts an atomic operation that stores its cell and answers the
   * client.
   * @param name Identifies the write, if an earlier attempt was sent under an unknown stamp.
   */
  finishAsSerial(write: WriteOperation, name?: StampText): void {
    const { token, cell, cellAt, deadlineMs, required, level } = write
    const { serial, counters, contention, ports } = this.shared
    const requester = this.shared.timed(write, write.copyKey())
    invariant(!write.acknowledged, 'an acknowledged write is not done again')
    invariant(!write.isOverdue, 'an overdue write begins no atomic operation')
    counters.serialWrites += 1
    if (name === undefined) contention.onConflict(counters.writes, ports.time.nowMs)
    const tried =
      name === undefined
        ? attemptsOf(write, this.shared.ports.random.unit())
        : { tokens: [name], isRepeat: true }
    const written = Buffer.from(cell.subarray(cellAt, cellAt + cellSize(cell, cellAt)))
    this.shared.end(write)
    writeAsSerial(serial!, {
      cell: written,
      tried,
      requester,
      token,
      deadlineMs,
      required,
      level,
    })
  }

  /** Ends a write that Paxos promises have kept out, and whose stamp the client has chosen. */
  private settleStamped(write: WriteOperation): void {
    const { shared } = this
    const { token, deadlineMs, required, level } = write
    const { newest: ballot, isOutdated } = write.core
    // If the write's stamp is above all ballots, the refusal came from a transaction's lock. The
    // write then fails, and the client's retry may succeed.
    const isLocked = isLater(write.cell, write.stampAt, ballot, 0)
    // With a single replica, an empty Paxos round writes no cell that could be awaited.
    if (isOutdated || isLocked || write.view.isSole(write.partition)) {
      this.failures.fail(write)
      return
    }
    const key = write.copyKey()
    const stamp = stampText(write.cell, write.stampAt)
    const refusal = this.failures.errorOf(write, 'CASSIO_FAILED')
    const requester = shared.timed(write, key)
    shared.spanOf(requester, token)?.carry(key)
    const { time } = shared.ports
    const ageMs = Math.max(0, time.wallMs - stampMs(ballot, 0))
    const expectedMs = time.nowMs + Math.max(CELL_WAIT_MS_MIN, PROMISED_ROUND_MS - ageMs)
    shared.counters.serialWrites += 1
    const confirm = this.superseded.confirmerOf(write, requester)
    shared.end(write)
    const stamped = { key, stamp, level, deadlineMs, expectedMs }
    void settleStampedWrite(shared.serial!, stamped).then((outcome) => {
      if (outcome === undefined) return requester.onFailed(token, refusal)
      const isSuperseded = outcome === 'superseded'
      if (isSuperseded && confirm !== undefined) return confirm()
      requester.onWritten(token, required, required, isSuperseded, Buffer.from(stamp, 'hex'), 0)
    })
  }
}

/** Whether the write's present cell can never take effect. The core knows only the last send. */
export function isVoid({ isSpread, core }: WriteOperation): boolean {
  return !isSpread && core.isVoid
}

/**
 * Returns the names by which Paxos recognizes the write's earlier sends.
 * @param unit A random number from 0 to 1.
 */
function attemptsOf(write: WriteOperation, unit: number): PlainWrite['tried'] {
  const stamps = [...write.earlierStamps, stampText(write.cell, write.stampAt)]
  const sent = isVoid(write) ? stamps.slice(0, -1) : stamps
  const tokens = [newNodeName(stampTextMs(stamps[0]!) - 1, unit), ...stamps]
  const sentVersion = write.isSpread ? undefined : write.row.version
  const { isAbove, isLinearizable } = write.core
  const freshFrom = isAbove && isLinearizable ? momentOf(stamps.at(-1)!) : undefined
  return { tokens, isRepeat: sent.length > 0, sent, sentVersion, freshFrom }
}
