import { sumOf } from '@cassiopeia/protocol'
import type { LogWriter } from '../commit-log/writer'
import type { StoreStats } from '../store'
import { isLocalTable, storedBytes, TableKind } from '../table/table-info'
import type { Compactor } from './compact/compactor'
import type { EngineParts } from './engine-parts'
import type { Flusher } from './flush/flusher'
import type { StagingMemory } from './flush/staging'
import type { CellCache } from './read/cell-cache'
import type { Committer } from './write/committer'
import type { Throttle } from './write/throttle'

export interface StatsSources {
  readonly parts: EngineParts
  readonly log: LogWriter
  readonly committer: Committer
  readonly throttle: Throttle
  readonly flusher: Flusher
  readonly compactor: Compactor
  readonly staging: StagingMemory
  readonly cells: CellCache
  readonly reads: number
}

export function statsOf(engine: StatsSources): StoreStats {
  const { committer, throttle, flusher, compactor, log, parts } = engine
  const { memtables, tables, cache, space, recovered } = parts
  const indexes = memtables.map(({ memtable }) => memtable)
  const infos = tables.state.tables.map(({ info }) => info)
  const data = infos.filter(({ kind }) => kind === TableKind.data)
  const deletes = infos.filter(({ kind }) => kind === TableKind.tombstones)
  const cellsOf = (some: typeof infos) =>
    sumOf(some, (info) => (isLocalTable({ info }) ? 0 : info.cells))
  const inMemory = sumOf(memtables, ({ memoryBytes }) => memoryBytes)
  const spare = parts.pool.bytes + engine.staging.bytes
  const { blockBytes, filterBytes, indexBytes } = cache
  const loggedBytes = sumOf(indexes, ({ cellBytes }) => cellBytes)
  return {
    cells: sumOf(indexes, (each) => each.keys - each.localKeys) + cellsOf(infos),
    tombstones: sumOf(indexes, (each) => each.tombstones - each.localTombstones) + cellsOf(deletes),
    cellBytes: loggedBytes + sumOf(infos, ({ cellBytes }) => cellBytes),
    diskBytes: loggedBytes + sumOf(infos, storedBytes),
    diskSpareBytes: space.full ? 0 : space.spareBytes,
    memoryBytes: inMemory + spare + engine.cells.bytes + blockBytes + filterBytes + indexBytes,
    memory: {
      memtables: inMemory,
      spare,
      cells: engine.cells.bytes,
      blocks: blockBytes,
      filters: filterBytes,
      indexes: indexBytes,
    },
    logBytes: log.bytes,
    logSegments: log.segments,
    tables: data.length,
    tableBytes: sumOf(data, ({ bytes }) => bytes),
    runs: tables.version.runs.length,
    valueFiles: tables.state.valueFiles.length,
    valueFileBytes: sumOf(tables.state.valueFiles, ({ bytes }) => bytes),
    valueBytes: sumOf(data, (info) => storedBytes(info) - info.bytes),
    deleteTables: deletes.length,
    deleteTableBytes: sumOf(deletes, ({ bytes }) => bytes),
    writes: committer.writes,
    reads: engine.reads,
    syncs: log.syncs,
    slowestSyncMs: log.slowestSyncMs,
    bytesTaken: committer.bytesTaken,
    bytesLogged: log.written,
    bytesFlushed: flusher.bytesFlushed,
    bytesCompacted: compactor.counts.bytesCompacted,
    flushMs: Math.round(flusher.workedMs),
    compactionMs: Math.round(compactor.counts.workedMs ?? 0),
    flushes: flusher.flushes,
    rewrites: flusher.rewrites,
    compactions: compactor.counts.compactions,
    tombstonesPurged: compactor.counts.tombstonesPurged,
    tableLookups: cache.lookups,
    filterFalsePositives: cache.falsePositives,
    cellHits: engine.cells.hits,
    blockReads: cache.reads,
    blockHits: cache.reportHits(),
    throttledMs: throttle.throttledMs,
    diskFull: space.full,
    diskFreeBytes: space.freeBytes,
    damages: tables.damage.damages,
    compactionFailure: compactor.failure,
    recovered,
  }
}
