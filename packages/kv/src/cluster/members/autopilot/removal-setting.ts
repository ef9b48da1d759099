import {
  type ClusterMap,
  formatDuration,
  invalid,
  type MapChange,
  type MembersRequest,
} from '@cassiopeia/protocol'

/** The least `removeDeadAfterMs`. With less, an ordinary restart would remove a node. */
export const REMOVE_DEAD_AFTER_MS_MIN = 60_000

/**
 * Returns the change that sets `removeDeadAfterMs`; undefined if the map has that value. Pure.
 * @throws CassioError CASSIO_INVALID
 */
export function removalSettingChange(
  map: ClusterMap,
  { removeDeadAfterMs, ...others }: MembersRequest,
  minMs: number,
): MapChange | undefined {
  if (Object.values(others).some((value) => value !== undefined)) {
    throw invalid('the time after which dead nodes are removed is a change of its own')
  }
  const ms = removeDeadAfterMs ?? 0
  if (removeDeadAfterMs !== null && !(Number.isSafeInteger(ms) && ms >= minMs)) {
    throw invalid(
      `dead nodes are removed after at least ${formatDuration(minMs)}, in whole milliseconds`,
      'To remove none, use --remove-dead-after off, or removeDeadAfterMs: null.',
    )
  }
  if (ms === (map.removeDeadAfterMs ?? 0)) return undefined
  return { epoch: map.epoch, removeDeadAfterMs: ms }
}
