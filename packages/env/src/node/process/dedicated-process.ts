import { lowerV8Priority } from '../threads/priority'
import { enlargeThreadPool } from '../threads/thread-pool'

export const thisProcess: { isDedicated: boolean } = { isDedicated: false }

/**
 * Declares that this process runs one node and nothing else. The node may then use all memory,
 * libuv's thread pool is enlarged to cope with a slow disk, and V8's threads yield to requests.
 * Call it before any asynchronous work.
 */
export function dedicateProcess(): void {
  thisProcess.isDedicated = true
  enlargeThreadPool()
  lowerV8Priority()
}
