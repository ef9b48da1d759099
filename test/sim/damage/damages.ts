import type { SimFileSystem } from '@cassiopeia/env'

export const DAMAGES = ['flip', 'truncate', 'delete', 'older'] as const
export type Damage = (typeof DAMAGES)[number]

/** A copy of a data directory, by path. */
export type Copy = ReadonlyMap<string, Buffer>

export function copyOf(disk: SimFileSystem): Copy {
  return new Map(disk.paths().map((path) => [path, Buffer.from(disk.peek(path))]))
}

export function putBack(disk: SimFileSystem, copy: Copy): void {
  for (const path of disk.paths()) disk.unlink(path)
  for (const [path, bytes] of copy) disk.put(path, Buffer.from(bytes))
}

/** @param unit Where in the file, from 0 to below 1. Preallocated zeros do not count. */
export function damageFile(
  disk: SimFileSystem,
  path: string,
  damage: Damage,
  older: Copy,
  unit: number,
): void {
  const bytes = Buffer.from(disk.peek(path))
  const usedBytes = bytes.findLastIndex((byte) => byte !== 0) + 1 || bytes.length
  const bit = Math.floor(unit * usedBytes * 8)
  if (damage === 'flip') {
    if (usedBytes > 0) disk.flipBit(path, bit)
    return
  }
  disk.unlink(path)
  // A file that the older copy lacks was shorter before.
  const shorter = bytes.subarray(0, bit >> 3)
  if (damage !== 'delete') disk.put(path, (damage === 'older' && older.get(path)) || shorter)
}
