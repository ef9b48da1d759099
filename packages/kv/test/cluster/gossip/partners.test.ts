import { partnersOf } from '../../../src/cluster/gossip/partners'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { foundMap, makeMember } from '../members/support'

test('partners: 70 members: mutual, with all other replicas, and not all members', () => {
  const map = foundMap(
    Array.from({ length: 70 }, (_, index) => makeMember(`n${index}`)),
    3,
  )
  const views = map.seats.map((id) => new ClusterView(map, id, new Map()))
  const partners = views.map(partnersOf)
  partners.forEach((own, seat) => {
    expect([...own].filter((other) => !partners[other]!.has(seat))).toEqual([])
    expect(own.size).toBeLessThan(69)
  })
  for (const { holders } of views[0]!.allRows) {
    expect(holders.slice(1).every((seat) => partners[holders[0]!]!.has(seat))).toBe(true)
  }
})
