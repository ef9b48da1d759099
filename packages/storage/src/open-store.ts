import { type DiskLock, messageOf, nodePorts, systemCode } from '@cassiopeia/env'
import { CassioError, featureLevelOf } from '@cassiopeia/protocol'
import { LogReplay } from './commit-log/replay'
import { LogWriter } from './commit-log/writer'
import { DiskSpaceMonitor, mergeHeadroomOf } from './engine/budgets/disk-space'
import { cacheBytes } from './engine/budgets/memory-budget'
import type { StorePorts } from './engine/engine-parts'
import { PartitionRule } from './engine/partition-rule'
import { StoreEngine } from './engine/store-engine'
import { FileCache } from './engine/versions/file-cache'
import { TableSet } from './engine/versions/table-set'
import { Replayer } from './engine/write/replayer'
import { WAITING_MAX } from './engine/write/write-delay'
import { KeyValueStore } from './key-value/key-value-store'
import { Manifest } from './manifest/manifest'
import { ChunkPool } from './memtable/chunk-pool'
import { parseStoreOptions, type StoreOptions, type StoreSettings } from './options'
import { RereadingDisk } from './rereading-disk'
import type { CellStore } from './store'
import { BlockCache } from './table/block-cache'
import { segmentFile } from './values/value-file-id'
import { watermarksOf } from './watermarks'

/** Each opening that writes adds a short segment. A store that finds more of them flushes. */
const SHORT_SEGMENTS_MAX = 32

/**
 * Opens the key-value store in `options.directory`, and creates the directory when it is missing.
 *
 * @param ports Clock, disk, threads and so on. Default: the real ones, without a log.
 * @throws CassioError CASSIO_CONFIG: wrong options; CASSIO_LOCKED: another process uses the
 *   directory; CASSIO_CORRUPT: damage that no crash explains; CASSIO_STORAGE: the disk failed.
 */
export async function openStore(
  options: StoreOptions,
  ports: StorePorts = nodePorts(),
): Promise<KeyValueStore> {
  const settings = parseStoreOptions(options)
  const { partitionOf, partitions } = settings
  const cells = await openDirectory(settings, options, ports, true)
  const { clock, timers } = ports
  return new KeyValueStore(cells, { clock, timers, partitionOf, partitions })
}

/** Like `openStore`, but opens the underlying cell store, whose caller supplies the stamps. */
export async function openCellStore(options: StoreOptions, given: StorePorts): Promise<CellStore> {
  return openDirectory(parseStoreOptions(options), options, given, false)
}

/**
 * @param usesRealPath Keeps the store in the directory that it has locked, even if the program
 *   changes its working directory, or a symbolic link in the path gets another target.
 */
async function openDirectory(
  parsed: StoreSettings,
  options: StoreOptions,
  given: StorePorts,
  usesRealPath: boolean,
): Promise<CellStore> {
  let { directory } = parsed
  try {
    await given.disk.makeDirectory(directory)
    if (usesRealPath && given.disk.realPath) directory = await given.disk.realPath(directory)
    const settings = { ...parsed, directory }
    // A node's disk already rereads, and wrapping it would hide its watermarks.
    const isOfNode = watermarksOf(given.disk) !== undefined
    const ports = isOfNode ? given : { ...given, disk: new RereadingDisk(given, directory) }
    const lock = await ports.disk.lock(`${directory}/LOCK`)
    try {
      return await openLocked(settings, options.featureLevelMax ?? Infinity, ports, lock)
    } catch (error) {
      await lock.release().catch((failure: unknown) => {
        // Only log this error: the first error explains why opening failed.
        ports.logger.warn('lock not released', { error: messageOf(failure) })
      })
      throw error
    }
  } catch (error) {
    throw asOpeningError(parsed.directory, error)
  }
}

