import { by, counter, gauge, type Metric } from './metric'

/** Metrics of the data on a node's disk, and of the cost of reads and writes. */
export const STORE_METRICS: readonly Metric[] = [
  gauge(
    'cassiopeia_keys',
    'The estimated number of keys on this node, without deleted keys. Old versions count until a merge removes them.',
    ({ store }) => store.cells - store.tombstones,
  ),
  gauge(
    'cassiopeia_tombstones',
    'Deleted keys whose tombstones have not been purged yet.',
    ({ store }) => store.tombstones,
  ),
  gauge('cassiopeia_data_bytes', 'Stored keys and values.', ({ store }) => {
    return store.cellBytes
  }),
  gauge(
    'cassiopeia_disk_free_bytes',
    'Free space on the disk of the data; absent if the operating system does not report it.',
    ({ store }) => store.diskFreeBytes,
  ),
  gauge(
    'cassiopeia_disk_full',
    '1 while new values are refused because only the reserve of the disk is left.',
    ({ store }) => Number(store.diskFull),
  ),
  gauge('cassiopeia_disk_used_bytes', 'Size of the data files, by content.', ({ store }) => {
    const { logBytes, tableBytes, deleteTableBytes, valueFileBytes } = store
    return by('kind', {
      log: logBytes,
      tables: tableBytes,
      deletes: deleteTableBytes,
      values: valueFileBytes,
    })
  }),
  counter(
    'cassiopeia_commit_log_bytes',
    'Bytes written to the commit log.',
    ({ store }) => store.bytesLogged,
  ),
  counter('cassiopeia_commit_log_syncs', 'Syncs of the commit log.', ({ store }) => store.syncs),
  gauge(
    'cassiopeia_commit_log_segments',
    'Files of the commit log. Each is deleted after its memtable has been flushed.',
    ({ store }) => store.logSegments,
  ),
  counter('cassiopeia_flushes', 'Memtables written to tables.', ({ store }) => store.flushes),
  counter(
    'cassiopeia_flushed_bytes',
    'Bytes written by flushes.',
    ({ store }) => store.bytesFlushed,
  ),
  counter(
    'cassiopeia_memtable_rewrites',
    'Memtables that needed no flush because most of their cells had been overwritten.',
    ({ store }) => store.rewrites,
  ),
  counter('cassiopeia_merges', 'Merges of tables.', ({ store }) => store.compactions),
  counter(
    'cassiopeia_merged_bytes',
    'Bytes written by merges.',
    ({ store }) => store.bytesCompacted,
  ),
  gauge(
    'cassiopeia_sorted_runs',
    'The most tables that one read may have to search.',
    ({ store }) => store.runs,
  ),
  counter(
    'cassiopeia_table_searches',
    'Tables searched by reads.',
    ({ store }) => store.tableLookups,
  ),
  counter(
    'cassiopeia_block_reads',
    'Blocks of tables that reads needed, from the cache or from a file.',
    ({ store }) => by('from', { cache: store.blockHits, file: store.blockReads }),
  ),
  counter(
    'cassiopeia_write_throttled_seconds',
    'Time for which writes were delayed so that flushes and merges could keep up.',
    ({ store }) => store.throttledMs / 1000,
  ),
  gauge(
    'cassiopeia_damaged_blocks',
    'Damaged blocks that are quarantined.',
    ({ store }) => store.damages.length,
  ),
  gauge(
    'cassiopeia_self_repair_partitions',
    'Partitions that the node must still rebuild after damage to its data directory.',
    ({ replicasToRebuild }) => replicasToRebuild,
  ),
]
