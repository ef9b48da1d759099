import { createHash } from 'node:crypto'
import type { Timers } from './ports/timers'
import { nextTurn } from './sleep'

/** A step takes about 2 ms. */
const STEP_BYTES = 1024 * 1024

/** Hashes a large buffer, and lets the event loop run between its parts. */
export async function digestInSteps(
  algorithm: 'md5' | 'sha256',
  bytes: Buffer,
  timers: Pick<Timers, 'soon'>,
): Promise<Buffer> {
  const hash = createHash(algorithm)
  for (let at = 0; at < bytes.length; at += STEP_BYTES) {
    if (at > 0) await nextTurn(timers)
    hash.update(bytes.subarray(at, at + STEP_BYTES))
  }
  return hash.digest()
}
