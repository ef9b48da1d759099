import type { KeyedRandom } from '@cassiopeia/env'
import type { BeginningRule } from '../../../src/table/filters/beginnings'

/** Few different characters, so that many keys share a prefix. */
export function randomText(random: KeyedRandom, lengthMax: number): string {
  const length = 1 + random.below(lengthMax)
  return Array.from({ length }, () => 'ab01:'[random.below(5)]).join('')
}

export function randomRules(random: KeyedRandom): BeginningRule[] {
  return Array.from({ length: random.below(5) }, (_, i) => ({
    prefix: Buffer.from(i === 0 ? '' : randomText(random, 3)),
    lengths: [1, 2, 3, 5, 7].filter(() => random.chance(0.3)),
    text: random.chance(0.7),
  }))
}
