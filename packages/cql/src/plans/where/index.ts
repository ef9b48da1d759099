/**
 * The `WHERE` clause.
 *
 * - `restriction.ts` checks each relation against its column, and joins those of one column.
 * - `key-values.ts` computes partition keys and token ranges from the bound values.
 * - `clustering-ranges.ts` computes the ranges of rows.
 * - `row-filter.ts` tests rows against the restrictions that keys and ranges do not cover.
 * - `index-support.ts` says which restrictions an index serves, and `predicates.ts` binds them.
 * - `restrict-keys.ts` has the rules for `UPDATE` and `DELETE`, `restrict-rows.ts` for `SELECT`.
 */

export { BoundLists } from './bound-lists'
export { ALL_ROWS } from './clustering-ranges'
export { COMBINATIONS_MAX } from './key-values'
export { type KeyRestrictions, restrictKeys } from './restrict-keys'
export { type RowRestrictions, restrictRows } from './restrict-rows'
