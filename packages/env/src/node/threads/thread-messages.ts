import type { ErrorDescription } from '../../jobs/job-errors'
import type { SharedLock } from '../file-lock/lock-guards'

/** The messages between `ThreadWorkers` and `worker-thread.ts`. */

/** The data that a thread starts with. */
export interface ThreadData {
  readonly module: string
  readonly name: string
  /** Shared memory, so that a busy job can read it. Jobs up to the id in it are cancelled. */
  readonly cancelledId: Int32Array
}

/** Asks the thread to run a job. The ids of a thread's jobs rise from 1. */
export interface ThreadRequest {
  readonly id: number
  readonly job: unknown
  /** The locks that the process can lose while the job runs. */
  readonly locks: readonly SharedLock[]
}

/** A message for the running job. */
export interface ThreadMessage {
  readonly id: number
  readonly message: unknown
}

export type ThreadReply =
  | { readonly type: 'progress'; readonly id: number; readonly message: unknown }
  | { readonly type: 'done'; readonly id: number; readonly result: unknown }
  | { readonly type: 'failed'; readonly id: number; readonly error: ErrorDescription }
