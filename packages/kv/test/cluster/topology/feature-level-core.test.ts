import {
  type ClusterMap,
  FEATURE_LEVEL_MAX as MAX,
  FEATURE_LEVEL_MIN as MIN,
} from '@cassiopeia/protocol'
import { joinedMap } from '../../../src/cluster/members/join'
import {
  type Announced,
  blockersOf,
  LevelCore,
} from '../../../src/cluster/topology/feature-level-core'
import { foundCluster } from '../../../src/cluster/topology/found-cluster'
import { encodeFounder, FoundingCore } from '../../../src/cluster/topology/founding-core'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { joined, makeMap, makeMember } from '../members/support'

/** What the members a, b and c announce or have stored; undefined for one that does not answer. */
type Levels = readonly (number | undefined)[]

const FOUNDED = { ...makeMap('abc'), featureLevel: 0 }
const IDS = FOUNDED.members.map(({ id }) => id)
const DOWN = undefined

function mapAt(featureLevel: number): ClusterMap {
  return applyChange(FOUNDED, { epoch: 1, featureLevel })
}

function announcing(levels: Levels): Announced {
  return (id) => levels[IDS.indexOf(id)]
}

describe('level core', () => {
  test.each<[string, number, Levels, number | undefined, string[]]>([
    ['all announce more', 0, [1, 1, 1], 1, []],
    ['a level is skipped', 0, [2, 2, 2], 2, []],
    ['they differ: the lowest counts', 0, [3, 1, 2], 1, ['b:1 limited']],
    ['one is earlier', 0, [2, 0, 2], undefined, ['b:1 limited']],
    ['one is down', 0, [2, 2, DOWN], undefined, ['c:1 down']],
    ['one is down and one earlier', 1, [DOWN, 1, 2], undefined, ['a:1 down', 'b:1 limited']],
    ['the map has the level', 2, [2, 2, 2], undefined, []],
    ['the map has it, and one is down', 2, [2, DOWN, 2], undefined, []],
  ])('level core: %s', (_, level, levels, asked, blockers) => {
    const map = mapAt(level)
    const request = new LevelCore().begin(map, announcing(levels))
    expect(request).toEqual(asked && { level: asked, members: IDS })
    const wanted = Math.min(2, Math.max(...levels.map((each) => each ?? 0)))
    const found = blockersOf(map, wanted, announcing(levels))
    expect(found.map(({ address, reason }) => `${address} ${reason}`)).toEqual(blockers)
  })

  test.each<[string, Levels, boolean]>([
    ['all confirm', [1, 1, 1], true],
    ['one has stored a higher level before', [1, 2, 1], true],
    ['the first fails', [DOWN, 1, 1], false],
    ['the last fails', [1, 1, DOWN], false],
    ['one answers with a lower level', [1, 0, 1], false],
  ])('level core: answers: %s', (_, stored, isProposed) => {
    const core = new LevelCore()
    const begin = () => core.begin(FOUNDED, () => 1)
    begin()
    const changes = IDS.map((id, at) => {
      expect(begin()).toBeUndefined()
      return core.onAnswer(id, stored[at])
    })
    const change = isProposed ? { epoch: 1, featureLevel: 1 } : undefined
    expect(changes).toEqual([undefined, undefined, change])
    expect(begin()).toEqual({ level: 1, members: IDS })
  })

  test('level core: a member answers twice: an assertion fails', () => {
    const core = new LevelCore()
    core.begin(FOUNDED, () => 1)
    core.onAnswer(IDS[0]!, 1)
    expect(() => core.onAnswer(IDS[0]!, 1)).toThrow(/answers once/)
  })

  test('level core: a node joins between the steps: the change has no effect', () => {
    const core = new LevelCore()
    core.begin(FOUNDED, () => 1)
    const map = joined(FOUNDED, makeMember('d'))
    const change = IDS.map((id) => core.onAnswer(id, 1)).at(-1)!
    expect(applyChange(map, change)).toBe(map)
  })
})

describe('feature level in the map', () => {
  test.each([
    [0, undefined, undefined],
    [0, 1, 1],
    [2, undefined, 2],
    [2, 1, 2],
  ])('change: level %s, and a change with %s: %s', (level, featureLevel, expected) => {
    const change = { epoch: 2, ...(featureLevel && { featureLevel }) }
    expect(applyChange(mapAt(level), change).featureLevel).toBe(expected)
  })

  const TOO_OLD = 'a rolling upgrade starts only from'
  test.each<[number, unknown, string | undefined]>([
    [MIN, undefined, TOO_OLD],
    [MIN, `${MIN}`, TOO_OLD],
    [MIN, MIN - 1, TOO_OLD],
    [MIN, MIN, undefined],
    [MIN, MAX + 1, undefined],
    [MAX, MIN - 1, TOO_OLD],
    [MAX, MIN, `has feature level ${MAX}, and NAME:1 supports only ${MIN}`],
    [MAX, MAX, undefined],
    [MIN - 1, MIN, TOO_OLD],
    [MIN - 1, MAX, undefined],
  ])(
    'join: level %s, the node announces %p: refused with %p',
    (level, featureLevelMax, refusal) => {
      // A member that asks again is judged like a newcomer.
      for (const name of ['a', 'd']) {
        const who = { ...makeMember(name), featureLevelMax: featureLevelMax as number }
        const join = () => joinedMap(mapAt(level), who, () => undefined)
        if (refusal === undefined) expect(join).not.toThrow()
        else expect(join).toThrow(refusal.replace('NAME', name))
      }
    },
  )

  test.each<[Levels, number]>([
    [[MAX, MAX, MAX], MAX],
    [[MAX, MIN, MAX], MIN],
  ])('founding: founders have seen the levels %j: the map has %s', (levels, expected) => {
    const view = FOUNDED.members.map((member, at) => {
      return [member.address, encodeFounder({ ...member, featureLevel: levels[at]! })]
    })
    const map = foundCluster(Object.fromEntries(view), FOUNDED)
    expect(map).toEqual({ ...FOUNDED, featureLevel: expected })
  })

  test('founding: a description is withdrawn: it counts only in a view that is complete', () => {
    const [a, b, c] = FOUNDED.members.map((member) => ({ ...member, featureLevel: 1 }))
    const core = new FoundingCore(['a:1', 'b:1', 'c:1'], 'a:1')
    expect([core.describe(a), core.describe(a)]).toEqual([true, false])
    core.onView('b:1', { 'b:1': encodeFounder(b!) })
    expect([core.onView('b:1', {}), core.describe(undefined)]).toEqual([true, true])
    expect(core.view()).toEqual({})
    core.describe(a)
    core.onView('b:1', { 'b:1': encodeFounder(b!) })
    core.onView('c:1', { 'c:1': encodeFounder(c!) })
    expect([core.onView('b:1', {}), core.describe(undefined)]).toEqual([false, false])
    expect(core.missing()).toEqual([])
  })
})
