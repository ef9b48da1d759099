import type { NodeLoad } from '@cassiopeia/protocol'
import type { StoreStats } from '@cassiopeia/storage'

/** The margin grows with the disk, so that a node that has stopped can take writes for long. */
const SHARE_MIN = 0.04
/** A small disk must still be able to take over from an equal one that was 80 % full. */
const SHARE_MAX = 0.1

/**
 * The space that moves leave free, beyond the point at which a store refuses values. It is a second
 * reserve, within the shares above.
 *
 * @param diskBytes The node's data and the free space. The files of other programs do not count.
 */
export function marginOf(diskBytes: number, reserveBytes: number): number {
  return Math.min(Math.max(reserveBytes, diskBytes * SHARE_MIN), diskBytes * SHARE_MAX)
}

export interface MoveHeadroom {
  /** The space that moves may still take. It is negative once the disk is past the margin. */
  readonly headroomBytes: number
  readonly marginBytes: number
}

/** Both figures are infinite if the free space is unknown. */
export function moveHeadroomOf(
  { diskBytes, diskFreeBytes = Infinity, diskSpareBytes }: StoreStats,
  reserveBytes: number,
): MoveHeadroom {
  if (diskFreeBytes === Infinity) return { headroomBytes: Infinity, marginBytes: Infinity }
  const marginBytes = marginOf(diskBytes + diskFreeBytes, reserveBytes)
  return { headroomBytes: Math.min(diskSpareBytes, diskFreeBytes) - marginBytes, marginBytes }
}

/** What a node's disk has no space for: see `DiskGuard`. */
export interface ReportedSpace {
  readonly isOutOfSpace: boolean
  readonly oversized: readonly number[]
}

/** @param load May come unchecked from another node. */
export function reportedSpaceOf(load: NodeLoad | undefined): ReportedSpace {
  const listed = load?.oversizedPartitions
  return {
    isOutOfSpace: load?.isOutOfSpace === true,
    oversized: Array.isArray(listed) ? listed : [],
  }
}
