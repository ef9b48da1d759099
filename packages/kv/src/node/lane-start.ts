import { backoffMs, type Ports, sleep } from '@cassiopeia/env'
import { CassioError, FeatureLevel, featureLevelOf, laneAddress } from '@cassiopeia/protocol'
import { type NodeSettings, ownMachineAddress } from '../base/common/options'
import { firstLaneFor, joinParamsOf } from '../cluster/members/join'
import type { Joining } from '../cluster/topology/joining'
import { readKnownCluster } from '../cluster/topology/known-cluster'
import { readFoundedNode } from '../cluster/topology/node-identity'

const POLL_MS_MIN = 100
const POLL_MS_MAX = 2_000
/** A lane logs its wait after this many polls. */
const QUIET_POLLS = 5

interface Layout {
  readonly settings: NodeSettings
  readonly joining: Joining | undefined
}

/**
 * Decides how a lane starts, before it listens or stores an identity.
 *
 * - A new lane above 0 waits until the map has its lane 0. That also proves the feature level: the
 *   leader of an earlier release would take the lane for a machine.
 * - Below the feature level, lane 0 runs as a plain node at its machine's address.
 *
 * @param resolve Completes the settings as for any node.
 */
export async function resolveLane(
  given: NodeSettings,
  { disk, timers, logger }: Ports,
  resolve: (settings: NodeSettings) => Promise<Layout>,
): Promise<Layout> {
  const stored = (await readFoundedNode(given.dataDirectory, disk))?.map
  const layout = await resolve(stored === undefined ? forFirstStart(given) : given)
  const { settings, joining } = layout
  const find = async () => (await joining!.find()).map
  try {
    if (given.lane!.index > 0) {
      const own = joinParamsOf(settings, '')
      for (let polls = 0; !stored && !firstLaneFor(await find(), own); polls += 1) {
        if (polls === QUIET_POLLS)
          logger.warn('this lane waits until the voters have listed lane 0', {})
        await sleep(timers, backoffMs(polls, POLL_MS_MIN, POLL_MS_MAX))
      }
      return layout
    }
    const joins =
      settings.members.length === 0 ||
      (joining && (await readKnownCluster(disk, given.dataDirectory)))
    const map = stored ?? (joins ? await find() : undefined)
    const featureLevel = map === undefined ? settings.featureLevelMax : featureLevelOf(map)
    if (featureLevel >= FeatureLevel.lanes) return layout
    const advice = `Restart it when the cluster has feature level ${FeatureLevel.lanes}.`
    logger.warn('this node uses only one core', { featureLevel, advice })
    const advertise = ownMachineAddress(settings)
    return { settings: { ...settings, advertise, lane: undefined }, joining }
  } catch (error) {
    joining?.close()
    throw error
  }
}

/** @throws CassioError CASSIO_CONFIG if too few machines would found the cluster. */
function forFirstStart(given: NodeSettings): NodeSettings {
  const { lane, members, join, replicationFactor, replicas } = given
  if (members.length === 0) return given
  if (lane!.machine !== undefined) {
    // Lane 0 has lost its directory. Its machine belongs to a cluster, so it must not found one.
    const sibling = laneAddress(ownMachineAddress(given), 1)
    return { ...given, members: [], join: [...join, ...members, sibling] }
  }
  if (replicas !== undefined || members.length >= replicationFactor) return given
  throw new CassioError(
    'CASSIO_CONFIG',
    `${replicationFactor} replicas need as many machines, not ${members.length}: the cores of a machine share one replica`,
    { advice: `Start with --rf ${members.length}, or name all machines in --members.` },
  )
}
