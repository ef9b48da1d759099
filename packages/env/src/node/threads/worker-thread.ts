/**
 * The first module of each thread of `ThreadWorkers`. It loads the module of a `WorkerEntry` and
 * runs its jobs. An error outside a job ends the thread, which `ThreadWorkers` notices.
 */
import { parentPort, workerData } from 'node:worker_threads'
import { canceledError, describeError } from '../../jobs/job-errors'
import { silentLogger } from '../../ports/logger'
import type { WorkerContext, WorkerMain } from '../../ports/workers'
import { loadBuiltIn } from '../assets/built-in'
import { NodeDisk } from '../disk/node-disk'
import { NodeClock } from '../node-clock'
import { NodeTimers } from '../node-timers'
import { idleCollector } from '../v8/collect-idle-workers'
import { lowerThreadPriority } from './priority'
import type { ThreadData, ThreadMessage, ThreadReply, ThreadRequest } from './thread-messages'

if (parentPort === null) throw new Error('worker-thread is only for threads of ThreadWorkers')
const port = parentPort
const { module: path, name, cancelledId } = workerData as ThreadData
const main = loadBuiltIn(path)[name] as WorkerMain
if (typeof main !== 'function') throw new TypeError(`${path} exports no function '${name}'`)

lowerThreadPriority()
const disk = new NodeDisk(silentLogger, false)
const ports = { disk, clock: new NodeClock(), timers: new NodeTimers() }

class ThreadContext implements WorkerContext {
  readonly disk = ports.disk
  readonly clock = ports.clock
  readonly timers = ports.timers

  onMessage?: (message: unknown) => void

  constructor(private readonly id: number) {}

  get cancelled(): boolean {
    return Atomics.load(cancelledId, 0) >= this.id
  }

  progress(message: unknown): void {
    post({ type: 'progress', id: this.id, message })
  }
}

function post(reply: ThreadReply): void {
  port.postMessage(reply)
}

/** The running job, by its id. */
const running = new Map<number, ThreadContext>()
const onJobEnded = idleCollector(() => running.size > 0)

async function perform({ id, job, locks }: ThreadRequest): Promise<void> {
  try {
    disk.guards.adopt(locks)
    const context = new ThreadContext(id)
    running.set(id, context)
    if (context.cancelled) throw canceledError()
    post({ type: 'done', id, result: await main(job, context) })
  } catch (error) {
    fail(id, error)
  } finally {
    running.delete(id)
    onJobEnded()
  }
}

function fail(id: number, error: unknown): void {
  try {
    post({ type: 'failed', id, error: describeError(error) })
  } catch (cause) {
    // A field of the error could not be cloned, so report the cloning error instead.
    post({ type: 'failed', id, error: describeError(cause) })
  }
}

port.on('message', (given: ThreadRequest | ThreadMessage) => {
  if ('job' in given) void perform(given)
  else running.get(given.id)?.onMessage?.(given.message)
})
