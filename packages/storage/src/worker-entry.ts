import type { WorkerEntry } from '@cassiopeia/env'
import { runStoreJob } from './jobs/run-job'

export { runStoreJob }

/** The function that the store's threads run. */
export const storageEntry: WorkerEntry = Object.freeze({
  run: runStoreJob,
  // The path is derived from this file's name: a bundle contains this module, and has the entry in
  // a separate file beside it.
  module: __filename.replace(/[^/\\]+(\.\w+)$/, 'worker-entry$1'),
  name: 'runStoreJob',
  // A store has up to four threads. Frequent collections also free their buffers sooner.
  youngHeapMib: 3,
})
