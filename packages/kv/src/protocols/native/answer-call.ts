import {
  CassioError,
  encodeFault,
  encodeResult,
  FRAME_OVERHEAD_BYTES,
  MessageType,
  type SerialAnswer,
  VALUE_BYTES_MAX,
} from '@cassiopeia/protocol'
import type { Link } from '../../base/transport/link'
import type { CallRow } from '../../services/keys/call-table'

/** A result up to this size is always sent, because a refusal would need as much memory. */
const SMALL_BYTES = 256
/**
 * The same for a call that has changed data, whose refusal would hide its outcome. A single scan
 * can hold all of a small node's budget for a connection.
 */
const SMALL_CHANGE_BYTES = 4 * 1024
/** The maximum size of a result. The receiver closes the connection if a frame is too large. */
const RESULT_BYTES_MAX = VALUE_BYTES_MAX + FRAME_OVERHEAD_BYTES / 2

/** Sends the result of a control call. Never rejects. */
export async function answerCall(
  link: Link,
  id: number,
  method: string,
  outcome: Promise<unknown>,
  row: Pick<CallRow, 'changesData'> | undefined,
): Promise<void> {
  try {
    const answer = await outcome
    const result = encodeResult(id, answer)
    const refusal = refusalOf(link, method, row?.changesData === true, answer, result.length)
    if (refusal === undefined) link.send(MessageType.RESULT, result)
    else link.send(MessageType.FAULT, encodeFault(id, refusal))
  } catch (error) {
    const failure =
      error instanceof CassioError
        ? error
        : new CassioError('CASSIO_INTERNAL', `the call failed: ${(error as Error).message}`)
    link.send(MessageType.FAULT, encodeFault(id, failure))
  }
}

/** Returns the error to send instead of the result, if any. The call has already run. */
function refusalOf(
  link: Link,
  method: string,
  changesData: boolean,
  answer: unknown,
  bytes: number,
): CassioError | undefined {
  if (bytes <= SMALL_BYTES) return undefined
  // The calls 'serial' and 'transaction' return values only if they changed nothing, or have popped.
  const hasPopped = method === 'serial' && (answer as SerialAnswer).reply !== undefined
  const applied = changesData || hasPopped ? 'unknown' : 'none'
  if (bytes > RESULT_BYTES_MAX) {
    const message = `the answer has ${bytes} bytes, and at most ${RESULT_BYTES_MAX} can be sent`
    return new CassioError('CASSIO_VALUE_TOO_LARGE', message, { applied })
  }
  if (applied !== 'none' && bytes <= SMALL_CHANGE_BYTES) return undefined
  if (link.hasBudgetFor(bytes)) return undefined
  // Callers retry after CASSIO_OVERLOADED, so that code is only for calls that changed nothing.
  const code = applied === 'none' ? 'CASSIO_OVERLOADED' : 'CASSIO_FAILED'
  return new CassioError(code, 'too many answers are waiting to be read', { applied })
}
