/**
 * Renames and deletes files that another program may have open for a moment. On Windows, virus
 * scanners and indexers open each new file, and these calls fail until they have closed it. Other
 * systems have no such rule, so there each call is made once.
 */
import { promises, renameSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { systemCode } from '../../system-error'
import { IS_WINDOWS } from '../platform'

const HELD_CODES: readonly unknown[] = ['EPERM', 'EBUSY', 'EACCES']
/** The pauses between retries. They also delay a real permission error, by 2.5 s in all. */
const PAUSES_MS: readonly number[] = [10, 20, 40, 80, 160, 320, 640, 1_280]

/** The options of `rm` for deleting a folder. On Windows, `rm` then retries for 2.8 s. */
export const REMOVE_FOLDER = Object.freeze({
  recursive: true,
  force: true,
  maxRetries: IS_WINDOWS ? 7 : 0,
})

/** Makes a call, and on Windows retries it while another program has the file open. */
export function patiently(call: () => Promise<void>): Promise<void> {
  return IS_WINDOWS ? retryWhileHeld(call) : call()
}

export function renameFile(from: string, to: string): Promise<void> {
  return patiently(() => promises.rename(from, to))
}

/** Blocks the event loop while it waits, so use it in CLI commands and not in nodes. */
export function renameFileSync(from: string, to: string): void {
  if (IS_WINDOWS) retryWhileHeldSync(() => renameSync(from, to))
  else renameSync(from, to)
}

export async function retryWhileHeld(
  change: () => Promise<void>,
  wait: (ms: number) => Promise<void> = pause,
): Promise<void> {
  for (const pauseMs of PAUSES_MS) {
    try {
      return await change()
    } catch (error) {
      if (!HELD_CODES.includes(systemCode(error))) throw error
    }
    await wait(pauseMs)
  }
  return change()
}

export function retryWhileHeldSync(change: () => void, wait: (ms: number) => void = block): void {
  for (const pauseMs of PAUSES_MS) {
    try {
      change()
      return
    } catch (error) {
      if (!HELD_CODES.includes(systemCode(error))) throw error
    }
    wait(pauseMs)
  }
  change()
}

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}
