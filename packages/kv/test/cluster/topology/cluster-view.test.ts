import type { PeerLink } from '../../../src/base/transport/peer-link'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { makeMap } from '../members/support'

/** Open connections, by the address that was dialled. @param answering For each member, at whose address it is. */
function linksTo(map: ReturnType<typeof makeMap>, answering: Readonly<Record<number, number>>) {
  const addressOf = (seat: number) => map.members.find(({ id }) => id === map.seats[seat])!.address
  return new Map(
    Object.entries(answering).map(([seat, place]) => {
      const link = {
        open: true,
        isUsable: true,
        member: -1,
        nodeId: map.seats[Number(seat)],
        name: addressOf(place),
      }
      return [link.name, link as unknown as PeerLink]
    }),
  )
}

test.each([
  ['nobody has moved', { 1: 1, 2: 2, 3: 3 }],
  ['two have exchanged their addresses', { 1: 2, 2: 1, 3: 3 }],
  ['three have rotated theirs', { 1: 2, 2: 3, 3: 1 }],
])(
  'cluster view: %s before a new map: each connection belongs to the node that answers',
  (_, answering) => {
    const map = makeMap('abcd')
    const links = linksTo(map, answering)
    const view = new ClusterView(map, map.seats[0]!, links)
    expect([1, 2, 3].map((seat) => view.peers[seat]?.nodeId)).toEqual(map.seats.slice(1))
    expect([1, 2, 3].map((seat) => view.peers[seat]?.member)).toEqual([1, 2, 3])
  },
)

test('cluster view: more replicas than supported: refused, with advice', () => {
  const map = { ...makeMap('abcd'), replicationFactor: 32 }
  expect(() => new ClusterView(map, map.seats[0]!, new Map())).toThrow(
    expect.objectContaining({
      code: 'CASSIO_INVALID',
      message: 'this cluster keeps 32 replicas of each key, this version at most 31',
      advice: expect.stringContaining('cassio members --rf 31'),
    }),
  )
})
