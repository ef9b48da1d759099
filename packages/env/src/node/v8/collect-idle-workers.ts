/**
 * Makes worker threads collect their garbage once they have had no job for a while.
 *
 * A merge leaves megabytes of buffers, but so few objects that V8 collects them only after many
 * merges. Until then the thread's arena of `malloc` grows, and it never shrinks again. A collection
 * takes about 15 ms, so a busy thread does not make one after each job.
 */
import { getHeapStatistics } from 'node:v8'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { type Collect, collectorOfV8 } from './collect-when-idle'

const IDLE_MS_NAME = 'cassiopeia.collectAfterIdleMs'
/** The jobs of a busy store follow each other sooner than this. */
const IDLE_MS = 10_000
/** Fewer new buffers than this are not worth a collection. */
const NEW_BYTES_MIN = 4 * 1024 * 1024

/** Applies to threads that start later. They change V8's flags, so a library must not call it. */
export function collectIdleWorkers(idleMs = IDLE_MS): void {
  setEnvironmentData(IDLE_MS_NAME, idleMs)
}

/** Returns a function for a worker thread to call at the end of each job. */
export function idleCollector(hasJob: () => boolean): () => void {
  const idleMs = getEnvironmentData(IDLE_MS_NAME)
  if (typeof idleMs !== 'number') return () => {}
  const bufferBytes = () => getHeapStatistics().external_memory
  let collect: Collect | undefined
  let keptBytes = bufferBytes()
  const timer = setTimeout(() => {
    if (hasJob() || bufferBytes() - keptBytes < NEW_BYTES_MIN) return
    collect ??= collectorOfV8()
    collect()
    // V8 frees the buffers in the background, and waits for that when the next collection begins.
    collect({ type: 'minor' })
    keptBytes = bufferBytes()
  }, idleMs).unref()
  return () => {
    keptBytes = Math.min(keptBytes, bufferBytes())
    timer.refresh()
  }
}
