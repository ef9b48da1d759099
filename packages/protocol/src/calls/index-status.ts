/** An index of a CQL table, on the members that have answered. */
export interface IndexStatus {
  /** The keyspace of the indexed table. */
  readonly keyspace: string
  /** The name of the indexed table. */
  readonly table: string
  /** The name of the index or materialized view. */
  readonly name: string
  /** Whether all these members have built it. Until then, queries may scan the table. */
  readonly isBuilt: boolean
  /** The progress of the slowest build, from 0 to 1. */
  readonly progress: number
  /** An estimate of all copies, without compression. A node that has just started counts less. */
  readonly bytes: number
  /** The number of members that have not answered. */
  readonly membersMissing: number
}
