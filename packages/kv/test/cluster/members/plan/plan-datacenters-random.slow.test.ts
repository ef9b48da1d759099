import {
  type CassioError,
  type ClusterMap,
  decodeMapChange,
  encodeMapChange,
  type MapChange,
  type MembersRequest,
  schemeOf,
} from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../../test/seed'
import { SeededRandom } from '../../../../../placement/test/support'
import { isFulfilled } from '../../../../src/cluster/members/plan/fulfilled'
import { cancelChange } from '../../../../src/cluster/members/plan/plan'
import {
  factorIn,
  replicasOf,
  replicationsOf,
  sharingIn,
  sitesOf,
} from '../../../../src/cluster/members/plan/replications'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { foundMap, joined, makeMember } from '../support'
import { begin, holders, plan, settle, withKeyspace } from './plan-support'

const SITES = ['east', 'north', 'west']
const STEPS = 25

function commit(map: ClusterMap, change: MapChange): ClusterMap {
  return applyChange(map, decodeMapChange(encodeMapChange(change), map))
}

/** Every keyspace has its factor in each site, on members with a share, in all possible racks. */
function checkTarget(map: ClusterMap): void {
  for (const keyspace of replicationsOf(map)) {
    const rows = new Set(holders(map, keyspace.name).map(String))
    for (const site of sitesOf(map)) {
      const sharing = sharingIn(map.members, site)
      const factor = factorIn(keyspace, site)
      const racks = Math.min(factor, new Set(sharing.map(({ rack }) => rack)).size)
      const shapes = [...rows].map((row) => {
        const own = sharing.filter(({ address }) => row.split(',').includes(address))
        return `${own.length} in ${new Set(own.map(({ rack }) => rack)).size}`
      })
      expect([...new Set(shapes)]).toEqual([`${factor} in ${racks}`])
    }
  }
}

testSeeds(
  'plan: random changes of datacenters and keyspaces: only what is named moves',
  3,
  async (seed) => {
    const random = new SeededRandom(seed)
    const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
    const node = (datacenter: string, number: number) =>
      makeMember(`${datacenter[0]}${number}`, { datacenter, rack: `rack-${random.below(3)}` })
    const spare = SITES.flatMap((site) => [4, 5, 6, 7, 8].map((number) => node(site, number)))
    let map = joined(
      foundMap(
        [1, 2, 3].map((number) => node('east', number)),
        3,
      ),
      ...spare,
    )

    const changeMembers = (): ClusterMap => {
      const { address, datacenter, phase } = pick(map.members)
      const inOneSite: MembersRequest[] = [
        phase === undefined ? { drain: [address] } : { add: [address] },
        { weights: [{ node: address, weight: 1 + random.below(3) }] },
        { replace: [{ old: address, by: pick(map.members).address }] },
        { add: [datacenter], factors: { [datacenter]: 1 + random.below(3) } },
        { drain: [datacenter], factors: { [datacenter]: 0 } },
        { factors: { [datacenter]: random.below(4) } },
      ]
      const requested = pick([...inOneSite, { home: [datacenter] }])
      const next = commit(map, plan(map, requested).change)
      expect(isFulfilled(next, requested, map.epoch)).toBe(true)
      const others = (each: ClusterMap) => each.tables!.filter((t) => t.datacenter !== datacenter)
      if (map.scheme !== undefined) expect(others(next)).toEqual(others(map))
      return next
    }
    const createKeyspace = (): ClusterMap => {
      const [site, factor] = [pick(SITES), 1 + random.below(4)]
      const replicas = map.scheme
        ? replicasOf(schemeOf({ [site]: factor }, [site]))
        : { replicationFactor: factor }
      const next = withKeyspace(map, `k${map.epoch}`, replicas)
      for (const { name } of replicationsOf(map)) {
        expect(String(holders(next, name))).toBe(String(holders(map, name)))
      }
      return next
    }
    const loseSite = (): ClusterMap => {
      const [lost, home] = [pick(SITES), pick(SITES)]
      const down = map.members
        .filter((each) => each.datacenter === lost)
        .map((each) => each.address)
      return begin(map, { lost: [lost], home: [home], acceptLoss: true }, down)
    }
    const rare = [createKeyspace, loseSite, () => settle(map), () => commit(map, cancelChange(map))]
    for (let step = 0; step < STEPS; step += 1) {
      try {
        map = random.below(5) < 3 ? changeMembers() : pick(rare)()
      } catch (error) {
        if ((error as CassioError).code !== 'CASSIO_REFUSED') throw error
        continue
      }
      checkTarget(map)
    }
  },
)
