import {
  CassioError,
  type ClusterBackups,
  type ClusterMap,
  type HoldEnd,
  isClusterBackups,
  type MapChange,
  type TombstoneHold,
} from '@cassiopeia/protocol'

/**
 * Edits the tombstone holds in the cluster map. A hold keeps nodes from purging recent tombstones,
 * so that the next incremental backup finds the deletes. Pure.
 *
 *   begin ──▶ held ── expiry, data loss, low disk ──▶ ended ── a day ──▶ removed
 *
 * Only a change of the map ends a hold, never a node's own clock. A hold records the map epoch in
 * which it began. So if a node's map still has the hold with that epoch, the node has kept the
 * tombstones without interruption.
 */

/** A hold lapses (expires) this long after the last backup that is known to be saved. */
export const HOLD_LAPSE_MS = 24 * 3_600_000
/** The most holds in the map, one per repository. Further repositories get only full backups. */
export const HOLDS_MAX = 8

export type HoldEdit =
  | { readonly action: 'begin'; readonly to: string }
  | ({ readonly action: 'advance' } & Pick<TombstoneHold, 'to' | 'epoch' | 'sinceMs' | 'untilMs'>)
  /** Ends the holds whose time is over, and removes those that ended long ago. */
  | { readonly action: 'lapse' }
  | { readonly action: 'end'; readonly reason: HoldEnd }

type Holds = readonly TombstoneHold[]
type MapWithHolds = Pick<ClusterMap, 'epoch' | 'backups'>

export function activeHolds(map: MapWithHolds): Holds {
  return map.backups?.holds?.filter(({ isEnded }) => !isEnded) ?? []
}

/**
 * @returns the field of a map change that carries out the edit; undefined if nothing changes.
 * @throws CassioError CASSIO_INVALID.
 */
export function editHolds(
  map: MapWithHolds,
  edit: HoldEdit,
  nowMs: number,
): Pick<MapChange, 'backups'> | undefined {
  const before = map.backups?.holds ?? []
  const holds = edited(before, edit, map.epoch + 1, nowMs)
  if (holds.length === before.length && holds.every((hold, i) => hold === before[i])) {
    return undefined
  }
  const backups: ClusterBackups = { repositories: [], ...map.backups, holds }
  if (!isClusterBackups(backups)) throw new CassioError('CASSIO_INVALID', 'the hold is malformed')
  return { backups }
}

/** Ends all holds after a data loss, because an incremental backup cannot record lost cells. */
export function endHoldsAfterLoss(map: MapWithHolds): Pick<MapChange, 'backups'> | undefined {
  return editHolds(map, { action: 'end', reason: 'loss' }, 0)
}

function edited(holds: Holds, edit: HoldEdit, epoch: number, nowMs: number): Holds {
  switch (edit.action) {
    case 'begin':
      return begun(holds, edit.to, epoch, nowMs)
    case 'advance':
      return holds.map((hold) => {
        if (hold.to !== edit.to || hold.epoch !== edit.epoch || hold.isEnded) return hold
        const untilMs = Math.max(hold.untilMs, Math.min(edit.untilMs, nowMs + HOLD_LAPSE_MS))
        return { ...hold, sinceMs: Math.max(hold.sinceMs, edit.sinceMs), untilMs }
      })
    case 'lapse':
      return holds
        .filter(({ isEnded, untilMs }) => !isEnded || nowMs < untilMs + HOLD_LAPSE_MS)
        .map((hold) => (hasLapsed(hold, nowMs) ? ended(hold, 'lapse') : hold))
    case 'end':
      return holds.map((hold) => ended(hold, edit.reason))
    default:
      return holds
  }
}

/** A hold that ends over two days from now also counts as lapsed: a fast clock has set it. */
function hasLapsed({ untilMs }: TombstoneHold, nowMs: number): boolean {
  return untilMs <= nowMs || untilMs > nowMs + 2 * HOLD_LAPSE_MS
}

function begun(holds: Holds, to: string, epoch: number, nowMs: number): Holds {
  const known = holds.find((hold) => hold.to === to)
  if (known?.isEnded === false) return holds
  const others = holds.filter((hold) => hold !== known)
  const kept = others.length < HOLDS_MAX ? others : others.filter(({ isEnded }) => !isEnded)
  if (kept.length >= HOLDS_MAX) return holds
  const untilMs = nowMs + HOLD_LAPSE_MS
  return [...kept, { ...known, to, epoch, sinceMs: 0, untilMs, isEnded: false }]
}

function ended(hold: TombstoneHold, lastEnd: HoldEnd): TombstoneHold {
  return hold.isEnded ? hold : { ...hold, isEnded: true, lastEnd }
}
