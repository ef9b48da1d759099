// biome-ignore lint/style/noRestrictedImports: a hash reaches nothing outside.
import { createHash, type Hash } from 'node:crypto'
import type { Entry, RowWrite } from '../../rows'
import type { UniqueSource } from '../../terms'

/**
 * The items of a list are ordered by their paths, which are time UUIDs. An appended item gets the
 * present time. A prepended item gets a time as far before `MIRROR` as the present is after it. So
 * neither needs to read the list. Times are in ticks of 100 ns since 1582, as in the UUIDs.
 */

/** The beginning of 2010, which is 156,037 days after that of the Gregorian calendar. */
const MIRROR = 156_037n * 86_400n * 10_000_000n

export function appendedPaths(count: number, source: UniqueSource): Buffer[] {
  return Array.from({ length: count }, () => source.timeUuid())
}

export function prependedPaths(count: number, source: UniqueSource): Buffer[] {
  const paths = appendedPaths(count, source).reverse()
  return paths.map((path) => withTicks(path, 2n * MIRROR - ticksOf(path)))
}

/**
 * Returns ascending paths that follow `last`, the path of a list's last item. The given paths do
 * not if `last` comes from a node whose clock is ahead.
 */
export function pathsAfter(last: Buffer, paths: readonly Buffer[]): readonly Buffer[] {
  const lowest = ticksOf(last) + 1n
  if (ticksOf(paths[0]!) >= lowest) return paths
  return paths.map((path, at) => moved(path, lowest + BigInt(at)))
}

/** Like `pathsAfter`, for paths that must precede `first`. */
export function pathsBefore(first: Buffer, paths: readonly Buffer[]): readonly Buffer[] {
  const end = ticksOf(first)
  if (ticksOf(paths.at(-1)!) < end) return paths
  return paths.map((path, at) => moved(path, end - BigInt(paths.length - at)))
}

/**
 * Gives a path another time. Only their times tell one node's paths apart, and concurrent writes
 * may move theirs to the same time. So the old time is added to the last 8 bytes.
 */
function moved(path: Buffer, ticks: bigint): Buffer {
  const copy = withTicks(path, ticks)
  copy.writeBigUInt64BE(BigInt.asUintN(64, path.readBigUInt64BE(8) + ticksOf(path)), 8)
  return copy
}

/**
 * Derives the paths of replaced lists from the request's timestamp and items. A driver repeats a
 * request with the same timestamp, so the first attempt's items stay, and new paths would double
 * the list. The times lie in the year after `MIRROR`, between prepended and appended items.
 * @param writes All writes of a request that neither appends nor prepends.
 */
export function withRepeatablePaths(
  writes: readonly RowWrite[],
  timestamp: bigint,
): readonly RowWrite[] {
  let hash: Hash | undefined
  for (const write of writes) {
    for (const entry of write.entries) {
      if (!isItem(entry, write, timestamp)) continue
      hash ??= createHash('sha256').update(`${timestamp}`)
      hash.update(` ${entry.value!.length} `).update(entry.value!)
    }
  }
  if (hash === undefined) return writes
  const uuid = hash.digest().subarray(0, 16)
  // The offset keeps the items of two requests with one timestamp apart.
  let ticks = MIRROR + BigInt(uuid.readUIntBE(0, 6))
  return writes.map((write) => ({
    ...write,
    entries: write.entries.map((entry) =>
      isItem(entry, write, timestamp) ? { ...entry, path: withTicks(uuid, ticks++) } : entry,
    ),
  }))
}

/** Lists with a `USING TIMESTAMP` keep Cassandra's order, which is that of their arrival. */
function isItem(
  entry: Entry,
  { table, timestamp: own }: RowWrite,
  timestamp: bigint,
): entry is Entry & { kind: 'element' } {
  if (entry.kind !== 'element' || own !== timestamp) return false
  return table.columnsByNumber.get(entry.column)?.type.kind === 'list'
}

function ticksOf(uuid: Buffer): bigint {
  const high = (uuid.readUInt16BE(6) & 0x0fff) * 0x1_0000 + uuid.readUInt16BE(4)
  return (BigInt(high) << 32n) | BigInt(uuid.readUInt32BE(0))
}

function withTicks(uuid: Buffer, ticks: bigint): Buffer {
  const copy = Buffer.from(uuid)
  const high = Number(BigInt.asUintN(28, ticks >> 32n))
  copy.writeUInt32BE(Number(BigInt.asUintN(32, ticks)), 0)
  copy.writeUInt16BE(high & 0xffff, 4)
  copy.writeUInt16BE(0x1000 | (high >>> 16), 6)
  return copy
}
