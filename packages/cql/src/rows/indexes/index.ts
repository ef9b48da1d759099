/**
 * The pure parts of indexes. An index only says which rows need not be read, so a surplus entry
 * costs time, but never changes an answer.
 *
 * - `definition`: all that a replica must know to keep an index, without the schema.
 * - `terms`: the bytes under which a value is found.
 * - `view-terms`: those under which a materialized view finds a row.
 * - `view-selection`: the rows that a view's `WHERE` admits.
 * - `postings`: the entries that one cell adds to an index.
 * - `vectors`: the postings of vectors, and their scores.
 * - `posting-judge`: the rule by which a posting may be removed.
 * - `candidates`: merges the rows that replicas have found.
 *
 * @see docs/internals/indexes.md
 */
export * from './candidates'
export * from './definition'
export * from './posting-judge'
export * from './postings'
export * from './terms'
export * from './vectors'
export * from './view-selection'
export * from './view-terms'
