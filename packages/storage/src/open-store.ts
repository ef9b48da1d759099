import { type DiskLock, messageOf, nodePorts, systemCode } from '@cassiopeia/env'
import { CassioError, FEATURE_LEVEL_MIN, featureLevelOf } from '@cassiopeia/protocol'
import { BATCH_HEADER_BYTES } from './commit-log/format'
import { LogDamage, LogReplay } from './commit-log/replay'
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
import { WRITABLE_LEVEL_MIN } from './manifest/writable-level'
import { ChunkPool } from './memtable/chunk-pool'
import { parseStoreOptions, type StoreOptions, type StoreSettings } from './options'
import { RereadingDisk } from './rereading-disk'
import type { CellStore } from './store'
import { BlockCache } from './table/block-cache'
import { segmentFile } from './values/value-file-id'
import { WATERMARK_FILE, WatermarkFile } from './watermark-file'
import { WatermarkedDisk } from './watermarks'

/** Each opening that writes adds a short segment. A store that finds more of them flushes. */
const SHORT_SEGMENTS_MAX = 32

/**
 * Opens the key-value store in `options.directory`, and creates the directory when it is missing.
 * It raises the store's feature level to that of the previous release, which cannot be undone.
 *
 * @param ports Clock, disk, threads and so on. Default: the real ones, without a log.
 * @throws CassioError CASSIO_CONFIG: wrong options; CASSIO_LOCKED: another process uses the
 *   directory; CASSIO_CORRUPT: damage that no crash explains, such as a lost log file;
 *   CASSIO_STORAGE: the disk failed.
 */
export async function openStore(
  options: StoreOptions,
  ports: StorePorts = nodePorts(),
): Promise<KeyValueStore> {
  const { partitionOf, partitions } = parseStoreOptions(options)
  const cells = await openEmbedded(options, ports)
  const { clock, timers } = ports
  return new KeyValueStore(cells, { clock, timers, partitionOf, partitions })
}

/**
 * Opens the cell store below `openStore`. It does for itself what a node does for its store: it
 * reads bad sectors again, and keeps watermarks.
 */
export async function openEmbedded(options: StoreOptions, given: StorePorts): Promise<CellStore> {
  const parsed = parseStoreOptions(options)
  let { directory } = parsed
  try {
    await given.disk.makeDirectory(directory)
    // The store stays in the directory that it has locked, even if the program changes its working
    // directory, or a symbolic link in the path gets another target.
    directory = (await given.disk.realPath?.(directory)) ?? directory
    const rereading = new RereadingDisk(given, directory)
    const file = new WatermarkFile(directory, { ...given, disk: rereading })
    const disk = new WatermarkedDisk(rereading, file.watermarks)
    const opened = await lockAndOpen({ ...parsed, directory }, { ...given, disk }, file)
    // A brief program would cancel the flush by closing the store.
    await opened.flushed
    return opened.store
  } catch (error) {
    if (error instanceof LogDamage) throw lostLogError(directory, error)
    throw asOpeningError(parsed.directory, error)
  }
}

/**
 * Opens the cell store of a node, whose caller supplies the stamps. It notices a lost log only if
 * the caller's disk is a `WatermarkedDisk`. The store keeps its feature level until the caller
 * raises it.
 */
export async function openCellStore(options: StoreOptions, ports: StorePorts): Promise<CellStore> {
  const settings = parseStoreOptions(options)
  try {
    await ports.disk.makeDirectory(settings.directory)
    return (await lockAndOpen(settings, ports)).store
  } catch (error) {
    throw asOpeningError(settings.directory, error)
  }
}

interface Opened {
  readonly store: CellStore
  /** The flush of a log that is too large or too scattered. Never rejects. */
  readonly flushed: Promise<void> | undefined
}

async function lockAndOpen(
  settings: StoreSettings,
  ports: StorePorts,
  watermarkFile?: WatermarkFile,
): Promise<Opened> {
  const lock = await ports.disk.lock(`${settings.directory}/LOCK`)
  try {
    await watermarkFile?.read()
    return await openLocked(settings, ports, lock, watermarkFile)
  } catch (error) {
    await lock.release().catch((failure: unknown) => {
      // Only log this error: the first error explains why opening failed.
      ports.logger.warn('lock not released', { error: messageOf(failure) })
    })
    throw error
  }
}

/** @param watermarkFile Given for a store without a node. */
async function openLocked(
  settings: StoreSettings,
  ports: StorePorts,
  lock: DiskLock,
  watermarkFile: WatermarkFile | undefined,
): Promise<Opened> {
  const { directory } = settings
  const { disk, logger, clock } = ports
  const startedMs = clock.monotonicMs()
  lock.onRestored?.(() => {
    const event = 'lock files were deleted and are restored; keep cleaners out of the directory'
    logger.warn(event, { directory })
  })
  const logDirectory = `${directory}/commit-log`
  const tableDirectory = `${directory}/tables`
  await disk.makeDirectory(logDirectory)
  await disk.makeDirectory(tableDirectory)
  const isEmbedded = watermarkFile !== undefined
  // Not the highest level, so that a program can go back to the previous release.
  const firstLevel = isEmbedded ? FEATURE_LEVEL_MIN : WRITABLE_LEVEL_MIN
  const manifest = await Manifest.open(disk, directory, settings.partitions, firstLevel)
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
    if (isEmbedded) await tables.raiseFeatureLevel(firstLevel)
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
      {
        settings,
        ports,
        lock,
        tables,
        cache,
        space,
        memtables,
        pool,
        recovered,
        rule,
        watermarkFile,
      },
      log,
    )
    // The watermark may be missing or behind: after a crash, or after a run of an earlier release.
    // An empty batch at the end of the log shows that everything before it is durable.
    const last = sealed.at(-1)
    if (last !== undefined && last.fileBytes > last.durableBytes) {
      const end = [last.number, last.durableBytes + BATCH_HEADER_BYTES]
      watermarkFile?.watermarks.note(logDirectory, end)
    }
    const isScattered = log.segments - log.bytes / settings.segmentBytes > SHORT_SEGMENTS_MAX
    const isDue = !space.full && (isScattered || space.unflushedBytes() > settings.memoryBytesMax)
    // The flusher reports its own failures, and tries again.
    return { store: engine, flushed: isDue ? engine.flush().catch(() => {}) : undefined }
  } catch (error) {
    space.close()
    await tables.close()
    throw error
  }
}

/** Adds the advice for a store without a node, which has no replicas to get the writes from. */
function lostLogError(directory: string, damage: LogDamage): CassioError {
  const message = `${damage.finding}. Acknowledged writes may be lost`
  const files = damage.isOnlyShort
    ? ''
    : `move ${damage.file} and all later files out of commit-log, and `
  const advice =
    'Put the files of commit-log back, or restore a backup. To go on without the lost writes, ' +
    `${files}delete ${directory}/${WATERMARK_FILE}.`
  return new CassioError('CASSIO_CORRUPT', message, { advice }, { cause: damage })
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