/** @param levelLimit A store with a higher feature level is refused. */
async function openLocked(
  settings: StoreSettings,
  levelLimit: number,
  ports: StorePorts,
  lock: DiskLock,
): Promise<CellStore> {
  const { directory } = settings
  const { disk, logger, clock } = ports
  const startedMs = clock.monotonicMs()
  lock.onRestored?.(() => {
    const event = 'lock files were deleted and are restored; keep cleaners out of the directory'
    logger.warn(event, { directory })
  })
  const logDirectory = `${directory}/commit-log`
  const tableDirectory = `${directory}/tables`
  // A node's watermarks show whether it has lost a part of its log.
  if (watermarksOf(disk) === undefined) await checkLogFolder(directory, ports)
  await disk.makeDirectory(logDirectory)
  await disk.makeDirectory(tableDirectory)
  const manifest = await Manifest.open(disk, directory, settings.partitions)
  checkFeatureLevelMax(directory, featureLevelOf(manifest.state), levelLimit)
  const space = new DiskSpaceMonitor(directory, settings.diskReserveBytes, ports)
  const cache = new BlockCache(cacheBytes(settings, 0), settings.blockBytes)
  let engine: StoreEngine | undefined
  const onFailed = (cause: unknown) => engine?.fail(cause)
  const tables = await TableSet.open({
    directory: tableDirectory,
    logDirectory,
    disk: new FileCache(disk, settings.openFilesMax),
    logger,
    manifest,
    cache,
    onFailed,
    // Damage found during opening is not reported: the caller checks for damage afterwards.
    onDamage: () => engine !== undefined && settings.onDamage(),
  })
  try {
    const pool = new ChunkPool(settings.memtableBytes)
    const rule = new PartitionRule(settings, () => featureLevelOf(manifest.state))
    const replayer = new Replayer({ ...settings, partitionOf: rule.partitionOf }, pool)
    const isKept = (segment: number) => tables.values.isUsed(segmentFile(segment))
    const replay = new LogReplay(logDirectory, manifest.state.logFirst, ports, replayer, isKept)
    const { sealed, report } = await replay.run()
    replayer.finish()
    const { memtables } = replayer
    await tables.removeOrphans()
    // Raise the feature level last, so that older releases can read the store if opening fails.
    await tables.raiseFeatureLevel(settings.featureLevelMax)
    const recovered = {
      ...report,
      tables: manifest.state.tables.length,
      durationMs: clock.monotonicMs() - startedMs,
    }
    logger.info('store opened', { ...recovered, durationMs: Math.round(recovered.durationMs) })
    const log = new LogWriter(
      { ...settings, directory: logDirectory },
      ports,
      sealed,
      manifest.state.logFirst,
      onFailed,
    )
    space.mergeHeadroom = () => mergeHeadroomOf(tables.state)
    space.unflushedBytes = () => memtables.reduce((sum, { usedBytes }) => sum + usedBytes, 0)
    space.lacksMemory = () =>
      memtables.length > WAITING_MAX && memtables.at(-1)!.usedBytes >= settings.memtableBytes
    await space.measure()
    engine = new StoreEngine(
      { settings, ports, lock, tables, cache, space, memtables, pool, recovered, rule },
      log,
    )
    const isScattered = log.segments - log.bytes / settings.segmentBytes > SHORT_SEGMENTS_MAX
    if (!space.full && (isScattered || space.unflushedBytes() > settings.memoryBytesMax)) {
      // The flusher reports its own failures, and tries again.
      const flushed = engine.flush().catch(() => {})
      // A brief program would cancel the flush by closing the store. A node runs long enough.
      if (watermarksOf(disk) === undefined) await flushed
    }
    return engine
  } catch (error) {
    space.close()
    await tables.close()
    throw error
  }
}

/**
 * Refuses a store that has lost the folder of its log. But some ways of copying leave out empty
 * folders, and such a copy must open. Only an empty `tables` shows that this is no such copy.
 */
async function checkLogFolder(directory: string, { disk, logger }: StorePorts): Promise<void> {
  const names = await disk.list(directory)
  if (!names.includes('MANIFEST') || names.includes('commit-log')) return
  const path = `${directory}/commit-log`
  if (names.includes('tables') && (await disk.list(`${directory}/tables`)).length === 0) {
    const message = `${path} is missing, with all writes since the last flush`
    const advice = 'Put the folder back. To go on without these writes, create it.'
    throw new CassioError('CASSIO_CORRUPT', message, { advice })
  }
  logger.warn('the folder of the log is missing; unless it was empty, writes are lost', { path })
}

/**
 * Refuses a `featureLevelMax` below the store's feature level. That option promises that a
 * downgrade to the given level stays possible, but the store is already past that level.
 * @throws CassioError CASSIO_CONFIG.
 */
export function checkFeatureLevelMax(directory: string, level: number, max: number): void {
  if (level <= max) return
  throw new CassioError(
    'CASSIO_CONFIG',
    `the data in ${directory} has feature level ${level}, but featureLevelMax is ${max}`,
    { advice: 'A level never falls: leave the option out. To go back, use an export or a backup.' },
  )
}

function asOpeningError(directory: string, error: unknown): CassioError {
  if (error instanceof CassioError) return error
  if (systemCode(error) === 'ELOCKED') {
    const message = `the store in ${directory} is in use: ${messageOf(error)}`
    return new CassioError('CASSIO_LOCKED', message, {}, { cause: error })
  }
  const message = `the store in ${directory} cannot be opened: ${messageOf(error)}`
  return new CassioError('CASSIO_STORAGE', message, {}, { cause: error })
}
