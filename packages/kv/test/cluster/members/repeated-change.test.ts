import { CassioError, type MapChange } from '@cassiopeia/protocol'
import type { Membership } from '../../../src/cluster/topology/membership'
import { failure, withCluster } from '../../node/support'

it('members: the leader is lost after a change: the repeat finds it in the map, and succeeds', async () => {
  await withCluster({ nodes: 4, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    await cluster.advance(5_000)
    const leader = [0, 1, 2, 3].find((each) => cluster.node(each).leadsVoters)!
    const membership: Membership = Reflect.get(cluster.node(leader), 'membership')
    const { authority } = membership.changes
    const propose = authority.propose.bind(authority)
    let proposals = 0
    authority.propose = async (change: MapChange) => {
      const map = await propose(change)
      if (change.before !== undefined && change.before !== null) proposals += 1
      if (map.epoch > 2) return map
      throw new CassioError('CASSIO_UNAVAILABLE', 'another node leads', { applied: 'unknown' })
    }
    const leaver = (leader + 1) % 4
    const drain = [cluster.contactPoints[leaver]!]
    const { epoch } = await cluster.run(cluster.members.ask('change', { drain }))
    expect(epoch).toBeGreaterThanOrEqual(2)
    expect(proposals).toBe(1)
    // It was the first one that has begun it.
    const error = await failure(cluster.run(cluster.members.ask('change', { drain })))
    expect(error).toMatchObject({ code: 'CASSIO_REFUSED', applied: 'none' })
  })
})
