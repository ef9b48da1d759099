import type { Random } from '@cassiopeia/env'
import type { Operation } from '../operation'
import { barrierRequest } from '../operation-name'
import type { Submission } from '../submission'
import type { KeyState } from './call-queue'

interface BarrierSender {
  readonly pool: { stampFloor(nowMs: number): number }
  submit(submission: Submission): Promise<unknown>
}

/**
 * A touch or a commit cannot carry a floor. So after a plain write with an unknown outcome, a
 * *barrier* first rewrites the key unchanged, with a stamp above the floor.
 *
 * @throws CassioError if a barrier fails, as it does without a quorum or the grant to read. The
 * write must not be sent then, because the earlier one could still win over it.
 */
export async function sendBarriers(
  keys: readonly (readonly [Buffer, KeyState])[],
  write: Operation,
  sender: BarrierSender,
  random: Random,
  nowMs: number,
): Promise<void> {
  const { hash, shape, signal, target, binding, deadlineMs } = write
  const terms = { hash, shape, signal, target, level: 0, timeoutMs: deadlineMs - nowMs }
  const sent = keys.map(async ([key, state]) => {
    state.floorMs ||= sender.pool.stampFloor(nowMs)
    const body = barrierRequest(key, state.floorMs, random)
    await sender.submit({ ...terms, body, ...(binding && { binding: binding.copyFor(body) }) })
    if (!write.isDone) state.needsBarrier = false
  })
  await Promise.all(sent)
}
