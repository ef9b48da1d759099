import type { ClusterMap, MembersRequest } from '@cassiopeia/protocol'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { parseRequest } from '../../../../src/cluster/members/plan/plan-input'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { arrive, commit, factsOf, joined, makeMap, makeMember } from '../support'

const GIB = 2 ** 30
const grown = joined(makeMap('abc'), makeMember('d'), makeMember('e'))
const planned = (map: ClusterMap, wish: MembersRequest, down: readonly string[] = []) =>
  commit(map, planChange(map, wish, factsOf(map, { down })))

function refusedWith(message: string | RegExp) {
  const text = typeof message === 'string' ? message : expect.stringMatching(message)
  return expect.objectContaining({ code: 'CASSIO_REFUSED', message: text })
}

describe('plan: refused, with what to do instead', () => {
  it.each<[MembersRequest, string]>([
    [{ remove: ['c:1'] }, 'c:1 answers: drain it instead'],
    [{ drain: ['c:1'] }, 'RF 3 needs 3 nodes, 2 would be left: add one, or lower --rf'],
    [{ drain: ['a:1', 'b:1', 'c:1'] }, 'RF 3 needs 3 nodes, 0 would be left: add one'],
    [{ replicationFactor: 4 }, 'RF 4 needs 4 nodes, 3 would be left: add one, or lower --rf'],
    [{ replicationFactor: 0 }, 'a replication factor is a whole number from 1 to 31, not 0'],
    [{ replicationFactor: 32 }, 'a replication factor is a whole number from 1 to 31, not 32'],
    [{ weights: [{ node: 'a:1', weight: 65 }] }, 'a weight is a whole number from 1 to 64, not 65'],
    [{}, 'nothing would change'],
    [{ weights: [{ node: 'a:1', weight: 1 }] }, 'nothing would change'],
    [{ add: ['a:1'] }, 'a:1 has its share already'],
    [{ add: ['d:1', 'D:1 '] }, 'd:1 is named twice: name each node only once'],
    [
      { replace: [{ old: 'a:1', by: 'b:1' }] },
      'b:1 has data already: it cannot replace another node',
    ],
    [{ replace: [{ old: 'd:1', by: 'e:1' }] }, 'd:1 has no data: add e:1 instead'],
    [
      { add: ['x:1'] },
      'x:1 is not a member: a new node joins first, with --join. Members: a:1, b:1, c:1, d:1, e:1',
    ],
    [
      { add: [''] },
      'a node without a name is not a member: a new node joins first, with --join. Members: a:1, b:1, c:1, d:1, e:1',
    ],
  ])('%j', (wish, message) => {
    expect(() => planChange(grown, wish, factsOf(grown))).toThrow(refusedWith(message))
  })

  it('an ambiguous id prefix: both matches are listed', () => {
    const twins = joined(makeMap('abc'), makeMember('da'), makeMember('db'))
    const run = () => planChange(twins, { add: ['64'] }, factsOf(twins))
    expect(run).toThrow(refusedWith(/^64 may be 6461\S+ at da:1, 6462\S+ at db:1: give more of/))
  })

  it('two nodes have joined at one address: the address means the current one', () => {
    const first = makeMember('d')
    const second = { ...makeMember('e'), address: first.address }
    const map = joined(joined(makeMap('abc'), first), second)
    const facts = { ...factsOf(map), isLive: (seat: number) => map.seats[seat] !== first.id }
    const phases = (wish: MembersRequest) => {
      const { members } = commit(map, planChange(map, wish, facts))
      return [first, second].map(({ id }) => members.find((each) => each.id === id)?.phase)
    }
    expect(phases({ add: ['d:1'] })).toEqual(['joined', undefined])
    expect(phases({ replace: [{ old: 'a:1', by: 'd:1' }] })).toEqual(['joined', undefined])
    expect(phases({ weights: [{ node: 'd:1', weight: 2 }], add: ['d:1'] })).toEqual([
      'joined',
      undefined,
    ])
    // The other one can be told apart, too: it does not answer.
    const { members } = planChange(map, { remove: ['d:1'] }, facts).change
    expect(members?.map(({ id }) => id)).not.toContain(first.id)
  })

  it('a node that was removed: the error says when', () => {
    const without = arrive(planned(grown, { add: ['d:1'], remove: ['a:1'] }, ['a:1']))
    const run = () => planChange(without, { add: ['a:1'] }, factsOf(without))
    expect(run).toThrow(
      refusedWith(/^a:1 was removed at epoch 3: it can join again with an empty directory/),
    )
  })

  it('a change that may lose writes: needs --accept-loss', () => {
    const down = ['a:1', 'b:1']
    const wish = { remove: down, add: ['d:1', 'e:1'] }
    expect(() => planned(grown, wish, down)).toThrow(
      refusedWith(
        '1024 partitions have 1 of 3 replicas left: acknowledged writes may be lost. ' +
          'Start one of a:1, b:1, or add --accept-loss',
      ),
    )
    expect(planned(grown, { ...wish, acceptLoss: true }, down).members).toHaveLength(3)
    // One of three may go, though another is away: it will be back.
    const one = planned(grown, { remove: ['a:1'], add: ['d:1'] }, ['a:1'])
    expect(one.members).toHaveLength(4)
  })

  it('a disk seems too small: the plan says so, unless the change makes it no worse', () => {
    const facts = factsOf(grown, { cellBytes: 4 * GIB, freeBytes: 2 * GIB })
    expect(planChange(grown, { add: ['d:1'] }, facts).plan.notes).toEqual([
      expect.stringMatching(/^d:1 would need about 3.2 GiB and has 2.0 GiB free: enlarge its disk/),
    ])
    const moving = planned(grown, { add: ['d:1'] })
    const isFull = (id: string) => id === makeMember('d').id
    const load = (id: string) => ({ cellBytes: 4 * GIB, freeBytes: (isFull(id) ? 2 : 9) * GIB })
    const { plan, shortages } = planChange(moving, { add: ['e:1'] }, { ...factsOf(moving), load })
    expect(plan.members.find(({ id }) => isFull(id))!.in).toBeGreaterThan(2 * GIB)
    expect(shortages).toEqual([])
  })

  it('compressed data: sizes are those on disk, and the time is that of the cells', () => {
    const planWith = (diskBytes: number) => {
      const load = () => ({ cellBytes: 4 * GIB, diskBytes, freeBytes: 2 * GIB })
      return planChange(grown, { add: ['d:1'] }, { ...factsOf(grown), load }).plan
    }
    const [plain, compressed] = [planWith(4 * GIB), planWith(GIB)]
    expect(compressed).toMatchObject({ bytes: plain.bytes / 4, seconds: plain.seconds })
    expect(compressed.notes).toBeUndefined()
  })

  it.each([
    ['removal', makeMap('abcd'), { remove: ['c:1'] }],
    ['replacement', grown, { replace: [{ old: 'c:1', by: 'd:1' }] }],
  ])('cancel: the %s of a dead node is for good, and the refusal says so', (_, map, request) => {
    const moving = commit(map, planChange(map, request, factsOf(map, { down: ['c:1'] })))
    expect(() => cancelChange(moving)).toThrow('cannot be undone, because c:1 cannot come back')
  })

  it('cancel: refused when nothing is in progress, and the second time', () => {
    expect(() => cancelChange(grown)).toThrow(refusedWith('there is no change to cancel'))
    const moving = planned(grown, { add: ['d:1'] })
    // One row has arrived, so that something is left to be brought back.
    const rows = [...moving.rows].slice(0, 1).map(([partition, { factor }]) => {
      return [partition, { factor, holders: [1, 2, 3] }] as const
    })
    const back = commit(applyChange(moving, { epoch: moving.epoch, rows }), {
      change: cancelChange(applyChange(moving, { epoch: moving.epoch, rows })),
    })
    expect(back.rows.size).toBe(1)
    expect(() => cancelChange(back)).toThrow(refusedWith('the change is being cancelled already'))
  })
})

