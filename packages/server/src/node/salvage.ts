import { type Disk, type Ports, systemCode, unlessMissing } from '@cassiopeia/env'
import { partitionOf, partitionOfKeyAt } from '@cassiopeia/placement'
import {
  CassioError,
  type ClusterMap,
  FeatureLevel,
  featureLevelOf,
  keyspaceById,
  keyspaceIdOfKey,
  pack,
  unpack,
} from '@cassiopeia/protocol'
import {
  damageOfRecord,
  loadSalvage,
  readRecord,
  removeIfThere,
  type SalvageReport,
  syncDirectory,
  WatermarkedDisk,
  writeRecord,
} from '@cassiopeia/storage'
import { ClusterView } from '../cluster/topology/cluster-view'
import { DiskMark } from '../cluster/topology/disk-mark'
import { readIdentity, readLastGeneration } from '../cluster/topology/node-identity'
import { hasOnlyCopy, type LossRecord, ownPartitions } from './directory-check'
import { laneDirectory } from './lane-directories'
import { findLostId, readIntactMap } from './lost-identity'
import { ACCEPT_FILE } from './set-aside'

export interface SalvageRequest {
  /** Whether to take back the files that `accept-damage` has set aside, too. */
  readonly withSetAside: boolean
  readonly onProgress?: (directory: string, filesDone: number, files: number) => void
}

export interface Salvaged extends SalvageReport {
  readonly directory: string
}

/**
 * Salvages the stores of a stopped node and its lanes that have lost their manifest.
 *
 * A salvaged store may lack cells, or have deleted ones. So the loss of replicas is recorded before
 * the new manifest is written, and the node's next start rebuilds all that other nodes have. The
 * loss of only copies is accepted last, since a start without a manifest would set all files aside.
 *
 * @returns a report for each store that was changed.
 * @throws CassioError CASSIO_INVALID if no node has used the directory, CASSIO_LOCKED if it is in
 * use, CASSIO_CORRUPT; the disk's errors.
 */
export async function salvageNode(
  dataDirectory: string,
  request: SalvageRequest,
  { disk, clock }: Pick<Ports, 'disk' | 'clock'>,
): Promise<Salvaged[]> {
  const list = async (path: string) => (await unlessMissing(disk.list(path))) ?? []
  const lanes = (await list(`${dataDirectory}/lanes`)).map(Number).filter((lane) => lane > 0)
  const directories: string[] = []
  for (const directory of [0, ...lanes].map((lane) => laneDirectory(dataDirectory, lane))) {
    if ((await list(directory)).includes('commit-log')) directories.push(directory)
  }
  if (directories.length === 0) {
    const advice = "Give the node's --data. Those of cassio cluster are named DIR/PORT."
    throw new CassioError('CASSIO_INVALID', `${dataDirectory} has no node's data`, { advice })
  }
  const locks = []
  try {
    for (const directory of directories) locks.push(await lock(disk, directory))
    const reports: Salvaged[] = []
    for (const directory of directories) {
      const report = await salvage(disk, directory, request, Math.floor(clock.wallMs()))
      if (report !== undefined) reports.push({ directory, ...report })
    }
    return reports
  } finally {
    for (const held of locks) await held.release()
  }
}

function lock(disk: Disk, directory: string): ReturnType<Disk['lock']> {
  return disk.lock(`${directory}/LOCK`).catch((error) => {
    if (systemCode(error) !== 'ELOCKED') throw error
    const advice = 'Stop the node first.'
    throw new CassioError('CASSIO_LOCKED', `the store in ${directory} is in use`, { advice })
  })
}

async function salvage(
  disk: Disk,
  directory: string,
  { withSetAside, onProgress }: SalvageRequest,
  wallMs: number,
): Promise<SalvageReport | undefined> {
  const lostId = await findLostId(disk, directory)
  const identity = lostId === undefined ? await readIdentity(disk, directory) : undefined
  const nodeId = lostId ?? identity?.nodeId
  if (nodeId === undefined) return undefined
  const mark = await DiskMark.open(`${directory}/mark`, disk, nodeId)
  const generation = identity ? await readLastGeneration(disk, directory, identity) : 0
  const marked =
    mark.storedGeneration < generation ? disk : new WatermarkedDisk(disk, mark.watermarks)
  const isManifestLost =
    !(await disk.list(directory)).includes('MANIFEST') ||
    (await damageOfRecord(marked, `${directory}/MANIFEST`)) !== undefined
  const names = [
    ...(await disk.list(`${directory}/commit-log`)),
    ...((await unlessMissing(disk.list(`${directory}/tables`))) ?? []),
  ]
  const hasSetAside = withSetAside && names.some((name) => name.includes('.damaged-'))
  if (!isManifestLost && !hasSetAside) return undefined
  const map = await readIntactMap(disk, directory)
  if (map === undefined) {
    const advice = 'Start the node once, so that it gets the map again. Then repeat this command.'
    throw new CassioError('CASSIO_CORRUPT', `${directory}/cluster-map is damaged too`, { advice })
  }
  const view = new ClusterView(map, nodeId, new Map())
  await removeIfThere(disk, `${directory}/${ACCEPT_FILE}`)
  await recordLoss(marked, disk, `${directory}/losses`)
  const report = await loadSalvage().salvageStore(disk, {
    ...layoutOf(map, new Set(ownPartitions(view))),
    directory,
    isManifestLost,
    withSetAside,
    wallMs,
    onProgress: (done, files) => onProgress?.(directory, done, files),
  })
  if (hasOnlyCopy(view)) {
    await (await disk.open(`${directory}/${ACCEPT_FILE}`, 'create')).close()
    await syncDirectory(disk, directory)
  }
  return report
}

function layoutOf(map: ClusterMap, own: ReadonlySet<number>) {
  const { partitionBits } = map
  const featureLevel = featureLevelOf(map)
  return {
    partitions: 2 ** partitionBits,
    featureLevel,
    partitionOf: (hash: number, bytes: Uint8Array, from: number, to: number) =>
      featureLevel < FeatureLevel.colocatedKeys
        ? partitionOf(hash, partitionBits)
        : partitionOfKeyAt(bytes, from, to, hash, partitionBits),
    // A new keyspace may have the partitions of a purged one, but never its id.
    isWanted: (partition: number, key: Buffer) =>
      own.has(partition) &&
      (partition >>> partitionBits === 0 || keyspaceById(map, keyspaceIdOfKey(key)) !== undefined),
  }
}

async function recordLoss(marked: Disk, disk: Disk, path: string): Promise<void> {
  // A damaged record stands for every loss.
  if ((await damageOfRecord(marked, path)) !== undefined) return
  const bytes = await readRecord(disk, path)
  const { replicas: _, kept: __, ...known } = (bytes ? unpack(bytes) : { losses: [] }) as LossRecord
  const losses = [...new Set([...known.losses, 'replicas'])]
  await writeRecord(disk, path, pack({ ...known, losses, cause: 'its store was salvaged' }))
}
