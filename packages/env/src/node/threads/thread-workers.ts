import { join } from 'node:path'
import type { Worker } from 'node:worker_threads'
import { InlineWorkers } from '../../jobs/inline-workers'
import { describeError, restoreError, workerError } from '../../jobs/job-errors'
import { JobQueue, type JobRunner } from '../../jobs/job-queue'
import type {
  JobOptions,
  WorkerEntry,
  WorkerHandle,
  WorkerPorts,
  Workers,
} from '../../ports/workers'
import { startBuiltIn } from '../assets/built-in'
import type { NodeDisk } from '../disk/node-disk'
import type { LockGuards } from '../file-lock/lock-guards'
import type { ThreadData, ThreadMessage, ThreadReply, ThreadRequest } from './thread-messages'

/** The compiled module that every thread starts with. */
const bootstrap = join(__dirname, 'worker-thread.js')

/**
 * Runs the jobs of each `WorkerHandle` on a thread of its own, from the first job until `close`.
 * Threads can load only compiled code. If the module of a `WorkerEntry` is a '.ts' file, as in
 * tests that run from sources, its jobs run on the event loop with the given ports. A thread keeps
 * the process alive only while it has a job.
 */
export class ThreadWorkers implements Workers {
  private readonly inline: InlineWorkers

  constructor(private readonly ports: WorkerPorts) {
    this.inline = new InlineWorkers(ports)
  }

  start(entry: WorkerEntry): WorkerHandle {
    if (entry.module.endsWith('.ts')) return this.inline.start(entry)
    const { guards } = this.ports.disk as Partial<NodeDisk>
    return new JobQueue(new ThreadRunner(entry, guards), this.ports.timers)
  }

  allocate(bytes: number): Uint8Array {
    return new Uint8Array(new SharedArrayBuffer(bytes))
  }
}

interface RunningJob {
  readonly id: number
  readonly onProgress: ((message: unknown) => void) | undefined
  resolve(result: unknown): void
  reject(error: Error): void
}

class ThreadRunner implements JobRunner {
  private thread: Worker | undefined
  private running: RunningJob | undefined
  private lastId = 0
  private readonly cancelledId = new Int32Array(new SharedArrayBuffer(4))

  constructor(
    private readonly entry: WorkerEntry,
    private readonly guards: LockGuards | undefined,
  ) {}

  perform(job: unknown, { transfer = [], onProgress, onStart }: JobOptions): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.lastId += 1
      const request: ThreadRequest = { id: this.lastId, job, locks: this.guards?.share() ?? [] }
      try {
        this.thread ??= this.startThread()
        this.thread.postMessage(request, [...transfer])
      } catch (error) {
        reject(restoreError(describeError(error)))
        return
      }
      this.running = { id: this.lastId, onProgress, resolve, reject }
      this.thread.ref()
      const { id } = request
      onStart?.((message) => {
        if (this.running?.id === id)
          this.thread?.postMessage({ id, message } satisfies ThreadMessage)
      })
    })
  }

  cancel(): void {
    Atomics.store(this.cancelledId, 0, this.lastId)
  }

  async stop(): Promise<void> {
    await this.thread?.terminate()
  }

  private startThread(): Worker {
    const { module, name, youngHeapMib } = this.entry
    const resourceLimits = youngHeapMib ? { maxYoungGenerationSizeMb: youngHeapMib } : {}
    const workerData: ThreadData = { module, name, cancelledId: this.cancelledId }
    let thread: Worker
    try {
      thread = startBuiltIn(bootstrap, { name, workerData, resourceLimits })
    } catch (error) {
      throw workerError(`no thread could be started: ${(error as Error).message}`)
    }
    thread.unref()
    let cause: Error | undefined
    thread.on('message', (reply: ThreadReply) => this.receive(reply))
    thread.on('messageerror', (error) => {
      // The answer to the job is lost, so the thread is ended.
      cause = error
      void thread.terminate()
    })
    // 'exit' follows this event, once the thread's earlier messages have been delivered.
    thread.on('error', (error) => {
      cause = error
    })
    thread.on('exit', (exitCode) => this.threadEnded(exitCode, cause))
    return thread
  }

  private receive(reply: ThreadReply): void {
    const { running } = this
    // Ignore a message from a job that has already ended.
    if (running?.id !== reply.id) return
    if (reply.type === 'progress') {
      running.onProgress?.(reply.message)
      return
    }
    this.running = undefined
    this.thread?.unref()
    if (reply.type === 'done') running.resolve(reply.result)
    else running.reject(restoreError(reply.error))
  }

  private threadEnded(exitCode: number, cause: Error | undefined): void {
    const { running } = this
    this.thread = undefined
    this.running = undefined
    const reason = cause === undefined ? `exit code ${exitCode}` : cause.message
    running?.reject(workerError(`the thread '${this.entry.name}' died: ${reason}`, cause))
  }
}
