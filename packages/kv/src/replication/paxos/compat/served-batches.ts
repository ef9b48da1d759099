import { CassioError, type ControlMethod, errorToWire, type WireError } from '@cassiopeia/protocol'

/** Releases up to 0.4.0 send several Paxos requests as one call, 'serial-many'. */
type BatchedCall = readonly [method: ControlMethod, params: unknown]

/** One call's answer. `isLeft` means that the result did not fit, and must be fetched alone. */
type BatchedAnswer =
  | { readonly result: unknown }
  | { readonly fault: WireError }
  | { readonly isLeft: true }

/** Those releases send at most this many calls in a message. */
export const CALLS_MAX = 256

/**
 * Serves calls that came in one message.
 * @param serve Answers one of them.
 * @param bytesMax The limit for all cells in the answer.
 * @throws CassioError CASSIO_INVALID.
 */
export async function serveTogether(
  params: unknown,
  serve: (method: string, params: unknown) => Promise<unknown>,
  bytesMax: number,
): Promise<readonly BatchedAnswer[]> {
  const { calls } = (params ?? {}) as { readonly calls?: unknown }
  const isValid =
    Array.isArray(calls) &&
    calls.length <= CALLS_MAX &&
    calls.every(
      (call) =>
        Array.isArray(call) && /^serial-(prepare|accept|accept-change|look|spread)$/.test(call[0]),
    )
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the batch of calls is malformed')
  const ended = await Promise.allSettled(
    (calls as readonly BatchedCall[]).map(([method, each]) => serve(method, each)),
  )
  let bytes = 0
  return ended.map((end) => {
    if (end.status === 'rejected') return { fault: errorToWire(faultOf(end.reason)) }
    const size = cellBytesOf(end.value)
    if (size > 0 && bytes + size > bytesMax) return { isLeft: true }
    bytes += size
    return { result: end.value }
  })
}

function faultOf(reason: unknown): CassioError {
  if (reason instanceof CassioError) return reason
  return new CassioError('CASSIO_INTERNAL', (reason as Error).message)
}

function cellBytesOf(answer: unknown): number {
  return (answer as { readonly cell?: Buffer } | null)?.cell?.length ?? 0
}
