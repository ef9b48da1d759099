import {
  type ClusterMap,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  STAMP_TAG_BYTES,
  stampMs,
  writeStamp,
} from '@cassiopeia/protocol'
import { activeHolds } from '../../cluster/members/backups/tombstone-holds'

const LAST_TAG = Buffer.alloc(STAMP_TAG_BYTES, 0xff)

/** Keeps the store from purging the tombstones that the next incremental backup must find. */
export class HeldTombstones {
  /**
   * Tombstones stamped after this time are kept. The time comes from the cluster map, so it is
   * undefined until a starting node has read the map. Until then, all tombstones are kept.
   */
  private limitMs: number | undefined

  /** @returns whether more tombstones may be purged than before. */
  setMap(map: ClusterMap): boolean {
    const before = this.limitMs ?? -1
    this.limitMs = Math.min(...activeHolds(map).map(({ sinceMs }) => sinceMs))
    return this.limitMs > before
  }

  get holdsAll(): boolean {
    return (this.limitMs ?? 0) === 0
  }

  /** Lowers each partition's purge limit in `proofs` to at most `limitMs`, in place. */
  limit(proofs: Uint8Array): Uint8Array | 'none' {
    const { limitMs = 0 } = this
    if (limitMs === 0) return 'none'
    if (limitMs === Number.POSITIVE_INFINITY) return proofs
    const stamps = Buffer.from(proofs.buffer, proofs.byteOffset, proofs.length)
    for (let at = 0; at < stamps.length; at += STAMP_BYTES) {
      if (stampMs(stamps, at) <= limitMs) continue
      writeStamp(stamps, at, limitMs, STAMP_COUNTER_MAX, LAST_TAG)
    }
    return proofs
  }
}
