import { testSeeds } from '../../../../test/seed'
import { BoundedMap, HASHED_LENGTH_MAX } from '../../src'
import { SeededRandom } from '../support'

const LONG = 'x'.repeat(HASHED_LENGTH_MAX)
const KEYS = ['', 'a', 'b', 'c', 'd', 'e', `${LONG}a`, `${LONG}b`]

interface Value {
  readonly weight: number
  readonly step: number
}

testSeeds('bounded map: random changes and bounds: it equals a list', 3, async (seed) => {
  const random = new SeededRandom(seed)
  for (let round = 0; round < 15; round += 1) {
    const entriesMax = random.pick([0, 1, 4, Infinity])
    const weightMax = random.pick([0, 10, 25, Infinity])
    const keepsOne = random.chance(0.3)
    const weigh = (value: Value, key: string) => value.weight + (key.length % 2)
    const evicted: Value[] = []
    const onEvict = (value: Value) => void evicted.push(value)
    const map = new BoundedMap({ entriesMax, weightMax, weigh, keepsOne, onEvict })

    /** The model: the oldest entry is first. */
    let list: [string, Value][] = []
    const isOverfull = () =>
      list.length > entriesMax ||
      list.reduce((sum, [key, value]) => sum + weigh(value, key), 0) > weightMax

    for (let step = 0; step < 60; step += 1) {
      const key = random.pick(KEYS)
      const value = { weight: random.below(13), step }
      const entry = list.find(([each]) => each === key)
      const others = list.filter((each) => each !== entry)
      const action = random.below(20)
      if (action < 7) {
        map.set(key, value)
        if (entry === undefined) list.push([key, value])
        else entry[1] = value
      } else if (action < 14) {
        map.setNewest(key, value)
        list = [...others, [key, value]]
      } else if (action < 19) {
        if (action < 17) expect(map.take(key)).toBe(entry?.[1])
        else expect(map.delete(key)).toBe(entry !== undefined)
        list = others
      } else {
        map.clear()
        list = []
      }
      const expected: Value[] = []
      while (isOverfull() && !(keepsOne && list.length === 1)) expected.push(list.shift()![1])
      expect([evicted.splice(0), [...map]]).toEqual([expected, list])
    }
  }
})

test('bounded map: a weight changes while its entry is stored: the removal fails', () => {
  const map = new BoundedMap<number[]>({ weightMax: 10, weigh: ({ length }) => length })
  map.set('key', [1]).get('key')!.push(2)
  expect(() => map.delete('key')).toThrow('no weight has changed')
})
