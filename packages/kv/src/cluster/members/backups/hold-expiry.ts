import type { Logger } from '@cassiopeia/env'
import type { ClusterMap } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../../base/clock/stamper'
import type { Membership } from '../../topology/membership'
import { activeHolds, editHolds, type HoldEdit } from './tombstone-holds'

/** When the disk is low, tombstones kept for backups may take this share of the free space. */
const HELD_SHARE_MAX = 1 / 8

export interface HoldExpiryParts {
  readonly membership: Membership
  readonly store: CellStore
  readonly stamper: Pick<Stamper, 'reading'>
  readonly logger: Logger
  readonly askLeader: (edit: HoldEdit) => Promise<unknown>
}

/**
 * Ends tombstone holds, which keep deletes for the next backup. The Raft leader ends the holds that
 * have expired. Any node ends all holds if it needs their disk space.
 */
export class HoldExpiry {
  private isAsking = false

  constructor(private readonly parts: HoldExpiryParts) {}

  tick(map: ClusterMap): void {
    if (map.backups?.holds === undefined || this.isAsking) return
    const { membership, store, stamper, logger, askLeader } = this.parts
    const isLow = activeHolds(map).length > 0 && needsSpaceOfTombstones(store)
    if (!isLow && !membership.changes.authority.isLeader) return
    const edit: HoldEdit = isLow ? { action: 'end', reason: 'disk' } : { action: 'lapse' }
    if (editHolds(map, edit, Math.floor(stamper.reading.wallMs)) === undefined) return
    this.isAsking = true
    const advice = 'The next backup is a full one.'
    askLeader(edit)
      .then(() => {
        if (isLow) logger.warn('the disk is low: deletes are not kept for backups', { advice })
      })
      // The next tick tries again.
      .catch(() => {})
      .finally(() => {
        this.isAsking = false
      })
  }
}

/** Whether the disk is low, and tombstones take much space compared with what is still free. */
function needsSpaceOfTombstones(store: CellStore): boolean {
  if (!store.isDiskLow) return false
  const { diskFull, deleteTableBytes, diskFreeBytes = 0 } = store.stats()
  return diskFull || deleteTableBytes > diskFreeBytes * HELD_SHARE_MAX
}
