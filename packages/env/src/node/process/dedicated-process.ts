import { enlargeThreadPool } from '../threads/thread-pool'

/** Facts about this whole process. */
export const thisProcess: { isDedicated: boolean } = { isDedicated: false }

/**
 * Declares that this process runs one node and nothing else, so that the node may take all of its
 * memory, and gets threads for a slow disk. Call it before anything asynchronous.
 */
export function dedicateProcess(): void {
  thisProcess.isDedicated = true
  enlargeThreadPool()
}
