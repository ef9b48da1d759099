import type { Scheme } from '@cassiopeia/protocol'
import { checkNames, checkReplicas, fitReplicas } from '../../src/restore/fit-replicas'

/** The first datacenter is the home. */
function schemeOf(factors: Record<string, number>): Scheme {
  return Object.entries(factors).map(([datacenter, factor], i) => ({
    datacenter,
    factor,
    isHome: i === 0,
  }))
}

/** Each node is a machine with two lanes. */
function clusterOf(nodes: Record<string, number>) {
  const members = Object.entries(nodes).flatMap(([datacenter, count]) =>
    Array.from({ length: 2 * count }, (_, i) => ({
      id: `${datacenter}-${i}`,
      machine: `${datacenter}-${i % count}`,
      datacenter,
    })),
  )
  return { members, ...(Object.keys(nodes).length > 1 && { scheme: schemeOf(nodes) }) }
}

const SAVED = [
  { name: 'shop', replicationFactor: 3, scheme: schemeOf({ east: 3, west: 2 }) },
  { name: 'far', replicationFactor: 2, scheme: schemeOf({ west: 2 }) },
  { name: 'cache', replicationFactor: 1 },
]

function fitted(nodes: Record<string, number>, names: Record<string, string> = {}): string[] {
  return fitReplicas(SAVED, clusterOf(nodes), new Map(Object.entries(names))).map(
    ({ replicas, isAsSaved }) => {
      const { replicationFactor, factors = {}, home } = replicas
      const text = replicationFactor ?? `${Object.entries(factors).flat().join('')} ${home}`
      return `${text}${isAsSaved ? '' : '?'}`
    },
  )
}

test.each([
  [{ east: 3, west: 3 }, {}, ['east3west2 east', 'west2 west', '1']],
  [{ one: 4 }, {}, ['3?', '2?', '1']],
  [{ one: 1 }, {}, ['1?', '1?', '1']],
  [{ east: 2, west: 2 }, {}, ['east2west2 east?', 'west2 west', '1']],
  [{ z: 3, a: 3 }, {}, ['z3a2 z?', 'a2 a?', '1']],
  [{ west: 3, b: 3 }, {}, ['b3west2 b?', 'west2 west', '1']],
  [{ z: 3, a: 3 }, { east: 'a', west: 'z' }, ['a3z2 a', 'z2 z', '1']],
  [{ east: 3, west: 3 }, { east: 'west' }, ['west3east2 west?', 'east2 east?', '1']],
])('replicas: in the cluster %j with the names %j: are %j', (nodes, names, expected) => {
  expect(fitted(nodes, names)).toEqual(expected)
})

test('replicas: options that do not fit the cluster: are refused with what it has', () => {
  const cluster = clusterOf({ a: 2, b: 1 })
  const advice = expect.stringContaining('--rf a=2,b=1')
  for (const replicas of [{ replicationFactor: 2 }, { factors: { c: 1 } }, { factors: { a: 3 } }]) {
    expect(() => checkReplicas(replicas, cluster)).toThrow(expect.objectContaining({ advice }))
  }
  expect(() => checkNames(new Map([['eats', 'a']]), SAVED, cluster)).toThrow('replicas in eats')
  expect(() => checkNames(new Map([['east', 'c']]), SAVED, cluster)).toThrow('no datacenter c')
})
