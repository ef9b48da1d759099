import type { Clock } from './clock'
import type { Disk } from './disk'
import type { Timers } from './timers'

/**
 * Runs work such as sorting, merging and hashing off the event loop. The real implementation
 * runs each worker on a thread. In a simulation, and in tests that run from sources, workers run on
 * the event loop between other events, with the process's own ports.
 */
export interface Workers {
  /** Creates a worker for one kind of job. It uses no resources until its first job. */
  start(entry: WorkerEntry): WorkerHandle

  /**
   * Allocates zeroed memory that is shared with jobs, without a copy. The memory belongs to a job
   * from `run` until the job's promise settles.
   */
  allocate(bytes: number): Uint8Array
}

/** The code that a worker runs: as a function, and as a module that a thread can load. */
export interface WorkerEntry {
  readonly run: WorkerMain
  /** The `__filename` of the CommonJS module that exports `run` under `name`. */
  readonly module: string
  readonly name: string
  /** Limits the thread's young heap generation, in MiB. By default V8 lets it grow to 48 MiB. */
  readonly youngHeapMib?: number
}

/**
 * Runs one job. Its parameters and result must be plain data (structured clone), in which a Buffer
 * arrives as a Uint8Array. If it throws, the caller gets the error's message, name and own
 * enumerable fields, including `code`, but not its class.
 */
export type WorkerMain = (job: unknown, context: WorkerContext) => Promise<unknown>

/** The ports that a worker can use. */
export interface WorkerPorts {
  readonly disk: Disk
  /** On a thread, monotonic time has its own origin. So pass delays to jobs, not points in time. */
  readonly clock: Clock
  readonly timers: Timers
}

export interface WorkerContext extends WorkerPorts {
  /** Sends plain data to the caller before the job is done. Does not wait. */
  progress(message: unknown): void
  /**
   * Whether the caller no longer needs the result. A job should check this now and then, and throw.
   */
  readonly cancelled: boolean
  /** Receives the caller's messages, in order. Messages that arrive before it is set are lost. */
  onMessage?: (message: unknown) => void
}

export interface JobOptions {
  /** Memory that is moved to the worker. The caller's views of it may be empty afterwards. */
  readonly transfer?: readonly ArrayBuffer[]
  /** Called in order, and never after the job's promise has settled. */
  readonly onProgress?: (message: unknown) => void
  /**
   * Called when the job is passed to the worker. `send` passes plain data to the job's `onMessage`,
   * and does nothing once the job has ended. The caller must limit how much it sends.
   */
  readonly onStart?: (send: (message: unknown) => void) => void
}

export interface WorkerHandle {
  /**
   * Runs a job. Jobs run one at a time, and further ones wait; the caller must limit their number.
   * The job and everything that it refers to belong to the worker until the promise settles.
   * @throws what the job threw; an Error with code 'EWORKER' when the thread died (the next job
   *   starts a new one); 'ECANCELED' for jobs that had not begun at `cancel` or `close`; an Error
   *   named 'DataCloneError' when the job is not plain data.
   */
  run(job: unknown, options?: JobOptions): Promise<unknown>
  /**
   * Asks the running job to end, and drops those that wait. All promises still settle.
   * @param graceMs If the job has not ended after this time, its thread is ended by force.
   */
  cancel(graceMs?: number): void
  /**
   * Cancels all jobs, waits until the running one has settled, and ends the thread. May be called
   * twice.
   */
  close(): Promise<void>
}
