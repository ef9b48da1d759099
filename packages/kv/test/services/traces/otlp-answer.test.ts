import { amount, chooseSeed } from '../../../../../test/seed'
import { SeededRandom } from '../../../../protocol/test/support'
import {
  ASKED_PAUSE_MS_MAX,
  askedPauseMs,
  partialSuccessIn,
} from '../../../src/services/traces/otlp-answer'

const seed = chooseSeed()
const NOW_MS = Date.UTC(2026, 10, 6, 8, 49, 0)

describe("a collector's answer", () => {
  test.each([
    ['50', undefined, 50_000],
    ['Fri, 06 Nov 2026 08:49:37 GMT', undefined, 37_000],
    ['Friday, 06-Nov-26 08:49:37 GMT', undefined, 37_000],
    ['Fri Nov  6 08:49:37 2026', undefined, 37_000],
    ['Fri, 06 Nov 2026 10:00:20 GMT', 'Fri, 06 Nov 2026 10:00:00 GMT', 20_000],
    ['Fri, 06 Nov 2026 08:00:00 GMT', undefined, 0],
    ['99999999', undefined, ASKED_PAUSE_MS_MAX],
    ['-5', undefined, 0],
    ['soon 2030', undefined, 0],
    [undefined, undefined, 0],
  ])('Retry-After %s, with the Date %s: a pause of %i ms', (text, date, ms) => {
    expect(askedPauseMs({ 'retry-after': text, date }, NOW_MS)).toBe(ms)
  })

  test(`seed ${seed}: damaged answers: bounded results, which never have the secret`, () => {
    const random = new SeededRandom(seed)
    const damaged = (text: string) => {
      const at = random.below(text.length)
      const added = random.pick(['', '"', '-', '9e9', '.5', 'null', ' ', ':'])
      return text.slice(0, at) + added + text.slice(at + random.below(3))
    }
    for (let i = 0; i < amount(500); i += 1) {
      const token = random.bytes(8).toString('hex')
      const errorMessage = `${'x'.repeat(random.below(400))}${token}, Bearer ${token}`
      const text = damaged(JSON.stringify({ partialSuccess: { rejectedSpans: '7', errorMessage } }))
      const { rejected, message } = partialSuccessIn(Buffer.from(text), [`Bearer ${token}`])
      const after = damaged(random.pick(['120', 'Fri, 06 Nov 2026 08:49:37 GMT']))
      const ms = askedPauseMs({ 'retry-after': after }, NOW_MS)
      const isRight =
        Number.isSafeInteger(rejected) &&
        rejected >= 0 &&
        message.length <= 300 &&
        !message.includes(token) &&
        ms >= 0 &&
        ms <= ASKED_PAUSE_MS_MAX
      expect([text, after, isRight]).toEqual([text, after, true])
    }
  })
})
