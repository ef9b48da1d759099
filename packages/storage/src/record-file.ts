import { type Disk, isDiskFull, parentOf, systemCode, unlessMissing } from '@cassiopeia/env'
import { CassioError, crc32 } from '@cassiopeia/protocol'
import { removeIfThere, syncDirectory, syncFile } from './file-operations'
import { watermarksOf } from './watermarks'

/**
 * A record file holds one small payload, which is only replaced as a whole: a node's identity, its
 * cluster map, or the time that its clock has reserved.
 * @see docs/internals/formats/record-file.md
 *
 *   0  4 B  magic 'CREC'
 *   4  u16  format version
 *   6  u16  counts the writes, from 1 to 65,535 and around; 0 if they are not counted
 *   8  u32  bytes of payload
 *  12  u32  CRC-32 of bytes 0 to 11 and the payload
 *  16  payload, to the end of the file
 */
const HEADER_BYTES = 16
const MAGIC = 0x43524543
const VERSION = 1
const COUNTER_AT = 6
const COUNTER_MAX = 65_535
const CRC_AT = 12
/** Bounds the memory of a read or write, because both hold the whole record in memory. */
export const RECORD_BYTES_MAX = 64 * 1024 * 1024

interface RecordOptions {
  /** If false, a power cut may leave the old payload, or a damaged file. */
  readonly isSynced?: boolean
  /** A higher format version has the same layout. It keeps out readers that do not expect it. */
  readonly version?: number
}

/**
 * @returns the payload, or undefined when there is no such file.
 * @throws CassioError CASSIO_CORRUPT when the file is not exactly what was written.
 */
export async function readRecord(
  disk: Disk,
  path: string,
  versionMax = VERSION,
): Promise<Buffer | undefined> {
  const bytes = await unlessMissing(disk.readFile(path))
  if (bytes === undefined) return undefined
  const fault = damageOf(bytes) ?? versionFaultOf(bytes, versionMax)
  if (fault === undefined) return bytes.subarray(HEADER_BYTES)
  throw new CassioError('CASSIO_CORRUPT', `${path} is damaged: ${fault}. Restore a backup.`)
}

/**
 * Replaces the record. After a crash the file holds either the old payload or the new one, never a
 * part. Once the promise has resolved, it holds the new one. The directory must exist.
 *
 * The caller must not write the same path twice at a time: both calls would use the same temporary
 * file.
 *
 * @throws RangeError when the payload is larger than `RECORD_BYTES_MAX`; otherwise the disk's own
 * error, and then the file holds the old payload or the new one.
 */
export async function writeRecord(
  disk: Disk,
  path: string,
  payload: Buffer,
  options: RecordOptions = {},
): Promise<void> {
  const watermarks = watermarksOf(disk)
  if (watermarks?.of(path) === undefined) return replaceFile(disk, path, payload, options)
  const copy = { payload: Buffer.from(payload), version: options.version ?? VERSION }
  const restoring = watermarks.records.get(path)?.restoring
  watermarks.records.delete(path)
  if (restoring !== undefined) await restoring
  await replaceFile(disk, path, copy.payload, options)
  watermarks.records.set(path, copy)
}

/**
 * Reads all watermarked records, and writes the damaged ones again from memory. The records' owners
 * may write meanwhile. Wait for the promise before the next call.
 * @param onDamage Called for each damaged record, with the disk's error if it is still damaged.
 */
export async function restoreRecords(
  disk: Disk,
  onDamage: (path: string, damage: string, failure?: unknown) => void,
): Promise<void> {
  const watermarks = watermarksOf(disk)
  for (const [path, copy] of [...(watermarks?.records ?? [])]) {
    const damage = await unlessMissing(disk.readFile(path)).then(
      (bytes) => (bytes ? damageSince(bytes, watermarks!.of(path)?.[0]) : 'it is missing'),
      (error) => (systemCode(error) === 'EIO' ? 'it cannot be read' : undefined),
    )
    if (damage === undefined || watermarks!.records.get(path) !== copy) continue
    copy.restoring = replaceFile(disk, path, copy.payload, copy).catch((error) => error)
    onDamage(path, damage, await copy.restoring)
    copy.restoring = undefined
  }
}

