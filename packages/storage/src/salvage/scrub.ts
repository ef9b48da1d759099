import { type Disk, unlessMissing } from '@cassiopeia/env'
import { cellKey, featureLevelOf, keyHash } from '@cassiopeia/protocol'
import { tableName } from '../file-names'
import { JobOutput } from '../jobs/job-output'
import { decodeManifest, encodeManifest, type ManifestTable } from '../manifest/format'
import { WRITABLE_LEVEL_MIN } from '../manifest/writable-level'
import { readRecord, writeRecord } from '../record-file'
import { PartitionSet } from '../table/partition-set'
import { comparePositions } from '../table/position'
import { verifyTable } from '../table/verify'
import { isReference, locationFault, locationOf } from '../values/reference'
import { valueFilePath } from '../values/value-file-id'
import { TABLES } from './salvage'
import { type FoundCell, scrapeTable } from './scrape'

/**
 * Replaces each damaged table of a closed store by a table with its readable cells. The other cells
 * are given up: their keys then have an older version, or none.
 *
 * A new table has a part of the old one's range, so it takes that table's place in its run. Only
 * the write of the manifest changes the store, so after a crash, call this again. It raises a
 * store below `WRITABLE_LEVEL_MIN` to that level.
 *
 * The caller must hold the directory's lock. Errors are the disk's own.
 * @param disk A `RereadingDisk`. With another disk, a bad sector ends the scrub with an error,
 *   instead of showing up as a block with a wrong checksum.
 * @param beforeChange Called with the paths of the damaged tables, unless there are none.
 * @see Cassandra's `nodetool scrub`.
 */
export async function scrubStore(
  disk: Disk,
  directory: string,
  wallMs: number,
  beforeChange: (paths: readonly string[]) => Promise<void>,
): Promise<void> {
  const record = await readRecord(disk, `${directory}/MANIFEST`)
  if (record === undefined) return
  const state = decodeManifest(record)
  const folders = { log: `${directory}/commit-log`, tables: `${directory}/tables` }
  await disk.makeDirectory(folders.tables)
  const numbers = (await disk.list(folders.tables)).map((name) => Number.parseInt(name, 10) || 0)
  let nextNumber = numbers.reduce((next, number) => Math.max(next, number + 1), state.nextNumber)
  const job = { directory: folders.tables, settings: TABLES, createdMs: wallMs }
  const output = new JobOutput(disk, { ...job, firstNumber: nextNumber })
  const damaged: string[] = []
  const tables: ManifestTable[] = []
  for (const entry of state.tables) {
    const path = `${folders.tables}/${tableName(entry.info.number)}`
    const hidden = PartitionSet.of(state.drops.hiddenIn(entry))
    const cells = await readableCells(disk, path, entry, hidden, folders)
    if (cells === 'intact') {
      tables.push(entry)
      continue
    }
    damaged.push(path)
    if (cells.length === 0) continue
    const writer = await output.begin(entry.info.kind)
    for (const { partition, cell } of cells) {
      const key = cellKey(cell, 0)
      writer.add(partition, keyHash(key, 0, key.length), cell, 0, cell.length)
      if (writer.wantsDrain) await writer.drain()
    }
    await output.finish(writer)
    const [info] = await output.handOver()
    tables.push({ ...entry, info: info!, after: undefined })
    nextNumber = info!.number + 1
  }
  if (damaged.length === 0) return
  await beforeChange(damaged)
  const used = new Set(tables.flatMap(({ info }) => (info.values ?? []).map(({ file }) => file)))
  const valueFiles = state.valueFiles.filter(({ file }) => used.has(file))
  const drops = state.drops.neededBy(tables)
  const featureLevel = Math.max(featureLevelOf(state), WRITABLE_LEVEL_MIN)
  const scrubbed = { ...state, tables, valueFiles, drops, nextNumber, featureLevel }
  await writeRecord(disk, `${directory}/MANIFEST`, encodeManifest(scrubbed))
}

type Folders = Parameters<typeof valueFilePath>[0]

/** Returns the cells of a damaged table that can be read, and are neither dropped nor merged. */
async function readableCells(
  disk: Disk,
  path: string,
  { info, after }: ManifestTable,
  hidden: PartitionSet | undefined,
  folders: Folders,
): Promise<FoundCell[] | 'intact'> {
  let isIntact = (await verifyTable(disk, path, info, () => {})).length === 0
  if (isIntact && info.values === undefined) return 'intact'
  const cells: FoundCell[] = []
  for (const found of scrapeTable((await unlessMissing(disk.readFile(path))) ?? Buffer.alloc(0))) {
    if (typeof found === 'number') continue
    const { partition, cell } = found
    const isMerged = after && comparePositions({ partition, key: cellKey(cell, 0) }, after) <= 0
    if (isMerged || hidden?.has(partition)) continue
    if (!isReference(cell, 0) || (await hasValue(disk, cell, folders))) cells.push(found)
    else isIntact = false
  }
  return isIntact ? 'intact' : cells
}

async function hasValue(disk: Disk, reference: Buffer, folders: Folders): Promise<boolean> {
  const location = locationOf(reference, 0)
  const file = await unlessMissing(disk.open(valueFilePath(folders, location.file), 'read'))
  if (file === undefined) return false
  const cell = Buffer.alloc(location.bytes)
  const filled = await file.read(cell, location.at).finally(() => file.close())
  return locationFault(cell, filled, location) === undefined
}