describe('validation of a requested change', () => {
  it('a valid request: is accepted unchanged', () => {
    const wish = {
      add: ['d:1'],
      drain: [],
      remove: ['a:1'],
      replace: [{ old: 'b:1', by: 'e:1' }],
      weights: [{ node: 'c:1', weight: 2 }],
      replicationFactor: 3,
      acceptLoss: true,
    }
    expect(parseRequest(wish)).toBe(wish)
    expect(parseRequest({ add: undefined })).toEqual({})
  })

  it.each([
    [null, 'it is not an object'],
    [['add'], 'it is not an object'],
    [{ add: 'd:1' }, "'add' has the wrong type"],
    [{ add: [1] }, "'add' has the wrong type"],
    [{ replace: [{ old: 'a:1' }] }, "'replace' has the wrong type"],
    [{ weights: [null] }, "'weights' has the wrong type"],
    [{ replicationFactor: '3' }, "'replicationFactor' has the wrong type"],
    [{ acceptLoss: 1 }, "'acceptLoss' has the wrong type"],
    [{ toString: [] }, "there is no field 'toString'"],
  ])('%j: refused', (value, what) => {
    const message = `the requested change of members is invalid: ${what}`
    const refusal = expect.objectContaining({ code: 'CASSIO_INVALID', message })
    expect(() => parseRequest(value)).toThrow(refusal)
    expect(() => planChange(grown, value as MembersRequest, factsOf(grown))).toThrow(refusal)
  })
})
