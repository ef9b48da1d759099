import { type Disk, type Ports, sleep } from '@cassiopeia/env'
import { CassioError, type ClusterMap, pack, unpack } from '@cassiopeia/protocol'
import {
  damageOfRecord,
  readRecord,
  removeIfThere,
  syncDirectory,
  writeRecord,
} from '@cassiopeia/storage'
import type { NodeSettings } from '../base/common/options'
import type { NodeTls } from '../base/transport/node-tls'
import {
  type FormerMember,
  holdsNothing,
  judgeDeparture,
  type Verdict,
} from '../cluster/members/departure'
import { Joining } from '../cluster/topology/joining'
import { rememberCluster } from '../cluster/topology/known-cluster'
import { readIdentity } from '../cluster/topology/node-identity'
import { findLostId, readIntactMap } from './lost-identity'
import type { NodeParts } from './node-parts'
import { SpareSpace } from './spare-space'

/**
 * The option `rejoin`: a node that has left its cluster deletes its data, and joins as a new node.
 *
 * 1. When the node learns of its removal, it writes this record to the file `left`, and stops.
 * 2. The next start locks the directory, and asks the cluster until `judgeDeparture` has decided
 *    whether the data may be deleted.
 * 3. If so, the node notes that in the record, and deletes its files, the identity last. Then it
 *    deletes the record, and starts like any empty node.
 *
 * After a crash before step 1, the node learns of its removal again. After a later crash, the next
 * start continues. The record applies only to the node id that it names, so it can never delete the
 * data of a later node in the same directory.
 *
 * Rejected: asking the cluster at every start, because a member must be able to start while all
 * others are down. Also rejected: emptying the directory, which may hold logs, certificates or
 * `lost+found`.
 */
interface LeftRecord {
  readonly nodeId: string
  /** Whether the node held no replicas any more when it was removed. */
  readonly hasHandedOver: boolean
  /** Set once the node has decided to delete its data. */
  readonly isErasing: boolean
}

const ASK_EVERY_MS = 1_000

/**
 * The small state files to delete, each with its variants such as `NAME.aside`. The file `recovery`
 * stays, so that a `--recover` that is still in the settings does not work a second time.
 */
const RECORDS: readonly string[] = [
  'MANIFEST',
  'clock',
  'keyspaces',
  'losses',
  'mark',
  'promises',
  'purged',
  'replaced',
  'raft',
  'repair',
  'repair-keyspaces',
]
const RECORD_NAME = /^([^.]+)(\.entries|\.recent|\.damaged-\d+|\.generation-\d+)?(\.aside)?$/
/** The name of a folder of hints: the id of a node, or the hash of a datacenter's name. */
const HINTED = /^([0-9a-f-]{36}|datacenter-[0-9a-f]{32})$/

/**
 * Step 1. Call it while the store still locks the directory.
 *
 * @param map The node's latest map; undefined if it was refused before it had one.
 * @returns whether the record was written. If not, the next start learns of the removal again.
 */
export async function noteDeparture(
  { settings, identity: { nodeId }, store, spare, ports }: NodeParts,
  map: ClusterMap | undefined,
): Promise<boolean> {
  // A node gets no cells before its first map. Cells without a map mean that the map was deleted by
  // hand, so the data is kept.
  if (map === undefined && store.newestStamp() !== undefined) return false
  const hasHandedOver = map === undefined || holdsNothing(map, nodeId)
  const record: LeftRecord = { nodeId, hasHandedOver, isErasing: map === undefined }
  try {
    await spare.use(() => writeRecord(ports.disk, leftPath(settings), pack(record)))
    return true
  } catch (error) {
    ports.logger.warn('the removal cannot be recorded', { reason: (error as Error).message })
    return false
  }
}

/**
 * Steps 2 and 3. Does nothing unless the node has left. Waits for as long as the cluster cannot be
 * reached.
 *
 * @throws CassioError CASSIO_REFUSED if the data must stay; system errors.
 */
