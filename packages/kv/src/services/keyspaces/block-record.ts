import type { Disk } from '@cassiopeia/env'
import { CassioError, keyspaceNumber } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'

/**
 * The file `keyspaces` records which keyspace owns each block of partitions: one u32 keyspace id
 * per block in use, ordered by keyspace number. A node without keyspaces has no such file.
 */
const ID_BYTES = 4

/** @returns ids by keyspace number. @throws CassioError CASSIO_CORRUPT; the disk's errors. */
export async function readBlockRecord(disk: Disk, directory: string): Promise<Map<number, number>> {
  const path = `${directory}/keyspaces`
  const bytes = (await readRecord(disk, path)) ?? Buffer.alloc(0)
  const ids = new Map<number, number>()
  for (let at = 0; at + ID_BYTES <= bytes.length; at += ID_BYTES) {
    const id = bytes.readUInt32BE(at)
    ids.set(keyspaceNumber(id), id)
  }
  if (ids.size * ID_BYTES === bytes.length && !ids.has(0)) return ids
  throw new CassioError('CASSIO_CORRUPT', `${path} is not a record of keyspaces`)
}

/** @throws the disk's errors. */
export function writeBlockRecord(
  disk: Disk,
  directory: string,
  ids: ReadonlyMap<number, number>,
): Promise<void> {
  const bytes = Buffer.alloc(ids.size * ID_BYTES)
  const sorted = [...ids].sort(([a], [b]) => a - b)
  sorted.forEach(([, id], i) => void bytes.writeUInt32BE(id, i * ID_BYTES))
  return writeRecord(disk, `${directory}/keyspaces`, bytes)
}
