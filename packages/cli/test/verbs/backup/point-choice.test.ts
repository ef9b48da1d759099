import { formatTime, KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../../test/seed'
import { parseMoment } from '../../../src/verbs/backup/point-choice'

const SEED = chooseSeed()
const NOW_MS = Date.parse('2026-12-18T17:00:00Z')

test.each([
  ['10m', '2026-12-18T16:50:00.000Z'],
  ['2w', '2026-12-04T17:00:00.000Z'],
  ['1h30m', '2026-12-18T15:30:00.000Z'],
  ['2026-12-18T16:30Z', '2026-12-18T16:30:00.999Z'],
  ['2026-12-18 17:30:05+01:00', '2026-12-18T16:30:05.999Z'],
  ['2026-12-18T11:30:05.2-0500', '2026-12-18T16:30:05.200Z'],
  ['2026-12-18 18:30:05.123987+02', '2026-12-18T16:30:05.123Z'],
  ['2026-12-18T16:30:05,123456789+00:00', '2026-12-18T16:30:05.123Z'],
  ['2026-12-18 16:30 UTC', '2026-12-18T16:30:00.999Z'],
])('--at %s: is %s', (text, time) => {
  expect(new Date(parseMoment(text, NOW_MS)).toISOString()).toBe(time)
})

test.each([
  '',
  '10',
  '10 m',
  '10y',
  '2026-12-18',
  '2026-12-18T16:30',
  '2026-02-31T10:00Z',
  '16:30',
])('--at %j: is refused', (text) =>
  expect(() => parseMoment(text, NOW_MS)).toThrow(/^not a (time|duration)/),
)

test(`--at with the time that a list shows: includes that point, and no later second (seed ${SEED})`, () => {
  const random = new KeyedRandom(String(SEED), 'times')
  for (let i = 0; i < 200; i += 1) {
    const takenAtMs = Math.floor(random.unit() * 4e12)
    expect(parseMoment(formatTime(takenAtMs), NOW_MS)).toBe(takenAtMs - (takenAtMs % 1_000) + 999)
  }
})
