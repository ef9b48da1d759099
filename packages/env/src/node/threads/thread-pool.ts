import { performance } from 'node:perf_hooks'
import { DiskPace } from '../../ports/disk-pace'
import { ThreadShare } from '../../thread-share'
import { addressBits, IS_WINDOWS } from '../platform'
import { findThreadsLeft, type ReadText, readText } from '../process/control-groups'

/**
 * libuv's thread pool, on which Node.js runs file calls, DNS lookups and password hashes. The whole
 * process shares it. All its threads start at its first use, and their number is then fixed.
 */

const USUAL_THREADS = 4
const THREADS_MAX = 1_024
/** The pool size of a database node. 48 threads are for reads: 960 a second at 50 ms each. */
const NODE_THREADS = 64
/** The pool's share of the threads that the system allows. libuv aborts if one cannot start. */
const ALLOWED_SHARE = 1 / 4

/** Sets the pool's size for a node, unless the user has set it. Call before the pool starts. */
export function enlargeThreadPool(): void {
  // On Windows, libuv does not see changes of the environment.
  if (IS_WINDOWS) return
  process.env.UV_THREADPOOL_SIZE ||= String(nodeThreads(readText, addressBits() === 64))
}

/** How many threads a node's pool can have within the limits of this process. */
export function nodeThreads(read: ReadText, hasWideAddresses: boolean): number {
  const limits = read('/proc/self/limits') ?? ''
  // Each thread's stack reserves 8 MiB of address space. If that is limited, use few threads.
  if (!hasWideAddresses || /^Max (address space|data size)\s+\d/m.test(limits)) return USUAL_THREADS
  // "Max processes" counts the threads of all the user's processes.
  const ofUser = Number(/^Max processes\s+(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY)
  const allowed = Math.floor(Math.min(findThreadsLeft(read), ofUser / 4) * ALLOWED_SHARE)
  return Math.max(USUAL_THREADS, Math.min(NODE_THREADS, allowed))
}

/** Returns the pool's actual size. `given` is UV_THREADPOOL_SIZE. The pool must have started. */
export function poolSize(given: string | undefined, read: ReadText): number {
  if (given === undefined) return USUAL_THREADS
  const size = Math.min(THREADS_MAX, Math.max(1, Number.parseInt(given, 10) || 1))
  // libuv ignores UV_THREADPOOL_SIZE if it was set after the pool started. So count the threads.
  const threads = /^Threads:\s+(\d+)/m.exec(read('/proc/self/status') ?? '')?.[1]
  return Number(threads) <= size ? Math.min(size, USUAL_THREADS) : size
}

const share = new ThreadShare(() => poolSize(process.env.UV_THREADPOOL_SIZE, readText))

/** Tracks how fast the disk answers this process's reads. */
export const diskPace: DiskPace = new DiskPace(() => process.resourceUsage().fsRead)

/** Runs a read of this many bytes when the pool has a thread to spare. */
export async function readInPool<Result>(
  bytes: number,
  read: () => Promise<Result>,
): Promise<Result> {
  const cost = ThreadShare.costOf(bytes)
  const turn = share.enter(cost)
  if (turn !== undefined) await turn
  const startedMs = performance.now()
  const idleBeforeMs = performance.nodeTiming.idleTime
  try {
    return await read()
  } finally {
    const nowMs = performance.now()
    share.leave(cost, startedMs, nowMs)
    // Large reads are not sampled, because copying them takes long on any disk.
    if (cost === 1) {
      diskPace.noteThreadRead(nowMs - startedMs, performance.nodeTiming.idleTime - idleBeforeMs)
    }
  }
}

/** Hashes a password in the pool. The hash counts as a read, but overtakes waiting reads. */
export async function hashInPool<Result>(hash: () => Promise<Result>): Promise<Result> {
  await share.enter(1, true)
  const startedMs = performance.now()
  try {
    return await hash()
  } finally {
    share.leave(1, startedMs, performance.now())
  }
}
