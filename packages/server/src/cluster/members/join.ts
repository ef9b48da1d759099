import {
  announcedLevel,
  CassioError,
  type ClusterMap,
  type ClusterMember,
  type JoinParams,
  type MapChange,
  nodeTag,
  parseAddress,
} from '@cassiopeia/protocol'
import { MEMBERS_MAX } from '../../base/common/members-max'
import type { NodeSettings } from '../../base/common/options'
import { removedError } from '../topology/admission'
import { levelRefusal } from '../topology/feature-gate'
import { ACCESS_FORMAT, MAP_FORMAT } from '../topology/map-format'
import { refuse } from './plan/plan-input'

/**
 * Returns the map change that admits a joining node. A new node becomes a member without data, and
 * a known member gets its new address. Returns undefined if the map has the node at this address.
 *
 * @param isLive Whether the member with this id answers at the address of the joining node.
 * @throws CassioError if the node cannot join; the message says why.
 */
export function joinedMap(
  map: ClusterMap,
  who: JoinParams,
  isLive: (id: string) => boolean,
): MapChange | undefined {
  const { id, address, rack, datacenter, weight } = parseJoin(who)
  const removed = map.removed.find((each) => each.id === id)
  if (removed !== undefined) throw removedError(removed.epoch)
  if (map.access !== undefined && !(Number(who.mapFormat) >= ACCESS_FORMAT)) {
    throw refuse(
      `${address} runs an earlier version, which knows neither users nor TLS: upgrade it`,
    )
  }
  const belowLevel = levelRefusal(map, address, announcedLevel(who))
  if (belowLevel !== undefined) throw refuse(belowLevel)
  const known = map.members.find((each) => each.id === id)
  if (known?.address === address) return undefined
  const twin = map.members.find((each) => each.id !== id && each.address === address)
  if (twin !== undefined && isLive(twin.id)) {
    // The joining node retries after this error. A node that lost its disk may be back under a new
    // id before the others notice that its old id is gone.
    throw new CassioError(
      'CASSIO_UNAVAILABLE',
      `${address} is the address of node ${twin.id}, which answers: give this one another`,
    )
  }
  if (known === undefined && map.members.length >= MEMBERS_MAX) {
    throw refuse(
      `the cluster has ${map.members.length} members, and ${MEMBERS_MAX} is the limit: ` +
        'remove one first, or use larger machines',
    )
  }
  const tag = nodeTag(id).toString('hex')
  if (known === undefined && map.seats.some((each) => nodeTag(each).toString('hex') === tag)) {
    throw refuse(
      `node id ${id} is too similar to that of another node: start with an empty directory again`,
    )
  }
  const member: ClusterMember =
    known === undefined
      ? { id, address, rack, datacenter, weight, state: 'normal', phase: 'joined' }
      : { ...known, address }
  const others = map.members.filter((each) => each.id !== id)
  return { epoch: map.epoch, members: [...others, member] }
}

export function joinParamsOf(settings: NodeSettings, id: string): JoinParams {
  const { advertise: address, rack, datacenter, weight, featureLevelMax } = settings
  return { id, address, rack, datacenter, weight, mapFormat: MAP_FORMAT, featureLevelMax }
}

function parseJoin(who: Partial<JoinParams> | null): JoinParams {
  const { id, address, rack, datacenter, weight } = who ?? {}
  const areTexts = [id, address, rack, datacenter].every((each) => typeof each === 'string')
  const isWeight = Number.isInteger(weight) && weight! >= 1 && weight! <= 64
  if (!areTexts || !/^[0-9a-f-]{36}$/.test(id!) || !isWeight) {
    throw new CassioError(
      'CASSIO_INVALID',
      'a node that joins must send its id, address, rack and weight',
    )
  }
  try {
    parseAddress(address!)
  } catch (error) {
    throw new CassioError('CASSIO_INVALID', (error as Error).message)
  }
  return { id, address, rack, datacenter, weight } as JoinParams
}
