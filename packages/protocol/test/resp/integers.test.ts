import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { smallInteger } from '../../src/resp/integers'

const SEED = chooseSeed()

test(`integers: random texts: only Redis' canonical form is a small integer (seed ${SEED})`, () => {
  const random = new KeyedRandom(SEED, 'integers')
  const letter = () => (random.chance(0.9) ? `${random.below(10)}` : '-+/:. '[random.below(6)])
  const texts = Array.from({ length: 5_000 }, () =>
    Array.from({ length: random.below(18) }, letter).join(''),
  )
  const expected = (text: string) => (/^(0|-?[1-9]\d{0,14})$/.test(text) ? Number(text) : undefined)
  const wrong = [...texts, '-0', '-', '00'].filter(
    (text) => !Object.is(smallInteger(Buffer.from(text)), expected(text)),
  )
  expect(wrong).toEqual([])
})
