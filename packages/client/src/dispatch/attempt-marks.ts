import type { Random } from '@cassiopeia/env'
import { hybridSince, markRepeat, raiseStamp } from '../connection/stamp-floor'
import type { Attempt } from './operation'
import { nameOperation, namePredecessor } from './operation-name'

/**
 * The unique id of an atomic operation contains a time: the client's estimate of the nodes' hybrid
 * clocks, minus this margin. Nodes advance their clocks to that time, so without the margin an
 * estimate that is too high would put the clocks ahead.
 */
const ID_TIME_MARGIN_MS = 200

/** Gives an upper bound of the time in the stamps that some nodes have assigned so far. */
interface FloorSource {
  stampFloor(nowMs: number): number
}

/** Writes names and floors into requests, so that a call takes effect once and in its order. */
export class AttemptMarks {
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
    const { sentCount } = operation
    if (operation.isWrite && sentCount === 0) {
      operation.sinceMs = hybridSince(connection.hybrid)
      const floorMs = Math.max(keyFloorMs, datacenters?.stampFloor(nowMs) ?? 0)
      if (floorMs > 0) raiseStamp((operation.body as { bytes: Buffer }).bytes, floorMs)
    } else if (operation.isWrite) {
      markRepeat(operation, Math.max(keyFloorMs, this.pool.stampFloor(nowMs)), this.random)
    } else if (operation.isSerial) {
      const momentMs = Math.max(keyFloorMs + 1, this.pool.stampFloor(nowMs) - ID_TIME_MARGIN_MS)
      nameOperation(operation.body, momentMs, operation.mayBeApplied, this.random)
      if (operation.follows !== undefined) namePredecessor(operation.body, operation.follows?.body)
    } else if (operation.hasOneAttempt) {
      // A repeated touch says when it began, so that it does not expire a later value.
      const { params } = operation.body as { params: { sinceMs?: number } }
      if (!operation.mayBeApplied) operation.sinceMs = hybridSince(connection.hybrid)
      else params.sinceMs = operation.sinceMs
    }
  }

  /** Called with each successful answer, before the key's next call is sent. */
  onAnswer(_attempt: Attempt, _answer: unknown): void {}
}
