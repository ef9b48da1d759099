/**
 * The client's only check of versions. It works with nodes at `FEATURE_LEVEL_MIN` or above, so no
 * other code asks whether a node has a feature of those levels.
 */
import {
  announcedLevel,
  CassioError,
  describeBlocker,
  FEATURE_LEVEL_MIN,
  type LevelBlocker,
  type Welcome,
} from '@cassiopeia/protocol'

/** @throws CassioError CASSIO_PROTOCOL if the node is too old, or held at a lower feature level. */
export function checkNodeVersion(address: string, welcome: Welcome): void {
  const level = announcedLevel(welcome)
  if (level >= FEATURE_LEVEL_MIN) return
  throw tooOld(`${address} runs version ${welcome.version} at feature level ${level}`)
}

/**
 * Returns the error for a cluster below `FEATURE_LEVEL_MIN`. If no member blocks the rise, the code
 * is CASSIO_UNAVAILABLE, so that `connect` waits.
 * @param blockers Undefined if the node has not named them.
 */
export function lowLevelError(
  level: number,
  blockers: readonly LevelBlocker[] | undefined,
): CassioError {
  const found = `the cluster has feature level ${level}`
  if (blockers === undefined) return tooOld(found)
  if (blockers.length > 0) return tooOld(`${found} (${blockers.map(describeBlocker).join(', ')})`)
  return new CassioError('CASSIO_UNAVAILABLE', `${found}, which is about to rise`)
}

function tooOld(found: string): CassioError {
  const message = `${found}, and this client needs feature level ${FEATURE_LEVEL_MIN}`
  const advice =
    'Upgrade all nodes to this version, or restart them without --feature-level-max if they have it.'
  return new CassioError('CASSIO_PROTOCOL', message, { advice })
}
