import type { WorkerEntry } from '@cassiopeia/env'

/** The function that the SQL view's thread runs. The node's own thread does not load SQLite. */
export const sqlEntry: WorkerEntry = Object.freeze({
  run: (job, context) =>
    (require('./sql-thread') as typeof import('./sql-thread')).runSqlView(job, context),
  // The thread's module, beside this file. It is a separate file even in a bundle.
  module: __filename.replace(/[^/\\]+(\.\w+)$/, 'sql-thread$1'),
  name: 'runSqlView',
} satisfies WorkerEntry)
