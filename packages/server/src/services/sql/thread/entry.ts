import type { WorkerEntry } from '@cassiopeia/env'

/** The function that the SQL view's thread runs. The node's own thread does not load SQLite. */
export const sqlEntry: WorkerEntry = Object.freeze({
  run: (job, context) =>
    (require('./sql-thread') as typeof import('./sql-thread')).runSqlView(job, context),
  // A bundle has the module in a separate file beside it.
  module: __filename.replace(/[^/\\]+(\.\w+)$/, 'sql-thread$1'),
  name: 'runSqlView',
} satisfies WorkerEntry)
