/**
 * Copies data into and out of a cluster, through a client. The command line for it, with flags and
 * progress messages, is in `packages/cli/src/verbs/transfer`.
 *
 * - `common/` has what all transfers share: the client's interface, progress and local files.
 * - `formats/` reads exports, CSV and JSON, and defines how keys and values are written in them.
 * - `export/` writes the keys of a snapshot, a scan or a backup to a file, and can resume.
 * - `import/` writes or verifies many entries concurrently, and saves checkpoints.
 * - `files/` uploads and downloads stored files, singly or as a whole folder.
 * - `sql/` imports SQLite files, dumps and CSV into SQL tables.
 * - `redis/` copies a running Redis, and follows its changes.
 * - `cassandra/` copies a keyspace of a running Cassandra, and compares it.
 * - `tables/` exports and imports the rows of a CQL table.
 */

export type {
  CassandraCheckpoint,
  CassandraRunOptions,
  CassandraTotals,
  ImportPlan as CassandraPlan,
  PlanOptions as CassandraPlanOptions,
  RowFinding,
} from './cassandra'
export { GAP_KINDS, type Gap } from './cassandra/gaps'
export {
  type CassandraAddress,
  formatCassandra,
  isCassandraUrl,
  readCassandraUrl,
} from './cassandra/source-url'
export type { CopyTarget, TransferClient } from './common/client'
export { fileError } from './common/errors'
export { type OpenInput, openInput } from './common/open-input'
export { checkLocalPath, type Destination, inspectOutput, removeFile } from './common/output-file'
export { type Progress, ProgressMeter } from './common/progress'
export type { Cutter } from './export/cluster-source'
export { keepExportOfOtherCluster } from './export/earlier-export'
export { type ExportCheckpoint, ExportFile, type ExportTarget } from './export/export-file'
export { exportPoint, runExport } from './export/run-export'
export { resultLine, type TableTotals, writeTable } from './export/write-table'
export { copyFile, isSaved, PartFile, saveFile, type Write } from './files/download'
export {
  copyEach,
  filesOfOtherClusters,
  type ListedFile,
  readEarlierFileList,
  readFileList,
  saveFileList,
} from './files/file-list'
export { type FoundFile, inspectInput, loadFile, putResumable, readChunks } from './files/upload'
export { BadLines } from './formats/bad-lines'
export { FileLayout } from './formats/file-layout'
export { firstLine, SEPARATORS } from './formats/find-header'
export { InputWarnings } from './formats/input-warnings'
export { checkJsonElements } from './formats/json-text'
export { type ExportHeader, FORMAT, type RecordBatches, readHeader, VERSION } from './formats/lines'
export { checkTail, readExportLines } from './formats/read-export'
export { FILE_FORMATS, type ReadOptions, readRecords } from './formats/read-records'
export { type EntryInNotation, withApostrophe } from './formats/table-notation'
export { CheckpointFile } from './import/checkpoint'
export { type ImportResult, PartialImportError, prefixed, runImport } from './import/run-import'
export { type Difference, runVerify, type VerifyTotals } from './import/run-verify'
export type { Login } from './redis/connection'
export { CopiedKeys, copiedKeysPath } from './redis/copied-keys'
export type { FollowStatus, RedisCopyTotals } from './redis/copy-redis'
export type { SkippedGroup } from './redis/skipped-keys'
export { formatSource, isSourceUrl, readSourceUrl } from './redis/source-url'
export type { SqlImportTotals } from './sql'
export type { TableTransfer } from './tables'

/** Loads the SQL import on demand, because it pulls in SQLite. */
export function loadSqlImport(): typeof import('./sql') {
  return require('./sql') as typeof import('./sql')
}

/** Loads the Redis import on demand, because its Redis client is slow to load. */
export function loadRedis(): typeof import('./redis') {
  return require('./redis') as typeof import('./redis')
}

/** Loads the import from Cassandra on demand, because it pulls in all of CQL. */
export function loadCassandra(): typeof import('./cassandra') {
  return require('./cassandra') as typeof import('./cassandra')
}

/** Loads the export and import of CQL tables on demand, for the same reason. */
export function loadTables(): typeof import('./tables') {
  return require('./tables') as typeof import('./tables')
}
