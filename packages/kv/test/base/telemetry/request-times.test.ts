import { CassioError } from '@cassiopeia/protocol'
import { HotKeys } from '../../../src/base/telemetry/hot-keys'
import { Outcome, RequestTimes, SERIAL, Verb } from '../../../src/base/telemetry/request-times'
import { SlowRequests } from '../../../src/base/telemetry/slow-requests'

function world(slowRequestMs = 0) {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs, wallMs: () => 0 }
  const hotKeys = new HotKeys(0)
  const slow = new SlowRequests(slowRequestMs, clock, { warn: () => {} })
  return { clock, hotKeys, slow, times: new RequestTimes(clock, slow, hotKeys) }
}

describe('request times', () => {
  test('request times: more than fit between two events: all are counted', async () => {
    const { clock, times } = world()
    for (let i = 0; i < 1_300; i += 1) times.end(Verb.read, 4, Outcome.ok, i % 2)
    for (let i = 0; i < 7; i += 1) times.end(Verb.write, 1, Outcome.timeout, -5)
    clock.nowMs = 3
    await Promise.resolve()
    clock.nowMs = 1_000
    const found = times.series().map(({ verb, level, outcome, count, sumMs }) => {
      return [verb, level, outcome, count, sumMs]
    })
    expect(found).toEqual([
      // Those of the first two times that the list was full are counted as they stood then.
      ['read', 'QUORUM', 'ok', 1_300, 138 * 3 + 138 * 2 - 512],
      ['write', 'ONE', 'timeout', 7, 7 * 8],
    ])
  })

  test('request times: work done elsewhere: is counted when it ends, and its key is sampled', async () => {
    const { clock, times, hotKeys, slow } = world(10)
    const key = Buffer.from('key')
    const late = times.watch(Verb.atomic, SERIAL, key, async () => {
      await Promise.resolve()
      clock.nowMs += 20
      throw new CassioError('CASSIO_TIMEOUT', 'no majority')
    })
    await expect(late).rejects.toThrow('no majority')
    const wrong = new Error('WRONGTYPE')
    await expect(times.watch(Verb.read, SERIAL, key, () => Promise.reject(wrong))).rejects.toBe(
      wrong,
    )
    for (let i = 0; i < 2_000; i += 1) await times.watch(Verb.atomic, SERIAL, key, async () => i)
    const counts = times.series().map(({ verb, outcome, count }) => [verb, outcome, count])
    expect(counts).toEqual([
      ['read', 'refused', 1],
      ['atomic', 'ok', 2_000],
      ['atomic', 'timeout', 1],
    ])
    expect(slow.list).toMatchObject([{ verb: 'atomic', outcome: 'timeout', tookMs: 20, key }])
    expect(hotKeys.report(1_000).keys).toMatchObject([{ key, reads: 0 }])
  })
})