export async function eraseIfLeft(
  settings: NodeSettings,
  ports: Ports,
  tls: NodeTls | undefined,
): Promise<void> {
  const { disk, logger } = ports
  const { dataDirectory: directory } = settings
  const path = leftPath(settings)
  // With a damaged record, the node learns of its removal again.
  if ((await damageOfRecord(disk, path)) !== undefined) return
  if ((await readRecord(disk, path)) === undefined) return
  const spare = new SpareSpace(directory, ports)
  const lock = await spare.use(() => disk.lock(`${directory}/LOCK`))
  try {
    // Another process may have done the work before this one got the lock.
    const bytes = await readRecord(disk, path)
    if (bytes === undefined) return
    const record = unpack(bytes) as LeftRecord
    const lostId = await findLostId(disk, directory, settings.advertise)
    const isOwn = (lostId ?? (await readIdentity(disk, directory))?.nodeId) === record.nodeId
    let { isErasing } = record
    if (isOwn && !isErasing) {
      const map = await readIntactMap(disk, directory)
      if (map === undefined) throw keptError(directory, 'its cluster map is missing or damaged')
      isErasing = await mayErase({ ...record, map }, settings, ports, tls)
      if (isErasing) {
        await spare.use(() => rememberCluster(disk, directory, map.clusterId))
        await spare.use(() => writeRecord(disk, path, pack({ ...record, isErasing })))
      }
    }
    if (isOwn && isErasing) {
      await erase(disk, directory)
      logger.warn('the data of the former member was deleted', { node: record.nodeId, directory })
    }
    await disk.unlink(path)
    await syncDirectory(disk, directory)
  } finally {
    await lock.release()
  }
}

/** @returns false if the node is a member after all. */
async function mayErase(
  own: FormerMember,
  settings: NodeSettings,
  ports: Ports,
  tls: NodeTls | undefined,
): Promise<boolean> {
  const joining = new Joining(settings, ports, tls)
  try {
    for (let logged = ''; ; await sleep(ports.timers, ASK_EVERY_MS)) {
      const verdict = await askVerdict(joining, own)
      if (verdict.do === 'erase') return true
      if (verdict.do === 'stay') {
        // If nodes disagree about the removal, this node restarts repeatedly. Slow that down.
        await sleep(ports.timers, ASK_EVERY_MS)
        return false
      }
      const { reason } = verdict
      if (verdict.do === 'refuse') throw keptError(settings.dataDirectory, reason)
      if (reason !== logged) ports.logger.info('the node waits to rejoin', { reason })
      logged = reason
    }
  } finally {
    joining.close()
  }
}

async function askVerdict(joining: Joining, own: FormerMember): Promise<Verdict> {
  const { epoch, move } = await joining.progress()
  const { map } = await joining.find()
  if (map.epoch !== epoch) return { do: 'wait', reason: 'the cluster map is changing' }
  return judgeDeparture(own, { map, isMoving: move !== null })
}

/** Deletes the node's files. The identity goes last, so leftover data never gets a new node id. */
export async function erase(disk: Disk, directory: string): Promise<void> {
  const hinted = (await listFolder(disk, `${directory}/hints`)).filter((id) => HINTED.test(id))
  for (const folder of ['commit-log', 'tables', ...hinted.map((id) => `hints/${id}`)]) {
    // The folder may be a mount point, which has a `lost+found`.
    await removeAll(disk, `${directory}/${folder}`, (name) => name !== 'lost+found')
  }
  for (const records of [RECORDS, ['cluster-map'], ['identity']]) {
    await removeAll(disk, directory, (name) => records.includes(RECORD_NAME.exec(name)?.[1] ?? ''))
  }
}

/** Durably deletes the chosen files of a folder. */
async function removeAll(
  disk: Disk,
  folder: string,
  isChosen: (name: string) => boolean,
): Promise<void> {
  const names = await listFolder(disk, folder)
  for (const name of names.filter(isChosen)) await removeIfThere(disk, `${folder}/${name}`)
  // An earlier process may have deleted the files without a sync.
  await syncDirectory(disk, folder)
}

/** Lists a folder. If it is missing, creates it, as the next start would. */
async function listFolder(disk: Disk, folder: string): Promise<string[]> {
  await disk.makeDirectory(folder)
  return disk.list(folder)
}

function leftPath({ dataDirectory }: NodeSettings): string {
  return `${dataDirectory}/left`
}

function keptError(directory: string, reason: string): CassioError {
  const message = `this node has left its cluster, but does not delete its data: ${reason}`
  const advice = `Move ${directory} away and keep it. Then start with an empty directory.`
  return new CassioError('CASSIO_REFUSED', message, { advice })
}
