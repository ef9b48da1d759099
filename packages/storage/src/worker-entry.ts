import type { WorkerEntry } from '@cassiopeia/env'
import { runStoreJob } from './jobs/run-job'

export { runStoreJob }

/** The function that the store's threads run. */
export const storageEntry: WorkerEntry = Object.freeze({
  run: runStoreJob,
  // Derive the path from this file's name: in a bundle, this module is part of the main file, and
  // the worker's entry is a separate file beside it.
  module: __filename.replace(/[^/\\]+(\.\w+)$/, 'worker-entry$1'),
  name: 'runStoreJob',
  // Keep the young heap small: a store has up to four threads, and buffers are freed sooner.
  youngHeapMib: 3,
})
