import { PlacementTable } from '@cassiopeia/placement'
import type { ClusterMap } from '@cassiopeia/protocol'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { PlanProgressCount } from '../../../../src/cluster/members/plan/plan-progress'
import { arrive, commit, factsOf, joined, makeMap, makeMember } from '../support'

function phases(map: ClusterMap): string {
  return map.members.map(({ address, phase }) => `${address[0]}${phase?.[0] ?? ''}`).join(' ')
}

function holdersIn(map: ClusterMap): string[] {
  const table = PlacementTable.fromBytes(map.placement)
  return table.memberIds.map((id) => map.members.find((each) => each.id === id)!.address[0]!)
}

describe('plan of a change of members', () => {
  const grown = joined(makeMap('abc'), makeMember('d'), makeMember('e'))

  it('add: the newcomer gets its share, with the minimum of moves', () => {
    const { change, plan } = planChange(grown, { add: ['D:1'] }, factsOf(grown, { cellBytes: 3e9 }))
    const next = commit(grown, { change })
    expect(phases(next)).toBe('a b c d ej')
    expect(holdersIn(next)).toEqual(['a', 'b', 'c', 'd'])
    expect([plan.replicas, plan.leastReplicas]).toEqual([768, 768])
    expect(new PlanProgressCount().of(next)).toEqual({
      total: 768,
      done: 0,
      waiting: new Map([[3, 768]]),
    })
    expect(next.before?.placement).toEqual(grown.placement)
  })

  it('add and drain together: one target placement', () => {
    const next = commit(grown, planChange(grown, { add: ['d:1'], drain: ['a:1'] }, factsOf(grown)))
    expect(phases(next)).toBe('ad b c d ej')
    expect(holdersIn(next)).toEqual(['b', 'c', 'd'])
  })

  it('replace: the newcomer takes the exact place of the dead one', () => {
    const four = joined(makeMap('abcd'), makeMember('e'))
    const wish = { replace: [{ old: 'b:1', by: 'e:1' }] }
    const { change, plan } = planChange(four, wish, factsOf(four, { down: ['b:1'] }))
    const next = commit(four, { change })
    expect(phases(next)).toBe('a c d e')
    expect([plan.replicas, next.rows.size]).toEqual([768, 768])
    const partitionsOf = (map: ClusterMap, name: string) => {
      const table = PlacementTable.fromBytes(map.placement)
      const isHeld = (partition: number) =>
        table.replicaIds(partition).includes(makeMember(name).id)
      return Array.from({ length: 1_024 }, (_, partition) => partition).filter(isHeld)
    }
    expect(partitionsOf(next, 'e')).toEqual(partitionsOf(four, 'b'))
  })

  it('replace a node that was lost before it had data: it is dropped, and the newcomer gets a share', () => {
    const grown = joined(makeMap('abc'), makeMember('d'), makeMember('e'))
    const wish = { replace: [{ old: 'd:1', by: 'e:1' }] }
    const { members } = commit(grown, planChange(grown, wish, factsOf(grown, { down: ['d:1'] })))
    expect(members.map(({ address, phase }) => [address, phase])).toEqual([
      ['a:1', undefined],
      ['b:1', undefined],
      ['c:1', undefined],
      ['e:1', undefined],
    ])
  })

  it('replace a node that answers: it is drained', () => {
    const wish = { replace: [{ old: 'b:1', by: 'd:1' }] }
    expect(phases(commit(grown, planChange(grown, wish, factsOf(grown))))).toBe('a bd c d ej')
  })

  it('cancel: restores the previous placement', () => {
    const moving = arrive(commit(grown, planChange(grown, { add: ['d:1'] }, factsOf(grown))))
    expect(moving.before).toBeUndefined()
    const under = commit(moving, planChange(moving, { add: ['e:1'] }, factsOf(moving)))
    const back = commit(under, { change: cancelChange(under) })
    expect([back.rows.size, back.placement.equals(moving.placement)]).toEqual([0, true])
    expect(phases(back)).toBe('a b c d ej')
  })
})
