import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { applyChange } from '../../../src/cluster/topology/map-change'
import type { Membership } from '../../../src/cluster/topology/membership'
import { withCluster } from '../../node/support'

it('members: a connected node is removed and gets no map: it learns of that, and exits', async () => {
  await withCluster({ nodes: 4, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const memberships = [0, 1, 2].map(
      (each): Membership => Reflect.get(cluster.node(each), 'membership'),
    )
    const { map } = memberships[0]!.view!
    const members = map.members.filter(({ address }) => address !== cluster.contactPoints[3])
    const next = applyChange(map, { epoch: map.epoch, members })
    for (const membership of memberships) membership.offer(next)
    await cluster.advance(10_000)
    expect(cluster.isRunning(3)).toBe(false)
    expect(cluster.fatalErrors.map(({ message }) => message)).toEqual([
      expect.stringMatching(/was removed from the cluster at epoch 2/),
    ])
  })
})

it('members: a removed node is still a replica of a key: where and explain name it', async () => {
  await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const address = cluster.contactPoints[2]
    cluster.powerCut(2)
    const memberships = [0, 1].map(
      (each): Membership => Reflect.get(cluster.node(each), 'membership'),
    )
    const { map } = memberships[0]!.view!
    const { id } = map.members.find((each) => each.address === address)!
    const members = map.members.filter((each) => each.id !== id)
    const next = applyChange(map, { epoch: map.epoch, members })
    for (const membership of memberships) membership.offer(next)
    const read = async (path: string) => JSON.parse((await ask(cluster, 'GET', path)).body)
    const redis = await RespClient.dial(cluster)
    expect(await cluster.run(redis.ask('CASSIO.WHERE', 'k'))).toContainEqual(
      expect.arrayContaining([address]),
    )
    expect((await read('/v1/explain/k')).votes).toContainEqual(
      expect.objectContaining({ node: id, address }),
    )
    expect((await read('/v1/where/k')).replicas).toContainEqual(
      expect.objectContaining({ id, address, isLive: false }),
    )
  })
})
