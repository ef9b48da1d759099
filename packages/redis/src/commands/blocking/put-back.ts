/** Undoes the pop of a blocking command whose client has gone: see `blocking.ts`. */
import { sleep } from '@cassiopeia/env'
import { type CassioError, isTransient } from '@cassiopeia/protocol'
import { changeKey, forwardedBytes, type Words } from '../../forwarding'
import { FORWARDED_BYTES_MAX } from '../../resp-gateway'
import type { RespSession } from '../../resp-session'
import { attemptForwarder } from './attempt-forwarder'
import { PUT_BACK, putBackArguments, puttingBack, type Taken } from './put-back-command'

/** Each part is repeated for this long, which outlasts the restart of a node. */
const REPEATS_MS_MAX = 60_000
/** The wait between two attempts. It is short, since a stopping node waits only a few seconds. */
const REPEAT_WAIT_MS = 500
/** Once the node stops, the repeats must end before it ceases to wait for them. */
const STOP_MS = 1_500
/** A pop can take more than one change can add. Parts of this size can also be forwarded. */
const PART_BYTES_MAX = FORWARDED_BYTES_MAX / 2

/**
 * Never rejects: a failure is logged, since no client is left to report it to.
 * @param expiryMs The key's expiry time before the pop.
 */
export async function putBack(
  session: RespSession,
  key: Buffer,
  expiryMs: number,
  { place, items }: Taken,
): Promise<void> {
  const { waiters, repeatedLines } = session.gateway
  for (const part of partsOf(items)) {
    try {
      await changeWithRepeats(session, putBackArguments(key, expiryMs, { place, items: part }))
      waiters.wake(key)
    } catch (error) {
      const event = 'an element may be lost: its client has gone, and it could not be put back'
      repeatedLines.warn(event, { key: key.toString(), error })
    }
  }
}

function partsOf(items: readonly Words[]): Words[][] {
  const parts: Words[][] = []
  let bytes = Number.POSITIVE_INFINITY
  for (const item of items) {
    bytes += forwardedBytes(item)
    if (bytes > PART_BYTES_MAX) {
      parts.push([])
      bytes = forwardedBytes(item)
    }
    parts.at(-1)!.push(item)
  }
  return parts
}

/** Repeats the command only after failures without an effect, so no element is added twice. */
async function changeWithRepeats(session: RespSession, args: Words): Promise<void> {
  const { gateway, level } = session
  const key = args[0]!
  const elsewhere = attemptForwarder(session, { isGone: () => false }, () => [
    [Buffer.from(PUT_BACK), ...args],
  ])
  const runHere = () => gateway.keyService.update(key, puttingBack(args), { level })
  let untilMs = gateway.time.nowMs + REPEATS_MS_MAX
  for (;;) {
    try {
      await changeKey<unknown>(session, key, elsewhere, runHere)
      return
    } catch (error) {
      const mayRepeat = isTransient(error) && (error as CassioError).applied === 'none'
      if (gateway.node.isStopping) untilMs = Math.min(untilMs, gateway.time.refresh() + STOP_MS)
      if (!mayRepeat || gateway.time.refresh() >= untilMs) throw error
    }
    await sleep(gateway.timers, REPEAT_WAIT_MS)
  }
}
