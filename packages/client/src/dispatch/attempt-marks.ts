import type { Random } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  hasGivenStamp,
  isNodeName,
  nameRepeat,
  nameRepeatAs,
  STAMP_COUNTER_MAX,
  stampMs,
  stampTextMs,
} from '@cassiopeia/protocol'
import { hybridAtLeast, hybridSince, raiseStamp } from '../connection/stamp-floor'
import { Receipt } from './answers'
import type { Attempt, Operation } from './operation'
import { nameOperation, namePredecessor } from './operation-name'

/**
 * The unique id of an atomic operation contains a time: the client's estimate of the nodes' hybrid
 * clocks, minus this margin. Nodes advance their clocks to that time, so without the margin an
 * estimate that is too high would put the clocks ahead.
 */
const ID_TIME_MARGIN_MS = 200
/** The size of the table of acknowledged stamps. Keys that share a slot only get higher floors. */
const SLOTS = 4_096

/** Gives an upper bound of the time in the stamps that some nodes have assigned so far. */
interface FloorSource {
  stampFloor(nowMs: number): number
}

/**
 * Writes names and floors into requests, so that a call takes effect once and in its order.
 *
 * A name has a time before which no attempt takes effect. A node runs a retry only if the key has
 * had no plain write since that time, because such a write may have replaced an earlier attempt. So
 * the time must lie after the client's own previous write of the key, or a lone writer would fail.
 *
 * - An atomic operation has its name from the start, and nodes run it only after that time.
 * - A plain write gets its name with the first retry. Its first attempt carries a floor, which its
 *   stamp exceeds whatever the node's clock says. The name's time follows that floor.
 */
export class AttemptMarks {
  /** By the key's hash: the time and counter of the highest stamp that a receipt has reported. */
  private readonly ownMs = new Float64Array(SLOTS)
  private readonly ownCounters = new Uint16Array(SLOTS)

  constructor(
    private readonly pool: FloorSource,
    private readonly random: Random,
  ) {}

  /**
   * Called just before the request is encoded.
   * @param keyFloorMs See `KeyOrder.floorOf`.
   */
  onSend(
    { operation, connection }: Attempt,
    keyFloorMs: number,
    datacenters: FloorSource | undefined,
    nowMs: number,
  ): void {
    const slot = slotOf(operation)
    // The refusal may be due to a time from a node whose clock was wrong.
    const doubtsClocks = operation.refusal?.code === 'CASSIO_STAMP_AHEAD'
    if (doubtsClocks) this.ownMs[slot] = 0
    const ownMs = this.ownMs[slot]!
    const ownCounter = this.ownCounters[slot]!
    if (operation.isWrite) {
      const { bytes } = operation.body as { readonly bytes: Buffer }
      if (hasGivenStamp(bytes, 0)) return
      if (operation.mayBeApplied) {
        this.markRetry(operation, bytes, Math.max(keyFloorMs, this.pool.stampFloor(nowMs)))
        return
      }
      const sinceMs = doubtsClocks ? 0 : hybridAtLeast(connection.hybrid, nowMs)
      const floorMs = Math.max(keyFloorMs, datacenters?.stampFloor(nowMs) ?? 0, sinceMs - 1)
      if (ownMs > floorMs) raiseStamp(bytes, ownMs, ownCounter)
      else raiseStamp(bytes, floorMs)
    } else if (operation.isSerial) {
      const momentMs = Math.max(keyFloorMs + 1, this.pool.stampFloor(nowMs) - ID_TIME_MARGIN_MS)
      const counter = ownMs < momentMs ? 0 : Math.min(ownCounter + 1, STAMP_COUNTER_MAX)
      const { body, mayBeApplied } = operation
      nameOperation(body, Math.max(momentMs, ownMs), mayBeApplied, this.random, counter)
      if (operation.follows !== undefined) namePredecessor(operation.body, operation.follows?.body)
    } else if (operation.hasOneAttempt) {
      // A repeated touch says when it began, so that it does not expire a later value.
      const { params } = operation.body as { params: { sinceMs?: number } }
      if (!operation.mayBeApplied) operation.sinceMs = hybridSince(connection.hybrid)
      else params.sinceMs = operation.sinceMs
    }
  }

  /** Called with each successful answer, before the key's next call is sent. */
  onAnswer({ operation }: Attempt, answer: unknown): void {
    if (!(answer instanceof Receipt)) return
    const { stampMs: ms, stampCounter: counter } = answer
    const slot = slotOf(operation)
    const ownMs = this.ownMs[slot]!
    if (ms < ownMs || (ms === ownMs && counter <= this.ownCounters[slot]!)) return
    this.ownMs[slot] = ms
    this.ownCounters[slot] = counter
  }

  private markRetry({ nodeName = '' }: Operation, cell: Buffer, floorMs: number): void {
    // A node's name lies up to 2 ms before the first stamp, and so perhaps before the previous write.
    const isExact = isNodeName(nodeName) && stampTextMs(nodeName) > stampMs(cell, CELL_STAMP_AT)
    if (isExact) nameRepeatAs(cell, floorMs, nodeName)
    else nameRepeat(cell, floorMs, this.random.unit())
  }
}

function slotOf({ hash }: Operation): number {
  return hash & (SLOTS - 1)
}
