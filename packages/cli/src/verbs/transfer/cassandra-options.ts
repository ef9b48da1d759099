import type { VerbOption } from '../verb'

/** The options that only an import from Cassandra takes. A file takes `--table`, too. */
export const CASSANDRA_OPTIONS: readonly VerbOption[] = Object.freeze([
  {
    name: 'table',
    value: 'NAMES',
    summary:
      'the CQL table for the rows of FILE; from Cassandra: only these tables, as users,orders',
  },
  {
    name: 'into',
    value: 'KEYSPACE',
    summary: 'from Cassandra: the keyspace to fill (default: the same name)',
  },
  {
    name: 'accept',
    value: 'KINDS',
    summary: 'from Cassandra: go on despite these gaps, as views,triggers',
  },
  {
    name: 'replication',
    value: 'FACTORS',
    summary: 'from Cassandra: replicas of the new keyspace, as 3 or east=3,west=2',
  },
  { name: 'schema-only', summary: 'from Cassandra: create the tables, and copy no rows' },
  {
    name: 'repair',
    summary: 'from Cassandra, with --verify: copy recent writes that the cluster has missed',
  },
  {
    name: 'overwrite',
    summary: 'from Cassandra, with --repair: also undo writes that only the cluster has',
  },
  {
    name: 'update-only',
    value: 'NAMES',
    summary: 'from Cassandra: tables whose rows are created by UPDATE, never by INSERT',
  },
  {
    name: 'concurrency',
    value: 'RANGES',
    summary: 'from Cassandra: how many ranges are read at a time (default 4)',
  },
  {
    name: 'source-consistency',
    value: 'LEVEL',
    summary: 'the consistency level of reads from Cassandra (default LOCAL_QUORUM)',
  },
  { name: 'source-ca', value: 'PATH', summary: "the CA of Cassandra's certificates" },
  { name: 'source-cert', value: 'PATH', summary: 'a client certificate for Cassandra' },
  { name: 'source-key', value: 'PATH', summary: 'its private key' },
  {
    name: 'source-servername',
    value: 'NAME',
    summary: "the name in Cassandra's certificates, if not their hosts",
  },
])
