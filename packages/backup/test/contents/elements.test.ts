import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../../test/seed'
import { Elements } from '../../src/contents/elements'
import { withScratch } from '../cells/make-cells'

testSeeds('elements: in memory and in a file: lookups and ranges as in a sorted list', 10, (seed) =>
  withScratch(async (scratch) => {
    const random = new KeyedRandom(seed, 'elements')
    const newName = () => Buffer.from(String(random.below(300)))
    const names = new Set(Array.from({ length: random.below(150) }, () => String(newName())))
    const model = [...names].sort().map((name) => ({ name, value: name.repeat(random.below(9)) }))
    const elements = new Elements(scratch, 300)
    for (const { name, value } of model) {
      elements.add({ name: Buffer.from(name), value: Buffer.from(value) })
      if (random.chance(0.2)) await elements.flush()
    }
    await elements.flush()
    for (let i = 0; i < 40; i += 1) {
      const [lower, upper, isReverse] = [newName(), newName(), random.chance(0.5)]
      const within = model.filter(({ name }) => name >= String(lower) && name < String(upper))
      const found = [...elements.within({ lower, upper, isReverse })]
      expect(found.map(({ name, value }) => `${name}=${value}`).join()).toBe(
        (isReverse ? within.reverse() : within).map(({ name, value }) => `${name}=${value}`).join(),
      )
      const value = model.find(({ name }) => name === String(lower))?.value
      expect(elements.get(lower)?.toString()).toBe(value)
    }
  }),
)
