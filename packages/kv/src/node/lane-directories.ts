/** A machine's directories: lane 0 has the data directory itself, and lane N has `lanes/N` in it. */
import { type Disk, unlessMissing } from '@cassiopeia/env'
import { LANE_COUNTS } from '@cassiopeia/protocol'
import { removeIfThere } from '@cassiopeia/storage'
import type { StoredLane } from '../cluster/members/plan-lanes'
import { readFoundedNode } from '../cluster/topology/node-identity'
import { erase } from './rejoin'

export { planLanes } from '../cluster/members/plan-lanes'

export function laneDirectory(dataDirectory: string, lane: number): string {
  return lane === 0 ? dataDirectory : `${dataDirectory}/lanes/${lane}`
}

/** Reads the input of `planLanes`. The lanes may be running. */
export async function readLanes(
  dataDirectory: string,
  disk: Disk,
): Promise<(StoredLane | undefined)[]> {
  const names = (await unlessMissing(disk.list(`${dataDirectory}/lanes`))) ?? []
  const stored: (StoredLane | undefined)[] = []
  for (let lane = 0; lane < LANE_COUNTS.at(-1)!; lane += 1) {
    const exists = lane === 0 || names.includes(String(lane))
    // A damaged lane is started, and then repairs itself or reports the damage.
    const read = () => readLane(laneDirectory(dataDirectory, lane), disk).catch(() => ({}))
    stored.push(exists ? await read() : undefined)
  }
  return stored
}

async function readLane(directory: string, disk: Disk): Promise<StoredLane | undefined> {
  const node = await readFoundedNode(directory, disk)
  if (node?.map !== undefined) return node
  const list = async (folder: string) => (await unlessMissing(disk.list(directory + folder))) ?? []
  if (node === undefined) return (await list('')).includes('cluster-map') ? {} : undefined
  const names = [...(await list('/tables')), ...(await list('/commit-log'))]
  return { ...node, hasCells: names.some((name) => name !== 'lost+found') }
}

/** Deletes the data of a lane that has left. After a crash, `planLanes` asks for that again. */
export async function eraseLane(directory: string, nodeId: string, disk: Disk): Promise<void> {
  const lock = await disk.lock(`${directory}/LOCK`)
  try {
    const found = await readFoundedNode(directory, disk)
    if (found?.nodeId !== nodeId) throw new Error('the directory has changed')
    await removeIfThere(disk, `${directory}/spare`)
    await erase(disk, directory)
  } finally {
    await lock.release()
  }
}
