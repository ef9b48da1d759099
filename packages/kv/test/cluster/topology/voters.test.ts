import { type ClusterMember, schemeOf } from '@cassiopeia/protocol'
import { chooseVoters } from '../../../src/cluster/topology/voters'

function member(id: string, more: Partial<ClusterMember> = {}): ClusterMember {
  return { id, address: `${id}:1`, rack: '', datacenter: '', weight: 1, ...more } as ClusterMember
}

const ALL = ['a', 'b', 'c']
const always = () => true

test('voters: their number shrinks just after one is lost: a live one stays', () => {
  const members = [member('a'), member('b'), member('c', { phase: 'draining' })]
  expect(chooseVoters(members, ALL, always, (id) => id !== 'a')).toEqual(['b'])
  expect(chooseVoters(members, ALL, always, (id) => id !== 'b')).toEqual(['a'])
})

test('voters: a briefly silent voter stays, although a replacement exists', () => {
  const members = ['a', 'b', 'c', 'd'].map((id) => member(id))
  expect(chooseVoters(members, ALL, always, (id) => id !== 'a').toSorted()).toEqual(ALL)
  expect(chooseVoters(members, ALL, (id) => id !== 'a', always).toSorted()).toEqual(['b', 'c', 'd'])
})

test('voters: one drains, and the only other member is long silent: fewer vote', () => {
  const members = [member('a'), member('b'), member('c', { phase: 'draining' }), member('d')]
  const answers = (id: string) => id !== 'd'
  expect(chooseVoters(members, ALL, answers, answers)).toEqual(['a'])
  expect(chooseVoters(members, ['a'], always, always)).toEqual(['a', 'b', 'd'])
})

test('voters: one drains, and one of two other members is down: the live one gets the vote', () => {
  const members = [member('a', { phase: 'draining' }), ...[...'bcdefg'].map((id) => member(id))]
  const chosen = chooseVoters(members, [...'abcde'], always, (id) => id !== 'f')
  expect(chosen).toEqual([...'bcdeg'])
})

test.each([
  ['two of five are long silent: the other three vote', 'abcde', 'abcde', 'de', '', 'abc'],
  ['one of five is long silent: all stay', 'abcde', 'abcde', 'e', '', 'abcde'],
  ['two of five are long silent, with one heir: five vote', 'abcdef', 'abcde', 'de', '', 'abcdf'],
  ['two of five have just stopped: all stay', 'abcde', 'abcde', '', 'de', 'abcde'],
  ['one of three is long silent: all stay', 'abc', 'abc', 'c', '', 'abc'],
  ['one of four has returned empty: its heir votes too', 'abcde', 'abc', '', 'c', 'abcde'],
  ['one keeps returning empty: a live member gets its vote', 'abcdef', 'abc', 'c', 'de', 'abf'],
])('voters: %s', (_, ids, present, unfit, down, wanted) => {
  const members = [...ids].map((id) => member(id))
  const isFit = (id: string) => !unfit.includes(id)
  const isLive = (id: string) => isFit(id) && !down.includes(id)
  expect(chooseVoters(members, [...present], isFit, isLive).sort()).toEqual([...wanted])
})

describe('voters: by datacenter', () => {
  /** 'eeww' stands for two members in each of the datacenters e and w. */
  function choose(sites: string, home: string, present: string[] = [], unfit = ''): string[] {
    const members = [...sites].map((datacenter, at) => member(`${datacenter}${at}`, { datacenter }))
    const scheme = schemeOf({ e: 1, w: 1 }, [...home])
    return chooseVoters(members, present, (id) => !unfit.includes(id[0]!), always, scheme).sort()
  }

  test.each([
    ['eeewww', 'e', 'eeeww'],
    ['eeewww', 'w', 'eewww'],
    ['eewwww', 'e', 'eew'],
    ['ewww', 'e', 'e'],
    ['eeeeew', 'e', 'eeeew'],
    ['eeewwwn', 'e', 'eenww'],
    ['eeeewn', 'e', 'enw'],
    ['eewwnnss', 'w', 'ensww'],
  ])('members %s with the home %s: the voters are %s, and stay', (sites, home, wanted) => {
    const chosen = choose(sites, home)
    expect(chosen.map((id) => id[0]).join('')).toBe(wanted)
    expect(choose(sites, home, chosen)).toEqual(chosen)
  })

  test('the home moves: one voter changes', () => {
    expect(choose('eeewww', 'w', ['e0', 'e1', 'e2', 'w4', 'w5'])).toEqual([
      'e0',
      'e1',
      'w3',
      'w4',
      'w5',
    ])
  })

  test('one of three datacenters is silent for long: the votes do not go to a single node', () => {
    expect(choose('ewn', 'e', ['e0', 'w1', 'n2'], 'n')).toEqual(['e0', 'n2', 'w1'])
    expect(choose('ewwn', 'e', ['e0', 'w1', 'n3'], 'n')).toEqual(['e0', 'n3', 'w1'])
    expect(choose('ew', 'e', ['e0', 'w1', 'n2'])).toEqual(['e0'])
  })

  test('a datacenter is silent for long: it loses its votes', () => {
    expect(choose('eewwwww', 'e', ['e0', 'e1', 'w2'], 'w')).toEqual(['e0'])
    expect(choose('eeewwwn', 'e', [], 'n')).toEqual(['e0', 'e1', 'e2', 'w3', 'w4'])
  })
})
