import type { ClusterMap } from '@cassiopeia/protocol'
import { replacementReason } from '../../../src/cluster/health/readiness'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { begin, nodes, settle } from '../members/plan/plan-support'
import { foundMap, joined, makeMember } from '../members/support'

const founded = joined(foundMap(nodes('a', 'east'), 1), ...nodes('xy', 'west'))
const two = settle(begin(founded, { add: ['west'], factors: { west: 2 }, home: ['east'] }))
const old = makeMember('x')
const empty = makeMember('n', { address: old.address, datacenter: 'west' })
const returned = joined(two, empty)

const reasonOf = (map: ClusterMap, { id } = empty) =>
  replacementReason(new ClusterView(map, id, new Map()))

describe('readiness: a node at the address of a former member', () => {
  test('outside the home, and --recover has removed the member: it waits for the data', () => {
    const members = returned.members.filter(({ id }) => id !== old.id)
    const recovered = applyChange(returned, { epoch: returned.epoch, members })
    const replacing = begin(recovered, { add: [empty.id], acceptLoss: true })
    // An accepted loss drops the former member from the rows before the copy begins.
    const row = { ...replacing.rows.get(0)! }
    row.holders = row.holders.filter((seat) => replacing.seats[seat] !== old.id)
    const rows = [...replacing.rows.keys()].map((partition) => [partition, row] as const)
    const dropped = applyChange(replacing, { epoch: replacing.epoch, rows })
    expect([recovered, dropped, settle(dropped)].map((map) => reasonOf(map))).toEqual([
      expect.stringContaining('has to replace the former member'),
      expect.stringContaining('is still being copied'),
      undefined,
    ])
  })

  test('it has brought its own data along: the reason names the ways out, which work', () => {
    const own = two.members.find(({ id }) => id === makeMember('y').id)!
    const moved = (map: ClusterMap, id: string, address: string) => {
      const members = map.members.map((each) => (each.id === id ? { ...each, address } : each))
      return applyChange(map, { epoch: map.epoch, members })
    }
    const shared = moved(two, own.id, old.address)
    expect(reasonOf(shared, own)).toMatch(`another address, or type: cassio members --remove `)
    expect(reasonOf(moved(shared, old.id, 'z:1'), own)).toBeUndefined()
    const remove = [reasonOf(shared, own)!.split(' ').at(-1)!]
    expect(reasonOf(settle(begin(shared, { remove, factors: { west: 1 } })), own)).toBeUndefined()
  })

  test('the member is back with its disk, after its stand-in got a share: it is ready', () => {
    expect(reasonOf(begin(returned, { add: [empty.id] }), old)).toBeUndefined()
  })
})