async function replaceFile(
  disk: Disk,
  path: string,
  payload: Buffer,
  { isSynced = true, version = VERSION }: RecordOptions,
): Promise<void> {
  if (payload.length > RECORD_BYTES_MAX) {
    throw new RangeError(`a record holds up to ${RECORD_BYTES_MAX} bytes, not ${payload.length}`)
  }
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUInt32BE(MAGIC, 0)
  header.writeUInt16BE(version, 4)
  const watermarks = watermarksOf(disk)
  const known = watermarks?.of(path)
  const counter = known === undefined ? 0 : ((known[0] ?? 0) % COUNTER_MAX) + 1
  header.writeUInt16BE(counter, COUNTER_AT)
  header.writeUInt32BE(payload.length, 8)
  header.writeUInt32BE(crcOf(header, payload), CRC_AT)
  const aside = `${path}.aside`
  // An earlier crash before the rename may have left this file.
  await removeIfThere(disk, aside)
  const file = await disk.open(aside, 'create')
  try {
    await file.append([header, payload])
    if (isSynced) await syncFile(file)
  } catch (error) {
    // Free the little space that this file takes: other writes need it.
    if (isDiskFull(error)) await removeIfThere(disk, aside).catch(() => {})
    throw error
  } finally {
    await file.close()
  }
  await disk.rename(aside, path)
  if (!isSynced) return
  await syncDirectory(disk, parentOf(path))
  if (known !== undefined) watermarks!.note(path, [counter])
}

/**
 * Checks a record by its checksum and its watermark, and has its writes counted from now on. After
 * a finding, the caller must remove or replace the file.
 * @returns what is wrong with it. A later format is no damage.
 */
export async function damageOfRecord(disk: Disk, path: string): Promise<string | undefined> {
  const bytes = await unlessMissing(disk.readFile(path))
  const watermarks = watermarksOf(disk)
  const [known] = watermarks?.of(path) ?? []
  watermarks?.note(path, [])
  if (bytes === undefined) return known === undefined ? undefined : 'it is missing'
  const damage = damageSince(bytes, known)
  if (damage !== undefined) return damage
  watermarks?.note(path, [bytes.readUInt16BE(COUNTER_AT)])
  const copy = { payload: bytes.subarray(HEADER_BYTES), version: bytes.readUInt16BE(4) }
  watermarks?.records.set(path, copy)
  return undefined
}

/** @param known The counter that the file has had at least. */
function damageSince(bytes: Buffer, known: number | undefined): string | undefined {
  const damage = damageOf(bytes)
  if (damage !== undefined) return damage
  const counter = bytes.readUInt16BE(COUNTER_AT)
  const writesSince = (counter - (known || counter) + COUNTER_MAX) % COUNTER_MAX
  const isEarlier = counter !== 0 && writesSince > COUNTER_MAX / 2
  return isEarlier ? 'it is an earlier version of itself' : undefined
}

function damageOf(bytes: Buffer): string | undefined {
  if (bytes.length < HEADER_BYTES) return 'it is shorter than its header'
  if (bytes.readUInt32BE(0) !== MAGIC) return 'it is not a record file'
  const payload = bytes.subarray(HEADER_BYTES)
  if (bytes.readUInt32BE(8) !== payload.length)
    return 'its length differs from the one in its header'
  return bytes.readUInt32BE(CRC_AT) === crcOf(bytes, payload) ? undefined : 'it fails its checksum'
}

function versionFaultOf(bytes: Buffer, versionMax: number): string | undefined {
  const version = bytes.readUInt16BE(4)
  return version >= VERSION && version <= versionMax
    ? undefined
    : `format version ${version} is unknown`
}

function crcOf(header: Buffer, payload: Buffer): number {
  return crc32(payload, crc32(header.subarray(0, CRC_AT)))
}
