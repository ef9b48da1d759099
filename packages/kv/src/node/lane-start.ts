import { backoffMs, type Ports, sleep } from '@cassiopeia/env'
import { CassioError, laneAddress } from '@cassiopeia/protocol'
import { type NodeSettings, ownMachineAddress } from '../base/common/options'
import { firstLaneFor, joinParamsOf } from '../cluster/members/join'
import type { Joining } from '../cluster/topology/joining'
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
 * Prepares a lane's start, before it listens or stores an identity. A new lane above 0 waits until
 * the map has its lane 0.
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
  if (stored !== undefined || given.lane!.index === 0) return layout
  try {
    const own = joinParamsOf(settings, '')
    for (let polls = 0; !firstLaneFor((await joining!.find()).map, own); polls += 1) {
      if (polls === QUIET_POLLS)
        logger.warn('this lane waits until the voters have listed lane 0', {})
      await sleep(timers, backoffMs(polls, POLL_MS_MIN, POLL_MS_MAX))
    }
    return layout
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
