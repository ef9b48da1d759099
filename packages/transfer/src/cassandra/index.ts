/**
 * Copies a keyspace of a running Cassandra while programs write to both sides, and compares them.
 *
 * - `read-schema.ts`, `translate-schema.ts` and `plan-import.ts` decide what to create, and list
 *   the gaps. `finished-imports.ts` knows which tables were imported before.
 * - `records.ts` and `record-writes.ts` convert between rows and statements. The second has the
 *   rules that keep a copy from undoing a write, and `safe-repair.ts` has those for a repair.
 * - `table-side.ts` sends the requests, and `request-window.ts` bounds them.
 * - `copy-range.ts`, `compare-range.ts` and `settle-records.ts` work on one range of tokens;
 *   `run-import.ts` goes through all ranges.
 *
 * @see docs/guides/from-cassandra.md
 */
export { CassandraCheckpointFile } from './checkpoint-file'
export { type ImportPlan, type PlanOptions, planImport } from './plan-import'
export {
  type CassandraCheckpoint,
  CassandraRun,
  type CassandraRunOptions,
  type CassandraTotals,
  tableIdsOf,
} from './run-import'
export type { RowFinding } from './table-job'
