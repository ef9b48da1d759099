import { testSeeds } from '../../../../test/seed'
import { HASHED_LENGTH_MAX, KeyMap, KeySet } from '../../src'
import { SeededRandom } from '../support'

const LONG = 'x'.repeat(HASHED_LENGTH_MAX - 1)
/** Around the limit. The last two would be equal as Latin-1. */
const KEYS = ['', 'a', `${LONG}a`, `${LONG}ab`, `${LONG}ac`, `${LONG}a\u0001`, `${LONG}a\u0101`]

function viewsOf(collection: Map<string, unknown> | Set<string>): unknown[] {
  const visited: unknown[] = []
  collection.forEach((value: unknown, key: string) => void visited.push([key, value]))
  const has = KEYS.map((key) => collection.has(key))
  const lists = [collection, collection.keys(), collection.values(), collection.entries()]
  return [collection.size, has, visited, ...lists.map((each) => [...each])]
}

testSeeds('key map and set: random changes: they equal the plain ones', 3, async (seed) => {
  const random = new SeededRandom(seed)
  const [map, plainMap] = [new KeyMap([[KEYS[3]!, -1]]), new Map([[KEYS[3]!, -1]])]
  const [set, plainSet] = [new KeySet([KEYS[3]!]), new Set([KEYS[3]!])]
  for (let step = 0; step < 60; step += 1) {
    const key = KEYS[random.below(KEYS.length)]!
    const choice = random.below(20)
    if (choice < 12) {
      for (const each of [map, plainMap]) each.set(key, step)
      for (const each of [set, plainSet]) each.add(key)
    } else if (choice < 19) {
      expect([map.delete(key), set.delete(key)]).toEqual([
        plainMap.delete(key),
        plainSet.delete(key),
      ])
    } else for (const each of [map, plainMap, set, plainSet]) each.clear()
    expect([map.get(key), viewsOf(map)]).toEqual([plainMap.get(key), viewsOf(plainMap)])
    expect(viewsOf(set)).toEqual(viewsOf(plainSet))
  }
})

test('key map: a long key is added during an iteration: it is visited whole', () => {
  const map = new KeyMap([['a', 1]])
  const seen: string[] = []
  for (const [key] of map) {
    seen.push(key)
    map.set(KEYS[4]!, 2)
  }
  expect(seen).toEqual(['a', KEYS[4]])
})
