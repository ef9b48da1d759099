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
  RereadingDisk,
  readRecord,
  removeIfThere,
  type SalvageReport,
  syncDirectory,
  WatermarkedDisk,
  writeRecord,
} from '@cassiopeia/storage'
import { ClusterView } from '../cluster/topology/cluster-view'
import { DiskMark } from '../cluster/topology/disk-mark'
import { leastMarkGeneration, readIdentity } from '../cluster/topology/node-identity'
import { noteReported } from './acceptance'
import { isOnlyCopy, type LossRecord, ownPartitions } from './directory-check'
import { laneDirectory } from './lane-directories'
import { findLostId, readIntactMap } from './lost-identity'
import { ACCEPT_FILE, SET_ASIDE } from './set-aside'

const OF_STORE: readonly string[] = ['commit-log', 'tables']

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
 * Set-aside files never cause a rebuild, since two nodes that rebuild at once serve nothing. A node
 * without a loss takes back only what no other node has given it: its only copies, or else all
 * partitions if it has accepted the loss of these files.
 *
 * @returns a report for each store that was changed.
 * @throws CassioError CASSIO_INVALID if no node has used the directory, CASSIO_LOCKED if it is in
 * use, CASSIO_CORRUPT; the disk's errors.
 */
export async function salvageNode(
  dataDirectory: string,
  request: SalvageRequest,
  ports: Pick<Ports, 'disk' | 'clock' | 'timers'>,
): Promise<Salvaged[]> {
  const { disk, clock, timers } = ports
  const list = async (path: string) => (await unlessMissing(disk.list(path))) ?? []
  const lanes = (await list(`${dataDirectory}/lanes`)).map(Number).filter((lane) => lane > 0)
  const directories: string[] = []
  for (const directory of [0, ...lanes].map((lane) => laneDirectory(dataDirectory, lane))) {
    if ((await list(directory)).some((name) => OF_STORE.includes(name))) directories.push(directory)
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
      const rereading = new RereadingDisk({ disk, timers }, directory)
      const report = await salvage(rereading, directory, request, Math.floor(clock.wallMs()))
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
  const generation = identity === undefined ? 0 : leastMarkGeneration(identity)
  const marked =
    mark.storedGeneration < generation ? disk : new WatermarkedDisk(disk, mark.watermarks)
  const isManifestLost =
    !(await disk.list(directory)).includes('MANIFEST') ||
    (await damageOfRecord(marked, `${directory}/MANIFEST`)) !== undefined
  const asideMs = withSetAside ? await timesOfSetAside(disk, directory) : []
  if (!isManifestLost && asideMs.length === 0) return undefined
  const map = await readIntactMap(disk, directory)
  if (map === undefined) {
    const advice = 'Start the node once, so that it gets the map again. Then repeat this command.'
    throw new CassioError('CASSIO_CORRUPT', `${directory}/cluster-map is damaged too`, { advice })
  }
  const view = new ClusterView(map, nodeId, new Map())
  const record = await readLosses(marked, disk, `${directory}/losses`)
  const own = ownPartitions(view)
  const onlyCopies = own.filter((partition) => isOnlyCopy(view, view.rowOf(partition)))
  const isLost = isManifestLost || record === undefined || record.losses.includes('replicas')
  const wasAccepted = asideMs.some((ms) => ms <= (record?.acceptedMs ?? -1))
  const wanted = isLost || (wasAccepted && onlyCopies.length === 0) ? own : onlyCopies
  if (!isLost && wanted.length === 0) return undefined
  await removeIfThere(disk, `${directory}/${ACCEPT_FILE}`)
  // The acceptance also makes the node forget what it has derived from its cells.
  if (!isLost) await accept(disk, directory)
  else if (record !== undefined) await recordLoss(disk, `${directory}/losses`, record)
  else await noteReported(disk, directory, ['replicas', 'votes'])
  const report = await loadSalvage().salvageStore(disk, {
    ...layoutOf(map, new Set(wanted)),
    directory,
    isManifestLost,
    withSetAside,
    wallMs,
    onProgress: (done, files) => onProgress?.(directory, done, files),
  })
  if (isLost && onlyCopies.length > 0) await accept(disk, directory)
  return report
}

async function accept(disk: Disk, directory: string): Promise<void> {
  await (await disk.open(`${directory}/${ACCEPT_FILE}`, 'create')).close()
  await syncDirectory(disk, directory)
}

async function timesOfSetAside(disk: Disk, directory: string): Promise<number[]> {
  const lists = OF_STORE.map((folder) => unlessMissing(disk.list(`${directory}/${folder}`)))
  const names = (await Promise.all(lists)).flatMap((list) => list ?? [])
  return names.flatMap((name) => SET_ASIDE.exec(name)?.[1] ?? []).map(Number)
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

/** @returns undefined if the record is damaged, which stands for every loss. */
async function readLosses(marked: Disk, disk: Disk, path: string): Promise<LossRecord | undefined> {
  if ((await damageOfRecord(marked, path)) !== undefined) return undefined
  const bytes = await readRecord(disk, path)
  return bytes ? (unpack(bytes) as LossRecord) : { losses: [] }
}

async function recordLoss(disk: Disk, path: string, record: LossRecord): Promise<void> {
  const { replicas: _, kept: __, ...known } = record
  const losses = [...new Set([...known.losses, 'replicas'])]
  await writeRecord(disk, path, pack({ ...known, losses, cause: 'its store was salvaged' }))
}
