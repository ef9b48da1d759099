/**
 * `SELECT`.
 *
 * - `query.ts` checks a statement against the schema, with `selection.ts` for the result's columns
 *   and `order-and-groups.ts` for `ORDER BY` and `GROUP BY`.
 * - `select-plan.ts` binds the values of one execution.
 * - `read-pages.ts` reads pages from the store until the result's page is full.
 * - `indexed-reader.ts` makes these pages from the `candidate-rows.ts` that indexes name.
 * - `views/view-reader.ts` makes the pages of a materialized view.
 * - `waves.ts` decides how many rows these two read at a time.
 * - `row-collector.ts` filters, groups and counts their rows.
 * - `result-rows.ts` holds the result within its bounds, and sorts it if necessary.
 * - `nearest-search.ts` finds the `best-rows.ts` for a `nearest-order.ts`, which has no pages.
 * - `paging-state.ts` encodes where the next page begins.
 * - `listed-rows.ts` lets all this run on the rows of a system table.
 */
export { listedRowsReader } from './listed-rows'
export { PAGE_BYTES_MAX, RESULT_BYTES_MAX } from './result-rows'
export { planSelect } from './select-plan'
export { checkViewFilters } from './views/prepared-view'
export { keptIndexes } from './views/selective-index'
