/** Makes background work yield the cores to requests. Only Linux has a priority for each thread. */
import { readdirSync } from 'node:fs'
import { constants, getPriority, setPriority } from 'node:os'

/**
 * This many nice levels leave a thread about a third of a normal thread's processor time. With less
 * time, memtable flushes would be too slow on a busy machine, and writes would wait for them.
 */
const NICE_STEP = 5
/** Node.js starts with up to this many threads. With libuv's pool it has more. */
const FIRST_THREADS_MAX = 7

/** @param thread Its id. Default: the calling thread. */
export function lowerThreadPriority(thread = 0): void {
  if (process.platform !== 'linux') return
  try {
    const nice = Math.min(getPriority(thread) + NICE_STEP, constants.priority.PRIORITY_LOW)
    setPriority(thread, nice)
  } catch {
    // Without permission the thread keeps its priority.
  }
}

/** Threads that start later inherit the lower priority. */
export function lowerProcessPriority(): void {
  for (const thread of threadIds()) lowerThreadPriority(thread)
}

/**
 * Lowers the threads on which V8 compiles and collects. Node.js 20 does not name them, so this does
 * nothing once libuv's pool has started: requests wait for the syncs of that pool.
 */
export function lowerV8Priority(): void {
  const threads = threadIds()
  if (threads.length > FIRST_THREADS_MAX) return
  for (const thread of threads) if (thread !== process.pid) lowerThreadPriority(thread)
}

function threadIds(): number[] {
  try {
    const threads = readdirSync('/proc/self/task').map(Number)
    // The /proc of another PID namespace has ids that mean other processes here.
    return threads.includes(process.pid) ? threads : []
  } catch {
    return []
  }
}
