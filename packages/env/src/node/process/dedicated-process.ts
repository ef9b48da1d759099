import { enlargeThreadPool } from '../threads/thread-pool'

export const thisProcess: { isDedicated: boolean } = { isDedicated: false }

/**
 * Declares that this process runs one node and nothing else. The node may then use all memory, and
 * libuv's thread pool is enlarged to cope with a slow disk. Call it before any asynchronous work.
 */
export function dedicateProcess(): void {
  thisProcess.isDedicated = true
  enlargeThreadPool()
}
